"""EC2 grows and saves the root disk of a real guest, and changes its user data."""

import json

import pytest

from tests.aws.clouds import ISOLATED, Account
from tests.aws.test_ec2_images import ROOT, attach, disks_of_image, mapping
from tests.aws.test_ec2_instances import modify, root_of
from tests.operations.cases import LIVE
from tests.operations.client import HOST
from tests.vm.test_operations import real  # noqa: F401 - a fixture
from tests.waiting import wait_until

pytestmark = [pytest.mark.root, pytest.mark.full, pytest.mark.timeout(900)]
SECTORS_PER_GB = 2**21


@pytest.fixture
def cloud(real):  # noqa: F811
    yield real
    for server in real.lab.servers().values():
        real.do(server["id"], "forceDelete")


@pytest.fixture
def account(cloud, monkeypatch):
    for name, value in ISOLATED.items():
        monkeypatch.setenv(name, value)
    keys = json.loads(cloud.nova0("aws", "env", "--json"))
    return Account(cloud.url, keys["AWS_ACCESS_KEY_ID"], keys["AWS_SECRET_ACCESS_KEY"], None)


def launch(cloud, account):
    """Start a server that accepts `nova0 ssh`, and return its UUID and its EC2 ID."""
    server = json.loads(cloud.nova0("launch", "tiny", "one", "--flavor", "small", "--json"))["id"]
    cloud.ssh("echo precious > /root/data; sync")
    return server, account.ec2.describe_instance_status()["InstanceStatuses"][0]["InstanceId"]


def mark(cloud):
    """Write to the last sector of the second GiB, which the flavor's disk does not have."""
    cloud.ssh(f"echo grown | dd of=/dev/vda seek={2 * SECTORS_PER_GB - 1} conv=sync,fsync")


def disk(cloud, server="one", device="vda"):
    """Return the size of a disk in GiB and its mark, as the guest sees them."""
    read = f"dd if=/dev/{device} skip={2 * SECTORS_PER_GB - 1} count=1 2>/dev/null | head -c 5"
    sectors, text = cloud.ssh(f"cat /sys/block/{device}/size; {read}", server).split()
    return int(sectors) / SECTORS_PER_GB, text


@pytest.mark.supports("libvirt", "root_disk_growth")
def test_a_root_disk_grows_and_keeps_its_size(cloud, account, tmp_path):
    server, id = launch(cloud, account)
    root, boot = root_of(account, id), cloud.ssh("cat /proc/sys/kernel/random/boot_id")
    cloud.nova0("backup", "--all", str(tmp_path))
    modify(account, root, Size=2)
    mark(cloud)
    assert (disk(cloud), cloud.ssh("cat /proc/sys/kernel/random/boot_id")) == ((2, "grown"), boot)
    cloud.nova0("backup", "--all", str(tmp_path))
    cloud.do(server, "os-stop")
    modify(account, root, Size=3)
    cloud.nova0("backup", "--all", str(tmp_path))
    source = cloud.do(server, "os-start")[HOST]
    assert disk(cloud) == (3, "grown")
    assert cloud.do(server, "os-migrateLive", LIVE)[HOST] != source
    modify(account, root, Size=4)
    assert disk(cloud) == (4, "grown")
    cloud.do(server, "os-stop")
    account.ec2.modify_instance_attribute(InstanceId=id, InstanceType={"Value": "large"})
    cloud.wait_idle()
    assert (cloud.do(server, "os-start")["flavor"]["ram"], disk(cloud)) == (192, (4, "grown"))
    cloud.do(server, "forceDelete")
    cloud.nova0("restore", str(tmp_path), "--server", "one")
    cloud.do(server, "os-start")  # It was stopped when it was backed up.
    assert (disk(cloud), cloud.sql("SELECT disk_gb FROM claim")) == ((3, "grown"), [(3,)])
    cloud.nova0("copy", "one", "two")
    assert disk(cloud, "two") == (3, "grown")


def test_the_snapshot_of_a_root_disk_has_its_data(cloud, account):
    ec2, (_, id) = account.ec2, launch(cloud, account)
    modify(account, root_of(account, id), Size=2)
    mark(cloud)
    snapshot = ec2.create_snapshot(VolumeId=root_of(account, id))["SnapshotId"]
    wait_until(lambda: ec2.describe_snapshots()["Snapshots"][0]["State"] == "completed")
    cloud.ssh("echo later > /root/data; sync")
    attach(account, id, "/dev/sdf", SnapshotId=snapshot)
    cloud.ssh("while [ ! -b /dev/vdb ]; do usleep 100000; done")
    assert disk(cloud, device="vdb") == (2, "grown")
    mappings = [mapping(ROOT, SnapshotId=snapshot)]
    disks_of_image(
        account, ec2.register_image(Name="saved", RootDeviceName=ROOT, BlockDeviceMappings=mappings)["ImageId"]
    )
    cloud.nova0("launch", "saved", "two", "--flavor", "large")
    assert cloud.ssh("cat /root/data", "two") == "precious"


def test_the_config_drive_and_the_metadata_service_have_the_new_user_data(cloud, account):
    cloud.do(launch(cloud, account)[0], "forceDelete")  # This has created the key of `nova0 ssh`.
    [(name, key)] = cloud.sql("SELECT DISTINCT name, public_key FROM keypair")
    cloud.request("POST", "/v2.1/os-keypairs", {"keypair": {"name": name, "public_key": key}})
    cloud.boot(name="one", key_name=name, config_drive=True)
    id = account.ec2.describe_instance_status()["InstanceStatuses"][0]["InstanceId"]
    for text in ("first", "second"):
        cloud.ssh("(sleep 1; poweroff -f) >/dev/null 2>&1 & true")
        account.wait(id, "stopped")
        assert account.instance(id)["StateReason"]["Code"] == "Client.InstanceInitiatedShutdown"
        account.ec2.modify_instance_attribute(InstanceId=id, UserData={"Value": text})
        account.ec2.start_instances(InstanceIds=[id])
        assert cloud.ssh("wget -qO- http://169.254.169.254/latest/user-data") == text
        assert cloud.ssh("mount -o ro $(findfs LABEL=config-2) /mnt; cat /mnt/openstack/latest/user_data") == text
