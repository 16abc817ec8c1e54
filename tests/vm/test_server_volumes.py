"""Real guests on two hosts with volumes of the `file` back end: what they wrote is there after each step. The tests go
on with one server and one volume, in this order."""

from __future__ import annotations

import json
import os
import re
import signal
from functools import partial

import pytest

from tests.operations import checker
from tests.operations.cases import LIVE
from tests.operations.client import HOST
from tests.vm import writer
from tests.vm.test_operations import real  # noqa: F401 - a fixture
from tests.waiting import wait_until

pytestmark = pytest.mark.root
SUM = "echo 3 > /proc/sys/vm/drop_caches; head -c 4194304 /dev/vdb | md5sum"
WRITE = "head -c 4194304 /dev/urandom > /dev/shm/noise; dd if=/dev/shm/noise of=/dev/vdb bs=1M conv=fsync 2> /dev/null"


@pytest.fixture(scope="module")
def cloud(real):  # noqa: F811
    real.server = json.loads(real.nova0("launch", "tiny", "one", "--flavor", "small", "--json"))["id"]
    real.data = real.new_volume(name="data")
    key = {"name": "mine", "public_key": real.sql("SELECT public_key FROM keypair")[0][0]}
    real.request("POST", "/v2.1/os-keypairs", {"keypair": key})
    real.ssh("true")
    return real


def written(cloud, server="one"):
    """The checksum of what it has just written, from its memory."""
    return cloud.ssh(f"while [ ! -b /dev/vdb ]; do usleep 100000; done; {WRITE}; md5sum < /dev/shm/noise", server)


@pytest.mark.covers("S094")
@pytest.mark.supports("libvirt", "volumes")
def test_a_guest_writes_to_its_volume_takes_it_to_another_host_and_lets_go_of_it(cloud):
    assert cloud.nova0("volume", "attach", "data", "one") == "one has data attached as /dev/vdb\n"
    before, source = written(cloud), cloud.show(cloud.server)[HOST]
    assert cloud.ssh("cat /sys/block/vdb/serial") == cloud.data[:20]
    assert cloud.do(cloud.server, "os-migrateLive", LIVE)[HOST] != source
    assert cloud.ssh(SUM) == before
    after = written(cloud)
    assert cloud.nova0("volume", "detach", "data") == "one no longer has data attached\n"
    assert (cloud.ssh("ls /sys/block | grep vd"), cloud.volume(cloud.data)["status"]) == ("vda", "available")
    checker.settle(cloud)
    cloud.nova0("volume", "attach", "data", "one")
    assert cloud.ssh(SUM) == after != before


def extend_and_use(cloud, volume, size_gb, disk="vdb", server="one"):
    """Extend an attached volume, and check that its running guest can use the new last sector."""
    cloud.nova0("volume", "extend", volume, str(size_gb))
    cloud.wait_idle()
    assert cloud.sql("SELECT * FROM volume_message") == []
    sectors = size_gb << 21
    wait_until(lambda: cloud.ssh(f"cat /sys/block/{disk}/size", server) == str(sectors), "the guest sees the size")
    write = f"echo last | dd of=/dev/{disk} seek={sectors - 1} conv=fsync 2> /dev/null"
    read = f"dd if=/dev/{disk} skip={sectors - 1} iflag=direct 2> /dev/null | head -c 4"
    assert cloud.ssh(f"{write}; {read}", server) == "last"


def test_a_volume_grows_under_an_idle_guest_and_under_one_that_writes(cloud):
    if cloud.volume(cloud.data)["status"] == "available":
        cloud.nova0("volume", "attach", "data", "one")
    before = written(cloud)
    extend_and_use(cloud, "data", 2)
    assert cloud.ssh(SUM) == before
    writing = writer.Writer(cloud, cloud.server, "grown")
    extend_and_use(cloud, "data", 3)
    writing.goes_on()
    writing.end()
    writing.found_in(writer.disk_of(cloud, cloud.data))
    assert cloud.show(cloud.server)["status"] == "ACTIVE"


@pytest.mark.full
def test_no_acknowledged_write_is_lost_in_ten_kills(cloud):
    if cloud.volume(cloud.data)["status"] == "available":
        cloud.nova0("volume", "attach", "data", "one")
    if writer.disk_of(cloud, cloud.data).is_relative_to(cloud.host_dirs[cloud.show(cloud.server)[HOST]]):
        cloud.do(cloud.server, "os-migrateLive", LIVE)  # A local volume has no daemon to kill.
    writing = writer.Writer(cloud, cloud.server, "killed")
    kills = {writer.kill_daemon: 10, writer.kill_connector: 1, writer.kill_agent: 1}
    writer.through_kills(writing, 10, {partial(kill, cloud, cloud.data): often for kill, often in kills.items()})
    writing.end()
    writing.found_in(writer.disk_of(cloud, cloud.data))


@pytest.mark.long
def test_it_has_its_volume_after_each_operation(cloud):
    if cloud.volume(cloud.data)["status"] == "available":
        cloud.nova0("volume", "attach", "data", "one")
    before = written(cloud)
    for actions in (["suspend", "resume"], ["createImage"], ["migrate", "confirmResize"], ["rescue", "unrescue"]):
        for action in actions:
            cloud.do(cloud.server, action, {"name": "copy"} if action == "createImage" else None)
        assert cloud.ssh(SUM) == before, actions
    checker.settle(cloud)


@pytest.mark.long
def test_a_guest_boots_from_a_volume_and_keeps_it_through_moves_and_in_a_copy(cloud):
    root = {"source_type": "image", "destination_type": "volume", "uuid": cloud.image, "boot_index": 0}
    two = cloud.boot(name="two", imageRef="", key_name="mine", block_device_mapping_v2=[root | {"volume_size": 1}])
    cloud.ssh("echo precious > /root/data; sync", "two")
    assert not list(cloud.host_dirs[cloud.show(two)[HOST]].glob(f"instances/{two}/*.qcow2"))
    read = "echo 3 > /proc/sys/vm/drop_caches; cat /root/data"
    for actions in ([("os-migrateLive", LIVE)], [("shelve",), ("unshelve",)], [("rescue",), ("unrescue",)]):
        for action in actions:
            cloud.do(two, *action)
        assert cloud.ssh(read, "two") == "precious", actions
    image = cloud.act(two, "createImage", {"name": "backed"}).body["image_id"]
    cloud.wait_idle()
    cloud.boot(name="three", imageRef=image, key_name="mine")
    assert cloud.ssh(read, "three") == "precious"
    cloud.do(two, "rebuild", {"imageRef": cloud.image})
    assert cloud.ssh("ls /root", "two") == ""
    checker.settle(cloud)


@pytest.mark.long
@pytest.mark.covers("S004")
def test_a_guest_whose_host_fell_silent_writes_no_more_once_another_has_its_volume(cloud):
    """Only the agents of lab2 stand still: its guest runs on, and its connector reaches the volume all the time."""
    for (server,) in cloud.sql("SELECT uuid FROM instance WHERE deleted_at IS NULL"):
        cloud.do(server, "forceDelete")
    kept_here = lambda id: cloud.sql("SELECT host FROM volume WHERE id = ?", id) == [("lab1",)]  # noqa: E731
    volume = next(filter(kept_here, (cloud.new_volume() for _ in range(12))))
    mapping = {"source_type": "volume", "destination_type": "volume", "uuid": volume}
    old = cloud.boot(name="old", host="lab2", key_name="mine", block_device_mapping_v2=[mapping])
    new = cloud.boot(name="new", host="lab1", key_name="mine")
    write = "printf '%-511s\\n' \"$1\" | dd of=/dev/vdb bs=512 conv=fsync 2> /dev/null"
    count = f"put() {{ {write}; }}; n=0; while n=$((n + 1)); put $n; do echo wrote $n > /dev/ttyS0; done"
    cloud.ssh(f"cat > /tmp/count <<'END'\n{count}\nEND\nsetsid sh /tmp/count > /dev/null 2>&1 < /dev/null & :", "old")
    log = cloud.host_dirs["lab2"] / "instances" / old / "console.log"
    acknowledged = lambda: int(["0", *re.findall(r"wrote (\d+)\s", log.read_text())][-1])  # noqa: E731
    read = "echo 3 > /proc/sys/vm/drop_caches; head -n 1 /dev/vdb"
    pids = [cloud.lab.lock_holder("lab2", "up"), cloud.lab.pid("lab2", "host")]
    for pid in pids:
        os.kill(pid, signal.SIGSTOP)
    try:
        cloud.fence("lab2")
        before = acknowledged()
        wait_until(lambda: acknowledged() > before + 3, "it writes on")
        assert cloud.detach_volume(old, volume).status == 202
        wait_until(lambda: cloud.volume(volume)["status"] == "available", "it is free", timeout_s=120, interval_s=0.2)
        cloud.nova0("volume", "attach", volume, "new")
        found = int(cloud.ssh(f"while [ ! -b /dev/vdb ]; do usleep 100000; done; {read}", "new"))
        last = acknowledged()
        assert found in (last, last + 1)
        cloud.ssh(f"put() {{ {write}; }}; put mine", "new")
    finally:
        for pid in reversed(pids):
            os.kill(pid, signal.SIGCONT)
    cloud.fence("lab2", False)
    wait_until(
        lambda: all(row["status"] == "up" for row in json.loads(cloud.nova0("agents", "--json"))), interval_s=0.5
    )
    assert acknowledged() == last
    cloud.do(old, "reboot", {"type": "HARD"})
    assert cloud.ssh("ls /sys/block | grep vd", "old") == "vda"
    assert cloud.ssh(read, "new") == "mine"
    assert [one["server_id"] for one in cloud.volume(volume)["attachments"]] == [new]
    checker.settle(cloud)
