"""A real container keeps running if a host lacks the space for its restore or move, and the named figure suffices."""

import re

import pytest

from nova0.system import free_space
from tests import small_disk
from tests.vm.mixed_lab import MixedLab
from tests.vm.test_container_drain import places

pytestmark = [pytest.mark.root, pytest.mark.long]
MIB = 1 << 20


@pytest.fixture(scope="module")
def lab(switch, tiny_image, root_filesystems):
    lab = MixedLab(switch, None, tiny_image.manifest.parent, hosts=2, drivers="lxc")
    lab.options["NOVA0_DISK_ALLOCATION_RATIO"] = "10"
    with small_disk.mounted_on(state_dir(lab, "lab1"), 4096), small_disk.mounted_on(state_dir(lab, "lab2"), 4096):
        try:
            lab.do("up", "--daemon", "--host", "lab1")
            lab.do("image", "add", root_filesystems["exe"], "--name", "container")
            lab.do("volume", "create", "data", 1)
            lab.launch("container", "app", "--volume", "data:/data")
            lab.nova0("lab2", "join", "--daemon", "--host", "lab2", "-", said=lab.do("token").split()[-1])
            for file, size_mb in (("/data/file", 60), ("/file", 20)):
                lab.shell("app", f"dd if=/dev/urandom of={file} bs=1M count={size_mb} conv=fsync")
            yield lab
        finally:
            lab.end()


def state_dir(lab, host):
    return lab.hosts[host].state_dir


def refuse_and_retry(lab, host, spare_mb, *command):
    """Run a command with too little space, and again with the space that its refusal has named."""
    lab.shell("app", "touch /dev/running")
    filler = small_disk.fill(state_dir(lab, host), leave=free_space.RESERVE_BYTES + spare_mb * MIB)
    refusal = lab.refusal("lab1", *command)
    filler.unlink()
    print(refusal)
    needed = int(re.search(rf"{host}: there is not enough space for .*: it needs (\d+) MiB and a reserve", refusal)[1])
    assert lab.shell("app", "ls /dev/running") == "/dev/running" and places(lab) == ("lab1", "lab1")
    filler = small_disk.fill(state_dir(lab, host), leave=free_space.RESERVE_BYTES + (needed + 8) * MIB)
    lab.do(*command)
    filler.unlink()


def test_a_restore(lab):
    lab.do("snapshot", "create", "app", "one", "--volumes")
    lab.shell("app", "echo later >/data/later")
    refuse_and_retry(lab, "lab1", 2, "snapshot", "restore", "app", "one", "--yes")
    assert "later" not in lab.shell("app", "ls /data")


def test_a_move(lab):
    checksum = lab.shell("app", "md5sum </data/file")
    refuse_and_retry(lab, "lab2", 80, "migrate", "app", "lab2", "--cold", "--with-volumes")
    assert places(lab) == ("lab2", "lab2") and lab.shell("app", "md5sum </data/file") == checksum
