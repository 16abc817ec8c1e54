"""Real guests are backed up, exported and restored by the command line. The tests share one cloud, in this order."""

import json
import shutil
import zlib
from contextlib import contextmanager

import pytest

from tests.operations.cases import LIVE
from tests.operations.client import HOST
from tests.vm.hosts import run
from tests.vm.test_operations import real  # noqa: F401 - a fixture
from tests.vm.test_server_volumes import extend_and_use
from tests.vm.test_volume_moves import POOL, cinder
from tests.vm.writer import disk_of
from tests.waiting import wait_until

pytestmark = pytest.mark.root
MIB = 1 << 20
CHANGED_BYTES = 40 * MIB  # A host sends each changed block of 4 MiB whole, and a write changes one or two of each disk.
SECRET = "a-secret-on-the-encrypted-volume"
DEVICES = "/dev/vdb /dev/vdc /dev/vdd"  # These are an ephemeral disk, a volume and an encrypted volume.
SUMS = f"echo 3 > /proc/sys/vm/drop_caches; for f in /root/data {DEVICES}; do head -c 6291456 $f | md5sum; done"


@pytest.fixture(scope="module")
def cloud(real, tmp_path_factory):  # noqa: F811
    real.backups = tmp_path_factory.mktemp("backups")
    flavor = {"id": "two", "name": "two", "vcpus": 1, "ram": 128, "disk": 1, "OS-FLV-EXT-DATA:ephemeral": 1}
    assert real.request("POST", "/v2.1/flavors", {"flavor": flavor}).ok
    kind = cinder(real, "/types", {"volume_type": {"name": "luks"}})["volume_type"]["id"]
    cinder(real, f"/types/{kind}/encryption", {"encryption": {"provider": "luks", "control_location": "front-end"}})
    real.server = json.loads(real.nova0("launch", "tiny", "one", "--flavor", "two", "--json"))["id"]
    real.plain = real.new_volume(name="plain")
    for volume in (real.plain, real.new_volume(name="locked", volume_type=kind)):
        real.attach_volume(real.server, volume, delete_on_termination=True)
        real.wait_idle()
    real.ssh("while [ ! -b /dev/vdd ]; do usleep 100000; done")
    write(real, "/dev/urandom", 0, 96)
    real.ssh("for n in $(seq 64 127); do dd if=/root/data of=/dev/vdc bs=1M count=1 seek=$n; done; sync")
    real.ssh(f"echo {SECRET} | dd of=/dev/vdd conv=fsync")
    return real


def write(cloud, source, start, count):
    """Write clusters of 64 KiB to every disk."""
    command = f"dd if={source} of=$f bs=64k seek={start} count={count} conv=notrunc,fsync"
    cloud.ssh(f"for f in /root/data {DEVICES}; do {command}; done; sync")


def back_up(cloud, *more):
    return json.loads(cloud.nova0("backup", "--all", str(cloud.backups), "--json", *more))["read_bytes"]


@contextmanager
def unreadable_blocks(cloud):
    """Empty the stored blocks for a while. A backup that read one would set it aside, and read the whole disk."""
    blocks = {file: file.read_bytes() for file in cloud.backups.glob("blocks/*/*")}
    for file in blocks:
        file.write_bytes(b"")
    yield
    assert not list(cloud.backups.glob("blocks/*/*.damaged"))
    for file, data in blocks.items():
        file.write_bytes(data)


@pytest.mark.supports("libvirt", "backup")
def test_later_backups_read_only_changes_and_a_deleted_server_returns(cloud):
    assert back_up(cloud) > 88 * MIB
    write(cloud, "/dev/urandom", 63, 2)
    write(cloud, "/dev/zero", 10, 2)
    cloud.ssh("blkdiscard -o 1048576 -l 1048576 /dev/vdc")
    with unreadable_blocks(cloud):
        assert 0 < back_up(cloud) < CHANGED_BYTES
    write(cloud, "/dev/urandom", 5, 1)
    sums = cloud.ssh(SUMS)
    assert len(set(sums.splitlines())) == 4
    assert 0 < back_up(cloud, "--verify", "--prune", "1") < CHANGED_BYTES
    assert not any(SECRET.encode() in zlib.decompress(file.read_bytes()) for file in cloud.backups.glob("blocks/*/*"))
    restore = ("restore", str(cloud.backups), "--server", "one")
    assert "never overwrites" in cloud.lab.refusal("lab1", *restore)
    cloud.do(cloud.server, "forceDelete")
    cloud.nova0(*restore)
    assert cloud.ssh(SUMS) == sums


@pytest.mark.full
def test_bitmaps_outlive_a_stop_and_an_export_equals_the_backup(cloud, tmp_path):
    for _ in range(3):
        back_up(cloud)
    write(cloud, "/dev/urandom", 20, 1)
    host = cloud.do(cloud.server, "os-stop")[HOST]
    info = json.loads(run("qemu-img", "info", "--output=json", str(cloud.disk(host, cloud.server))))
    assert len(info["format-specific"]["data"]["bitmaps"]) == 2
    assert 0 < back_up(cloud) < CHANGED_BYTES
    assert back_up(cloud) == 0
    for device in ("vda", "vdb", "vdc"):
        live, saved = str(tmp_path / f"{device}-live"), str(tmp_path / f"{device}-saved")
        cloud.nova0("export", "one", live, "--disk", device)
        cloud.nova0("export", "one", saved, "--disk", device, "--from", str(cloud.backups), "--format", "raw")
        run("qemu-img", "compare", "-F", "raw", live, saved)
    cloud.lab.nova0(host, "export", "one", str(tmp_path / "local"), "--local")
    run("qemu-img", "compare", str(tmp_path / "local"), str(cloud.disk(host, cloud.server)))
    assert "is encrypted" in cloud.lab.refusal("lab1", "export", "--volume", "locked", str(tmp_path / "locked"))
    cloud.do(cloud.server, "os-start")
    write(cloud, "/dev/urandom", 21, 1)
    assert 0 < back_up(cloud) < CHANGED_BYTES


@pytest.mark.full
def test_volumes_with_bitmaps_grow_while_their_server_is_stopped(cloud):
    back_up(cloud)
    sums = cloud.ssh(SUMS)
    cloud.do(cloud.server, "os-stop")
    for name in ("plain", "locked"):
        cloud.nova0("volume", "extend", name, "2")
    cloud.do(cloud.server, "os-start")
    assert cloud.ssh("cat /sys/block/vd[cd]/size").split() == [str(2048 * MIB // 512)] * 2
    assert cloud.ssh(SUMS) == sums


@pytest.mark.full
def test_a_backup_after_an_online_extend_has_the_new_blocks(cloud, tmp_path):
    back_up(cloud)
    extend_and_use(cloud, "plain", 3, "vdc")
    back_up(cloud)
    cloud.nova0("export", "one", str(tmp_path / "saved"), "--disk", "vdc", "--from", str(cloud.backups))
    run("qemu-img", "compare", "-U", str(tmp_path / "saved"), str(disk_of(cloud, cloud.plain)))


@pytest.mark.full
def test_a_restored_store_follows_a_running_guest_and_its_volume(cloud):
    back_up(cloud)
    host = cloud.do(cloud.server, "os-migrateLive", LIVE)[HOST]
    cloud.nova0("volume", "migrate", "plain")
    cloud.nova0("launch", "tiny", "db", "--flavor", "small")
    pool, sums = cloud.volume(cloud.plain)[POOL], cloud.ssh(SUMS)
    cloud.nova0("restore", str(cloud.backups), "--yes")
    print(cloud.nova0("store", "accept", "--adopt"))
    assert (cloud.show(cloud.server)[HOST], cloud.volume(cloud.plain)[POOL]) == (host, pool)
    cloud.nova0("volume", "snapshot", "plain", "after")
    assert (cloud.ssh(SUMS), cloud.ssh("hostname", "db")) == (sums, "db")
    assert "agree" in cloud.nova0("store", "accept", "--dry-run")
    cloud.nova0("rm", "db")


@pytest.mark.full
def test_the_whole_cloud_returns_on_new_machines(cloud):
    lab = cloud.lab
    write(cloud, "/dev/urandom", 30, 1)
    sums = cloud.ssh(SUMS)
    back_up(cloud)
    lab.nova0("lab1", "destroy", "--force", "--purge", "--yes", timeout_s=300)
    lab.nova0("lab2", "leave", "--without-controller", "--delete-volumes", "--purge", "--yes", timeout_s=300)
    for directory in cloud.host_dirs.values():
        shutil.rmtree(directory, ignore_errors=True)
    cloud.nova0("restore", str(cloud.backups), "--yes")
    cloud.nova0("node", "rekey")
    cloud.nova0("up", "--daemon")
    cloud.nova0("fence", "lab2")
    lab.nova0("lab2", "join", "-", "--daemon", "--host", "lab3", said=cloud.nova0("token").split()[-1], timeout_s=300)
    wait_until(lambda: cloud.sql("SELECT 1 FROM host WHERE host = 'lab3'"))
    print(cloud.nova0("store", "accept"))
    print(cloud.nova0("restore", str(cloud.backups), "--disks"))
    assert cloud.ssh(SUMS) == sums
