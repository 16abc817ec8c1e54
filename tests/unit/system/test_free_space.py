"""nova0's copies of disks name the space that they need, and stop at the reserve."""

import os
import subprocess
from types import SimpleNamespace

import pytest

from nova0.host.disk.copies import QemuImg
from nova0.host.disk.ownership import Owner
from nova0.host.virt.libvirt.domain.snapshots import InternalSnapshots
from nova0.host.virt.libvirt.domain_driver import DomainDriver
from nova0.host.virt.lxc import disks
from nova0.objects.backup import Extent
from nova0.processes.backups import disk_files
from nova0.system import free_space
from nova0.system.free_space import NotEnoughSpace

pytestmark = pytest.mark.root
MIB = 1 << 20


@pytest.fixture
def mount(tmp_path):
    """Return a function that mounts a file system of 40 MiB, whose reserve is 4 MiB."""
    mounted = []

    def mount(name):
        (directory := tmp_path / name).mkdir(parents=True)
        subprocess.run(["mount", "-t", "tmpfs", "-o", "size=40m", "small", directory], check=True)
        mounted.append(directory)
        return directory

    yield mount
    for directory in reversed(mounted):
        subprocess.run(["umount", "--lazy", directory], check=True)


def test_the_needs_on_one_file_system_add_up(mount):
    one, two = mount("one"), mount("two")
    free_space.require("it", (one / "new/file", 36 * MIB), (two, 36 * MIB))
    with pytest.raises(NotEnoughSpace, match=f"it needs 37 MiB and a reserve of 4 MiB in {one}, but only 40 MiB are"):
        free_space.require("it", (two, MIB), (one, 20 * MIB), (one / "file", 17 * MIB))


@pytest.mark.parametrize(("disk_format", "size_mb"), [("raw", 38), ("qcow2", 19)])
def test_a_disk_from_a_backup_stops_at_the_reserve(mount, disk_format, size_mb):
    directory, extents = mount("state"), (Extent(number * MIB, MIB, b"x" * MIB) for number in range(size_mb))
    with pytest.raises(NotEnoughSpace):
        disk_files.write(directory / "disk", 1 << 30, extents, disk_format)
    assert list(directory.iterdir()) == []


def test_a_copy_on_a_host_is_refused_before_it_begins(mount):
    (disk := mount("state") / "disk.img").write_bytes(os.urandom(19 * MIB))
    with pytest.raises(NotEnoughSpace, match="it needs 19 MiB"):
        disks.clone(disk, disk.with_name("copy.img"))
    (target := disk.with_name("copy.qcow2")).touch()
    with pytest.raises(NotEnoughSpace, match="it needs 19 MiB"), QemuImg(Owner(0, 0)) as qemu_img:
        qemu_img.copy_to_file(["-f", "raw", qemu_img.name(disk)], "qcow2", target, lambda: None)
    assert target.stat().st_size == 0


def test_the_disk_of_a_virtual_machine_is_measured_with_its_image(tmp_path):
    (image := tmp_path / "image").write_bytes(os.urandom(8 * MIB))
    disk, driver = tmp_path / "disk.qcow2", SimpleNamespace(_owner=Owner(0, 0))
    subprocess.run(["qemu-img", "create", "-q", "-f", "qcow2", "-F", "raw", "-b", image, disk, "1G"], check=True)
    subprocess.run(["qemu-img", "snapshot", "-c", "one", disk], check=True)
    subprocess.run(["qemu-io", "-c", "write 6M 4M", disk], check=True)
    snapshots = InternalSnapshots(SimpleNamespace(disk="", local_disks=lambda id: {}), [tmp_path], driver._owner, None)
    assert (DomainDriver.copy_bytes(driver, None, disk) // MIB, snapshots.copy_bytes("one") // MIB) == (10, 8)
    assert snapshots.restore_needs("one", disk, 1) == []
    other = tmp_path / "shared/disk"
    assert snapshots.restore_needs("one", other, 1) == [(other, snapshots.copy_bytes("one"))]


def test_a_compressed_archive_stops_at_the_reserve(mount, tmp_path, monkeypatch):
    (tmp_path / "data").write_bytes(b"x" * 32 * MIB)
    subprocess.run(["tar", "-czf", archive := tmp_path / "files.tar", "-C", tmp_path, "data"], check=True)
    state = mount("state")
    monkeypatch.setattr(free_space, "reserve_of", lambda total: 30 * MIB)
    monkeypatch.setattr(disks, "SPACE_CHECK_INTERVAL_S", 0.001)
    with pytest.raises(NotEnoughSpace, match="the container's files: it needs a reserve of 30 MiB"):
        disks.unpack(archive, state / "disk.img", 1, disks.overlay.IMAGE_OWNER)
    assert list(state.iterdir()) == []
