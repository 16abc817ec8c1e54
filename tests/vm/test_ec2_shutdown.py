"""A real guest writes its cached data before EC2 takes its image or terminates it."""

import pytest

from tests.aws.test_ec2_images import attach, disks_of_image
from tests.vm.test_ec2_root_disks import account, cloud, launch  # noqa: F401 - fixtures
from tests.vm.test_operations import real  # noqa: F401 - a fixture

pytestmark = [pytest.mark.root, pytest.mark.full, pytest.mark.timeout(900)]
AWAIT_DISK = "while [ ! -b /dev/vdb ]; do usleep 100000; done"
BOOT_ID = "cat /proc/sys/kernel/random/boot_id"


def with_unsynced_data(cloud, account):  # noqa: F811
    """Return an instance and its volume. Each disk has a file that is only in the guest's cache."""
    id = launch(cloud, account)[1]
    volume = attach(account, id, "/dev/sdf", Size=1)
    cloud.ssh(f"{AWAIT_DISK}; mkfs.ext4 -q /dev/vdb; mount /dev/vdb /mnt; sync")
    cloud.ssh("kill $(pidof qemu-ga)")  # The guest agent would flush the cache for a snapshot.
    cloud.ssh("echo 0 > /proc/sys/vm/dirty_writeback_centisecs; echo root > /root/late; echo volume > /mnt/late")
    return id, volume


def test_an_image_with_a_reboot_has_the_unsynced_data(cloud, account):  # noqa: F811
    id, _ = with_unsynced_data(cloud, account)
    account.ec2.modify_instance_attribute(InstanceId=id, InstanceInitiatedShutdownBehavior={"Value": "terminate"})
    boot = cloud.ssh(BOOT_ID)
    disks_of_image(account, account.ec2.create_image(InstanceId=id, Name="saved", NoReboot=False)["ImageId"])
    cloud.nova0("launch", "saved", "two", "--flavor", "small")
    for server in ("two", "one"):
        assert cloud.ssh("mount /dev/vdb /mnt; cat /root/late /mnt/late", server).split() == ["root", "volume"]
    assert cloud.ssh(BOOT_ID) != boot
    assert account.instance(id)["State"]["Name"] == "running"


@pytest.mark.parametrize(("parameters", "data"), [({}, "volume"), ({"SkipOsShutdown": True}, "")])
def test_a_volume_has_the_unsynced_data_unless_the_shutdown_is_skipped(cloud, account, parameters, data):  # noqa: F811
    id, volume = with_unsynced_data(cloud, account)
    account.ec2.terminate_instances(InstanceIds=[id], **parameters)
    cloud.wait_idle()
    account.ec2.attach_volume(VolumeId=volume, InstanceId=launch(cloud, account)[1], Device="/dev/sdf")
    assert cloud.ssh(f"{AWAIT_DISK}; mount /dev/vdb /mnt && echo -n mounted:; cat /mnt/late") == f"mounted:{data}"
