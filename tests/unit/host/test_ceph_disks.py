"""The rules that keep the Ceph add-on away from a device with other data."""

import subprocess
import uuid
from pathlib import Path

import pytest

from nova0.host.ceph import disks
from nova0.objects.ceph import CephMember
from nova0.objects.errors import VolumeError

pytestmark = pytest.mark.root


@pytest.fixture
def device(tmp_path):
    subprocess.run(["truncate", "-s", "5G", image := tmp_path / "device.img"], check=True)
    name = subprocess.check_output(["losetup", "--find", "--show", image], text=True).strip()
    yield Path(name)
    subprocess.run(["losetup", "--detach", name], check=True)


def test_a_device_with_unknown_data_is_refused(device):
    assert disks._check_device(str(device)) == 5 * disks.GIB
    device.write_bytes(b"a file system without a known signature")
    with pytest.raises(VolumeError, match="is not empty"):
        disks._check_device(str(device))


def test_only_the_member_with_the_label_erases_a_device(device, tmp_path):
    owner, other = (CephMember(id=str(uuid.uuid4()), host="lab1", disk=str(device)) for _ in range(2))
    device.write_bytes(label := f"bluestore block device\n{owner.id}\n".encode())
    for member, expected in ((other, label), (owner, bytes(len(label)))):
        disks.Disk(tmp_path, member).erase()
        with device.open("rb") as file:
            assert file.read(len(label)) == expected
