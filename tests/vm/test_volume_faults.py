"""Real guests on lab1 and lab2, and their volumes on lab3, a storage box: a volume's life, and all that may die."""

from __future__ import annotations

import json
import os
import signal
import time
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path

import pytest

from tests.operations import checker
from tests.operations.cases import LIVE
from tests.operations.client import HOST
from tests.vm import writer as writers
from tests.vm.hosts import run
from tests.vm.test_operations import RealCloud
from tests.vm.test_server_volumes import SUM, written
from tests.vm.test_three_hosts import Lab
from tests.vm.writer import Writer, disk_of
from tests.waiting import wait_until

pytestmark = [pytest.mark.root, pytest.mark.long, pytest.mark.timeout(1800)]
BOX, RECONNECT_S = "lab3", 45


@pytest.fixture(scope="module")
def three(switch, capability_cache, tiny_image):
    lab = Lab(switch, capability_cache, tiny_image.manifest.parent)
    lab.options["NOVA0_VOLUME_RECONNECT_DELAY_S"] = str(RECONNECT_S)
    try:
        lab.start()
        with lab.first.inside():
            cloud = RealCloud(lab)
            cloud.switch = switch.namespace
            for api, binary, hosts in (
                ("v2.1", "nova-compute", [BOX]),
                ("volume/v3", "cinder-volume", ["lab1", "lab2"]),
            ):
                for host in hosts:
                    body = {"host": host, "binary": binary}
                    wait_until(lambda a=api, b=body: cloud.request("PUT", f"/{a}/os-services/disable", b, "2.1").ok)
            cloud.nova0("launch", "tiny", "first", "--flavor", "small")  # which makes the key
            key = {"name": "mine", "public_key": cloud.sql("SELECT public_key FROM keypair")[0][0]}
            cloud.request("POST", "/v2.1/os-keypairs", {"keypair": key})
            yield cloud
    finally:
        lab.end()


@pytest.fixture
def cloud(three):
    three.clear()
    yield three
    checker.settle(three)


def with_volume(cloud, volume, name="one", host="lab2"):
    mapping = {"source_type": "volume", "destination_type": "volume", "uuid": volume}
    return cloud.boot(name=name, host=host, key_name="mine", block_device_mapping_v2=[mapping])


def all_are_up(cloud):
    wait_until(lambda: set(cloud.lab.agents("lab1").values()) == {"up"}, "all are up", timeout_s=120, interval_s=0.5)


def link(cloud, host, state):
    run("ip", "-n", cloud.switch, "link", "set", f"p{cloud.lab.hosts[host].number}", state)


@contextmanager
def switched_off(cloud, host):
    """Nothing of it says a last word, and it comes back without its processes and connections."""
    machine = cloud.lab.hosts[host]
    link(cloud, host, "down")
    try:
        cloud.lab.kill_agents(host)
        for pid in run("ip", "netns", "pids", machine.namespace).split():
            with suppress(ProcessLookupError):
                os.kill(int(pid), signal.SIGKILL)
        yield
    finally:
        link(cloud, host, "up")
        cloud.lab.nova0(host, "up", "--daemon", timeout_s=180)
        all_are_up(cloud)


def is_sound(cloud, volume):
    checked = json.loads(run("qemu-img", "check", "-U", "--output=json", str(disk_of(cloud, volume)), check=False))
    return not checked.get("corruptions") and not checked["check-errors"]


@pytest.mark.covers("S004", "S034", "S094")
def test_the_life_of_a_volume(cloud):
    volume = partial(cloud.nova0, "volume")
    data = cloud.new_volume(name="data")
    one, _ = with_volume(cloud, data), cloud.boot(name="two", host="lab1", key_name="mine")
    assert disk_of(cloud, data).is_relative_to(cloud.host_dirs[BOX])
    first = written(cloud)
    volume("snapshot", "data", "first")
    second = written(cloud)
    volume("create", "clone", "1", "--volume", "data")
    volume("create", "copy", "2", "--snapshot", "first")
    volume("extend", "data", "2")
    cloud.wait_idle()
    volume("detach", "data")
    volume("revert", "data", "--yes")
    volume("extend", "data", "3")
    for name, size_gb, checksum in (("data", 3, first), ("clone", 1, second), ("copy", 2, first)):
        volume("attach", name, "two")
        seen = cloud.ssh(f"while [ ! -b /dev/vdb ]; do usleep 100000; done; cat /sys/block/vdb/size; {SUM}", "two")
        assert seen == f"{size_gb << 21}\n{checksum}", name
        volume("detach", name)

    volume("attach", "data", "one")
    writer = Writer(cloud, one, "moved", first=1 << 14)
    for target in ("lab1", "lab2"):
        assert cloud.do(one, "os-migrateLive", LIVE)[HOST] == target
        writer.goes_on()
    writer.end()
    writer.found_in(disk_of(cloud, data))
    assert cloud.ssh(SUM) == first

    taken = lambda: disk_of(cloud, data).stat().st_blocks * 512  # noqa: E731
    cloud.ssh("head -c 33554432 /dev/urandom | dd of=/dev/vdb bs=1M seek=1024 conv=fsync 2> /dev/null")
    before = taken()
    cloud.ssh(f"blkdiscard -o {1 << 30} -l {32 << 20} /dev/vdb")
    assert taken() < before - (24 << 20), "a discard reaches the store"
    cloud.clear()
    assert not list(cloud.host_dirs[BOX].glob("volumes/*/*"))


def test_no_acknowledged_write_is_lost_in_a_hundred_kills(cloud):
    data = cloud.new_volume(size=8)
    writer = Writer(cloud, with_volume(cloud, data), "killed")

    def kill_host():
        with switched_off(cloud, BOX):
            writer.found_in(disk_of(cloud, data))

    kills = {writers.kill_daemon: 12, writers.kill_connector: 3, writers.kill_agent: 4}
    writers.through_kills(writer, 100, {partial(kill, cloud, data): n for kill, n in kills.items()} | {kill_host: 1})
    writer.end()
    print(f"{writer.found_in(disk_of(cloud, data))} writes were found")
    assert is_sound(cloud, data)


def test_writes_need_no_agent_and_a_guest_is_paused_while_its_volumes_host_stays_away(cloud):
    data = cloud.new_volume()
    writer = Writer(cloud, server := with_volume(cloud, data), "waits")
    cloud.lab.kill_agents(BOX)
    writer.goes_on(20)
    cloud.lab.nova0(BOX, "up", "--daemon")
    with switched_off(cloud, BOX):
        began, last = time.monotonic(), writer.stands_still()
        assert cloud.show(server)["status"] == "ACTIVE"
        wait_until(
            lambda: f"host of its volume {data} is unreachable" in cloud.request("GET", "/nova0/v1/troubles").text,
            interval_s=0.5,
        )
        print(f"reported after {time.monotonic() - began:.0f} s")
        wait_until(
            lambda: cloud.guests("lab2")[server]["power"] == 3,
            "it is paused",
            timeout_s=RECONNECT_S + 180,
            interval_s=1,
        )
        print(f"paused after {time.monotonic() - began:.0f} s")
        wait_until(
            lambda: "failed or is unreachable" in cloud.nova0("ps", "--json"),
            lambda: cloud.nova0("ps", "--json"),
            interval_s=1,
        )
        assert writer.acknowledged() == last
    writer.goes_on(within_s=400)
    writer.end()
    writer.found_in(disk_of(cloud, data))
    assert is_sound(cloud, data)


@pytest.mark.parametrize("how", ["detach", "evacuate"])
def test_a_guest_that_was_cut_off_never_writes_beside_the_next(cloud, how):
    """Its write is under way all the time, and is sent again as soon as the link is back."""
    data = cloud.new_volume()
    old = Writer(cloud, server := with_volume(cloud, data), "old")
    link(cloud, "lab2", "down")
    try:
        last = old.stands_still()
        cloud.fence("lab2")
        if how == "detach":
            assert cloud.detach_volume(server, data).status == 202
            wait_until(lambda: cloud.volume(data)["status"] == "available", "it is free", timeout_s=120, interval_s=0.2)
            successor = with_volume(cloud, data, "two", "lab1")
        else:
            assert cloud.ask(server, "evacuate", "POST", "/action", {"evacuate": {}}, "2.94").status == 200
            assert cloud.rested(server)[HOST] == "lab1"
            successor = server
        new = Writer(cloud, successor, "new", first=1)
        found = old.found_in(disk_of(cloud, data))
        assert found in (last, last + 1)
    finally:
        link(cloud, "lab2", "up")
    all_are_up(cloud)
    new.goes_on(100)
    cloud.fence("lab2", False)
    new.end()
    new.found_in(disk_of(cloud, data))
    assert old.acknowledged() in (last, 0) and old.found_in(disk_of(cloud, data), last) == found  # 0: its log is gone
    if how == "detach":
        cloud.do(server, "reboot", {"type": "HARD"})


def test_a_full_pool_pauses_its_guest_until_there_is_room(cloud):
    data = cloud.new_volume()
    disk, agent = disk_of(cloud, data), cloud.lab.pid(BOX)
    there, small = partial(run, "nsenter", f"--mount=/proc/{agent}/ns/mnt"), Path(f"/proc/{agent}/root{disk}")
    there("mount", "-t", "tmpfs", "-o", "size=2m,mode=700", "small", str(disk.parent))
    try:
        small.write_bytes(disk.read_bytes())
        writer = Writer(cloud, server := with_volume(cloud, data), "full")
        cloud.nova0("ssh", "one", "head -c 3000000 /dev/urandom | dd of=/dev/vdb bs=1M seek=512 > /dev/null 2>&1 & :")
        wait_until(
            lambda: "ran out of space" in cloud.nova0("ps", "--json"),
            lambda: cloud.nova0("ps", "--json"),
            timeout_s=120,
            interval_s=1,
        )
        writer.stands_still()
        there("mount", "-o", "remount,size=200m", str(disk.parent))
        writer.goes_on(within_s=400)
        writer.end()
        last = writer.acknowledged()
        cloud.do(server, "forceDelete")
        disk.write_bytes(small.read_bytes())
    finally:
        there("umount", "--lazy", str(disk.parent))
    writer.found_in(disk, last)
    assert is_sound(cloud, data)


@pytest.mark.covers("S385")
def test_two_guests_share_a_multiattach_volume_and_one_goes_on_without_the_other(cloud):
    kind = {"name": "shared", "extra_specs": {"multiattach": "<is> True"}}
    assert cloud.request("POST", "/volume/v3/types", {"volume_type": kind}).ok
    data = cloud.new_volume(volume_type="shared")
    one, two = with_volume(cloud, data), with_volume(cloud, data, "two", "lab1")
    left, right = Writer(cloud, one, "left"), Writer(cloud, two, "right", first=1)
    read = f"dd if=/dev/vdb bs=512 skip={writers.STRIDE} count=2 iflag=direct 2> /dev/null"
    assert cloud.ssh(read).split() == cloud.ssh(read, "two").split() == ["left", "1", "right", "1"]
    right.end()
    right.found_in(disk_of(cloud, data))
    cloud.do(two, "forceDelete")
    left.goes_on()
    left.end()
    left.found_in(disk_of(cloud, data))
