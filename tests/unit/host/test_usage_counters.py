"""The counters of machines and containers, and the file systems that guest agents report."""

import os

import gevent
import msgspec
import pytest
from gevent.event import Event

from nova0.host.compute import load
from nova0.host.virt.libvirt.domain import file_systems
from nova0.host.virt.lxc import counters
from nova0.objects.diagnostics import MAX_FILE_SYSTEMS, FileSystem, GuestCounters
from tests.waiting import wait_until

pytestmark = pytest.mark.quick
ATTACHMENT = "00000000-0000-4000-8000-000000000001"


def write(root, files):
    for name, text in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)


def answer(*mounts):
    keys = ("name", "mountpoint", "fstype", "used-bytes", "total-bytes", "disk.0.alias")
    entries = {f"fs.{n}.{key}": value for n, one in enumerate(mounts) for key, value in zip(keys, one, strict=False)}
    return {"fs.count": len(mounts), **entries}


def test_a_container_is_measured_by_its_top_cgroup_of_version_2(tmp_path):
    files = {
        "cpu.max": "200000 100000\n",
        "cpu.stat": "usage_usec 5\nuser_usec 3\n",
        "memory.current": "1000\n",
        "memory.stat": "anon 600\ninactive_file 300\n",
    }
    write(tmp_path, {"cgroup.controllers": ""} | {f"lxc.payload.a/{name}": text for name, text in files.items()})
    assert counters.of_cgroup("0::/lxc.payload.a/lxc.payload.nested/init.scope\n", tmp_path) == (2, 5000, 700)


def test_a_machine_counts_only_its_physical_disks(tmp_path):
    stat = "1 0 2 0 1 0 3 0 0 0 0"
    write(tmp_path, {"block/sda/stat": stat, "block/sda/device/type": "", "block/loop0/stat": stat})
    found = load.machine_counters(tmp_path, sys=tmp_path)
    assert (found.disk_read_bytes, found.disk_write_bytes, found.vcpus) == (1024, 1536, os.cpu_count())
    assert found.cpu_ns > 0 and 0 < found.file_systems[0].used_bytes <= found.file_systems[0].total_bytes


def test_read_only_repeated_and_impossible_file_systems_are_omitted():
    info = answer(
        ("vda1", "/home", "btrfs", 5, 10, "vda"),
        ("vda1", "/", "btrfs", 5, 10, "vda"),
        ("loop0", "/snap/core", "squashfs", 9, 9),
        ("cd", "D:\\", "CDFS", 9, 9),
        ("vdc", "/shared", "ext4", 9, 9, "vdc"),
        ("vdb", "/data", "ext4", 1, 10, "vdb"),
        ("x", "/more-than-full", "ext4", 11, 10),
        ("y", "/huge", "ext4", 1, 2**64 - 1),
        ("z", "/unknown", "ext4"),
    )
    found = file_systems.parse(info, {"vdb": ATTACHMENT}, {"vdc"})
    assert found == (FileSystem("/", 5, 10), FileSystem("/data", 1, 10, ATTACHMENT))


def test_any_answer_of_an_agent_fits_a_report():
    info = answer(*[(str(n), f"/{n}\n\x1b[2J\u202e\ud800" + "x" * 9000, "ext4", 1, 2) for n in range(1000)])
    report = GuestCounters(file_systems=file_systems.parse(info, {}, ()))
    assert msgspec.msgpack.decode(msgspec.msgpack.encode(report), type=GuestCounters) == report
    assert len(report.file_systems) == MAX_FILE_SYSTEMS and all(one.path.isprintable() for one in report.file_systems)


def test_a_further_partition_can_grow_only_after_it_has_changed():
    found = ()
    for used, can_grow in ((9, False), (9, False), (10, True), (10, True)):
        found = file_systems.with_growth(file_systems.parse(answer(("a", "/usr", "ext4", used, 10)), {}, ()), found)
        assert found[0].can_grow is can_grow


def test_a_stalled_agent_delays_no_caller_and_occupies_one_thread():
    released, asked, mounted = Event(), [], (FileSystem("/", 1, 2),)

    def on_guest(doing, uuid, work):
        asked.append(uuid)
        released.wait()
        return mounted

    poller = file_systems.Poller(on_guest)
    for _ in range(3):
        assert not any(poller.latest(["a", "b"]).values())
        gevent.idle()
    assert asked == ["a"]
    released.set()
    wait_until(lambda: poller.latest(["a", "b"]) == {"a": mounted, "b": mounted})
    assert asked == ["a", "b"]
    poller.close()
