"""A cloud whose state directory is full loses no write of any kind of guest, and its restores leave the reserve.

Run no other tests meanwhile: while the disk is full, every `sync` on the machine waits.
"""

import json
import os
import re
import shutil
import time

import gevent
import pytest

from nova0.system import free_space
from tests import oci, small_disk
from tests.vm.mixed_lab import MixedLab
from tests.waiting import wait_until

pytestmark = [pytest.mark.root, pytest.mark.long, pytest.mark.timeout(1800), oci.needs_tools]
FULL_S = float(os.environ.get("NOVA0_TEST_FULL_S", 300))
SERVERS = ("vm", "system", "app", "remote")
# Only every other file is flushed. The log is in memory, and has a line for each write that has succeeded or failed.
WRITER = """head -c 200000 /dev/urandom >/dev/seed; n=0
while n=$((n + 1)); [ ! -e /dev/stop ]; do
    for file in /var/written/$n /data/written/$n; do
        if dd if=/dev/seed of=$file conv=$([ $((n % 2)) = 0 ] && echo fsync || echo notrunc) 2>/dev/null
        then echo $file; else echo failed; fi >>/dev/writes
    done
    sleep 1
done
touch /dev/stopped
"""
MOUNT = "mkdir -p /data && mount /dev/vdb /data"


@pytest.fixture(scope="module")
def lab(switch, capability_cache, tiny_image, root_filesystems, tmp_path_factory):
    """The first host has the controller and the only pool, on a file system of 4 GiB."""
    lab = MixedLab(switch, capability_cache, tiny_image.manifest.parent, hosts=2, drivers="libvirt,lxc")
    lab.backends["lab2"], directory = "", tmp_path_factory.mktemp("registry")
    lab.options["SSL_CERT_FILE"] = str(oci.certificate(directory, lab.first.address))
    lab.app, images = f"docker://{lab.first.address}:5443/app", {"app": oci.build(directory)}
    with small_disk.mounted_on(lab.first.state_dir, 4096):
        lab.options["NOVA0_DISK_ALLOCATION_RATIO"] = "10"
        try:
            with oci.registry(directory, f"{lab.first.address}:5443", lab.first.namespace, images):
                lab.start()
                lab.nova0("lab1", "image", "add", lab.app, "--registry-user", oci.USER, said=oci.PASSWORD)
                lab.do("image", "add", root_filesystems["exe"], "--name", "tiny-container")
                yield lab
        finally:
            lab.end()


def as_root(lab, server, script):
    return lab.nova0("lab1", "exec", "--user", "root", server, "--", "sh", "-c", script, timeout_s=120).strip()


def writes(lab, server):
    return as_root(lab, server, "cat /dev/writes 2>/dev/null; true").split()


def await_writes(lab):
    for server in SERVERS:
        goal = len(writes(lab, server)) + 6
        wait_until(lambda server=server, goal=goal: len(writes(lab, server)) >= goal, server, 120, 1)


def test_five_minutes_of_a_full_disk_lose_no_write_and_need_no_command(lab):
    for server, image, host in zip(SERVERS, ("tiny", "tiny-container", lab.app, "tiny-container"), "1112", strict=True):
        lab.do("volume", "create", server, 1)
        lab.launch(image, server, "--host", f"lab{host}", "--volume", server if server == "vm" else f"{server}:/data")
    as_root(lab, "vm", f"mke2fs -q /dev/vdb && {MOUNT}")
    for server in SERVERS:
        start = "setsid sh /dev/writer >/dev/null 2>&1 </dev/null &"
        as_root(lab, server, f"mkdir -p /var/written /data/written; cat >/dev/writer <<'END'\n{WRITER}END\n{start}")
    await_writes(lab)

    deadline = time.monotonic() + FULL_S
    while time.monotonic() < deadline:  # The filler takes every block that is freed.
        filler = small_disk.fill(lab.first.state_dir)
        gevent.sleep(0.05)
    assert lab.nova0("lab1", "doctor", check=False).count("is paused because") >= 2
    assert "its volume on /data ran out of space" in lab.nova0("lab2", "doctor", check=False)
    filler.unlink()
    freed_at = time.monotonic()

    def are_running():
        return all(one["status"] == "ACTIVE" for one in lab.servers().values()) and not any(
            "paused" in lab.nova0(host, "doctor", check=False) for host in lab.hosts
        )

    wait_until(are_running, lab.servers, 420, 2)  # A virtual machine's volume is tried every five minutes at worst.
    wait_until(lambda: lab.shell("vm", "echo up", check=False), "the virtual machine runs", 420, 2)
    await_writes(lab)
    print(f"all servers wrote again after {time.monotonic() - freed_at:.0f} s")
    for server in SERVERS:
        as_root(lab, server, "touch /dev/stop; until [ -e /dev/stopped ]; do sleep 1; done")
        files, checksum = writes(lab, server), as_root(lab, server, "md5sum </dev/seed").split()[0]
        assert "failed" not in files
        if server == "vm":
            as_root(lab, server, "umount /data")
        lab.do("restart", server)
        wait_until(lambda server=server: lab.shell(server, "echo up", check=False), f"{server} has started", 180, 1)
        found = as_root(lab, server, f"{MOUNT if server == 'vm' else ':'}; md5sum {' '.join(files)}").split()[::2]
        assert found == [checksum] * len(files)
        print(f"{server}: all {len(files)} writes were found")
    assert "damaged" not in lab.nova0("lab1", "doctor", check=False)


def test_a_restore_names_its_need_first_and_succeeds_with_it(lab, tmp_path):
    lab.do("volume", "create", "large", 1)
    lab.launch("tiny-container", "large", "--host", "lab1", "--volume", "large:/data")
    checksum = lab.shell("large", "head -c 300000000 /dev/urandom | tee /data/file | md5sum")
    lab.do("backup", "--all", tmp_path / "backups")
    lab.shell("large", "echo changed >/data/file; sync")
    state, restore = (
        lab.first.state_dir,
        ("restore", str(tmp_path / "backups"), "--server", "large", "--replace", "--yes"),
    )

    filler = small_disk.fill(state, leave=500 << 20)
    refusal = json.dumps(lab._run("lab1", restore, 120, "").__dict__)
    needed = int(re.search(r"it needs (\d+) MiB and a reserve of 256 MiB", refusal)[1]) << 20
    assert lab.shell("large", "cat /data/file") == "changed"

    filler.unlink()
    filler, free = small_disk.fill(state, leave=needed + free_space.RESERVE_BYTES + (8 << 20)), []
    restoring = gevent.spawn(lab.do, *restore)
    while not gevent.wait([restoring], 0.02):
        free.append(shutil.disk_usage(state).free)
    restoring.get()
    filler.unlink()
    print(f"the restore asked for {needed >> 20} MiB, and left at least {min(free) >> 20} MiB")
    assert min(free) >= free_space.RESERVE_BYTES and lab.shell("large", "md5sum </data/file") == checksum
