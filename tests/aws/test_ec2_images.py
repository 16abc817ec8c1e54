"""An image keeps every volume of its instance, and no EC2 call destroys the data of an image."""

import json

import pytest

from tests.aws.clouds import error_of
from tests.waiting import wait_until

ROOT = "/dev/vda"
LOCAL_ROOT = (ROOT, "", 8, "standard", True)


def mapping(name, **ebs):
    return {"DeviceName": name, "Ebs": ebs}


def without(name):
    return {"DeviceName": name, "NoDevice": ""}


def running(account, *mappings, **more):
    id = account.run(BlockDeviceMappings=list(mappings), **more)["InstanceId"]
    account.wait(id, "running")
    return id


def attach(account, instance, device, **volume):
    id = account.ec2.create_volume(AvailabilityZone="us-east-1a", **volume)["VolumeId"]
    account.wait_for_volume(id, "available")
    account.ec2.attach_volume(VolumeId=id, InstanceId=instance, Device=device)
    wait_until(
        lambda: account.ec2.describe_volumes(VolumeIds=[id])["Volumes"][0]["Attachments"][0]["State"] == "attached"
    )
    return id


def disks_of_image(account, id):
    """Wait until an image is available, and return its mappings by device name."""
    wait_until(lambda: account.ec2.describe_images(ImageIds=[id])["Images"][0]["State"] == "available")
    [image] = account.ec2.describe_images(ImageIds=[id])["Images"]
    return {one["DeviceName"]: one["Ebs"] for one in image["BlockDeviceMappings"]}


def create_image(account, instance, *mappings, name="saved"):
    id = account.ec2.create_image(InstanceId=instance, Name=name, BlockDeviceMappings=list(mappings))["ImageId"]
    return id, disks_of_image(account, id)


def disks_of_instance(account, id):
    """Return the name, snapshot, size, type and DeleteOnTermination of each volume, in the guest's order."""
    found = []
    for one in account.instance(id)["BlockDeviceMappings"]:
        [volume] = account.ec2.describe_volumes(VolumeIds=[one["Ebs"]["VolumeId"]])["Volumes"]
        details = (volume["SnapshotId"], volume["Size"], volume["VolumeType"], one["Ebs"]["DeleteOnTermination"])
        found.append((one["DeviceName"], *details))
    return found


@pytest.mark.parametrize("root", [[], [mapping("/dev/xvda", VolumeSize=9)]], ids=["local root", "root volume"])
def test_an_image_has_every_volume_under_its_name_and_in_its_order(account, root):
    source = running(account, *root, mapping("/dev/sdh", VolumeSize=1, VolumeType="gp3"))
    attached = attach(account, source, "/dev/sdf", Size=2)
    image, disks = create_image(account, source)
    assert [(name, one["VolumeType"], "SnapshotId" in one) for name, one in disks.items()] == [
        (ROOT, "standard", bool(root)),
        ("/dev/sdh", "gp3", True),
        ("/dev/sdf", "standard", True),
    ]
    [snapshot] = account.ec2.describe_snapshots(SnapshotIds=[disks["/dev/sdf"]["SnapshotId"]])["Snapshots"]
    assert (snapshot["VolumeId"], snapshot["State"]) == (attached, "completed")
    [stored] = account.openstack.get("image", "/images", name="saved")["images"]
    assert bool(stored["size"]) != bool(root)
    assert disks_of_instance(account, running(account, ImageId=image)) == [
        (ROOT, disks[ROOT]["SnapshotId"], 9, "standard", True) if root else LOCAL_ROOT,
        ("/dev/sdh", disks["/dev/sdh"]["SnapshotId"], 1, "gp3", True),
        ("/dev/sdf", disks["/dev/sdf"]["SnapshotId"], 2, "standard", False),
    ]


@pytest.mark.parametrize("root", [[], [mapping(ROOT, VolumeSize=9)]], ids=["local root", "root volume"])
def test_the_mappings_of_a_launch_change_only_what_they_give(account, root):
    data = [mapping(name, VolumeSize=1, VolumeType="gp3") for name in ("/dev/sdf", "/dev/sdg")]
    image, disks = create_image(account, running(account, *root, *data))
    changes = [mapping("/dev/sdb", VolumeSize=3), without("/dev/sdf"), without("/dev/sdz")]
    changes += [mapping("sdg", DeleteOnTermination=False), mapping("/dev/sda1", VolumeSize=12)]
    assert disks_of_instance(account, running(account, *changes, ImageId=image)) == [
        ("/dev/sda1", disks[ROOT].get("SnapshotId", ""), 12, "standard", True),
        ("/dev/sdg", disks["/dev/sdg"]["SnapshotId"], 1, "gp3", False),
        ("/dev/sdb", "", 3, "standard", True),
    ]
    for wrong in ([without(ROOT)], [mapping("/dev/sdc", VolumeType="gp3")], [mapping(ROOT), mapping("/dev/xvda")]):
        assert error_of(account.run, ImageId=image, BlockDeviceMappings=wrong) == "InvalidBlockDeviceMapping"


def test_the_mappings_of_a_new_image_change_only_what_they_give(account):
    source = running(account, mapping("/dev/sdf", VolumeSize=1), mapping("/dev/sdg", VolumeSize=2, VolumeType="gp3"))
    _, first = create_image(account, source, without("/dev/sdg"))
    assert (list(first), len(account.ec2.describe_snapshots()["Snapshots"])) == ([ROOT, "/dev/sdf"], 1)
    wait_until(
        lambda: account.openstack.get("compute", "/servers/detail")["servers"][0]["OS-EXT-STS:task_state"] is None
    )
    snapshot = first["/dev/sdf"]["SnapshotId"]
    for wrong, code in [
        (mapping("/dev/sdf", VolumeSize=5), "InvalidBlockDeviceMapping"),
        (mapping("/dev/sdf", SnapshotId=snapshot), "InvalidBlockDeviceMapping"),
        (mapping("/dev/sdk", VolumeSize=5), "UnsupportedOperation"),
    ]:
        assert error_of(account.ec2.create_image, InstanceId=source, Name="wrong", BlockDeviceMappings=[wrong]) == code
    changes = (
        without("/dev/sdf"),
        mapping("/dev/sdg", DeleteOnTermination=False),
        mapping("/dev/sdb", SnapshotId=snapshot),
    )
    image, second = create_image(account, source, *changes, name="second")
    assert disks_of_instance(account, running(account, ImageId=image)) == [
        LOCAL_ROOT,
        ("/dev/sdg", second["/dev/sdg"]["SnapshotId"], 2, "gp3", False),
        ("/dev/sdb", snapshot, 1, "standard", True),
    ]
    refused = error_of(
        account.ec2.modify_instance_attribute, InstanceId=source, BlockDeviceMappings=[without("/dev/sdf")]
    )
    assert refused == "UnsupportedOperation"


@pytest.mark.postgresql
def test_a_snapshot_is_kept_until_its_last_image_is_deregistered(account):
    ec2 = account.ec2
    created, disks = create_image(account, running(account, mapping(ROOT, VolumeSize=9), mapping("sdf", VolumeSize=1)))
    root, data = (one["SnapshotId"] for one in disks.values())
    copy = ec2.copy_image(Name="copy", SourceImageId=created, SourceRegion="us-east-1")["ImageId"]
    listed = [mapping("/dev/xvda", SnapshotId=root, VolumeType="gp3"), without("/dev/sdb")]
    registered = ec2.register_image(Name="root", RootDeviceName="/dev/xvda", BlockDeviceMappings=listed)["ImageId"]
    assert disks_of_image(account, copy) == disks
    assert disks_of_image(account, registered) == {
        "/dev/xvda": disks[ROOT] | {"VolumeType": "gp3", "Iops": 3000, "Throughput": 125}
    }
    with pytest.raises(Exception, match=rf"InvalidSnapshot\.InUse.*{created}, {copy}$"):
        ec2.delete_snapshot(SnapshotId=data)

    def deregister(id):
        results = ec2.deregister_image(ImageId=id, DeleteAssociatedSnapshots=True)["DeleteSnapshotResults"]
        return {one["SnapshotId"]: one["ReturnCode"] for one in results}

    assert deregister(created) == {root: "skipped", data: "skipped"}
    assert deregister(copy) == {root: "skipped", data: "success"}
    wait_until(lambda: [one["SnapshotId"] for one in ec2.describe_snapshots()["Snapshots"]] == [root])
    assert error_of(ec2.delete_snapshot, SnapshotId=root) == "InvalidSnapshot.InUse"
    assert "DeleteSnapshotResults" not in ec2.deregister_image(ImageId=registered)
    ec2.delete_snapshot(SnapshotId=root)


def test_an_image_from_the_image_api_protects_only_its_own_projects_volume(cloud, account):
    volume = account.ec2.create_volume(AvailabilityZone="us-east-1a", Size=1)["VolumeId"]
    account.wait_for_volume(volume, "available")
    [stored] = account.openstack.get("block-storage", "/volumes")["volumes"]
    image = {"name": "x", "block_device_mapping": json.dumps([{"volume_id": stored["id"], "boot_index": 0}])}
    cloud.account().openstack.post("image", "/images", image)
    own = account.openstack.post("image", "/images", image)["id"]
    assert error_of(account.ec2.delete_volume, VolumeId=volume) == "VolumeInUse"
    account.openstack.delete("image", f"/images/{own}")
    account.ec2.delete_volume(VolumeId=volume)


def test_another_project_gets_no_volume_from_a_public_image(cloud, account):
    image, _ = create_image(account, running(account, mapping("/dev/sdf", VolumeSize=1)))
    account.ec2.modify_image_attribute(ImageId=image, LaunchPermission={"Add": [{"Group": "all"}]})
    stranger = cloud.account()
    assert error_of(stranger.run, ImageId=image) == "InvalidParameterValue"
    assert (
        error_of(stranger.ec2.copy_image, Name="copy", SourceImageId=image, SourceRegion="us-east-1")
        == "InvalidRequest"
    )
    assert disks_of_instance(stranger, running(stranger, without("/dev/sdf"), ImageId=image)) == [LOCAL_ROOT]


def test_the_compute_api_boots_rebuilds_and_rescues_with_an_image_that_has_data_volumes(account):
    create_image(account, running(account, mapping("/dev/sdf", VolumeSize=1)))
    openstack = account.openstack
    [image], [network] = (
        openstack.get("image", "/images", name="saved")["images"],
        openstack.get("network", "/networks", project_id=account.project_id)["networks"],
    )
    server = {"name": "copy", "imageRef": image["id"], "flavorRef": "2", "networks": [{"uuid": network["id"]}]}
    path = f"/servers/{openstack.post('compute', '/servers', {'server': server})['server']['id']}"
    wait_until(lambda: openstack.get("compute", path)["server"]["status"] == "ACTIVE")
    assert len(openstack.get("compute", path)["server"]["os-extended-volumes:volumes_attached"]) == 1
    openstack.post("compute", f"{path}/action", {"rebuild": {"imageRef": image["id"]}})
    wait_until(lambda: openstack.get("compute", path)["server"]["status"] == "ACTIVE")
    assert len(openstack.get("compute", path)["server"]["os-extended-volumes:volumes_attached"]) == 1
    openstack.post("compute", f"{path}/action", {"rescue": {}})
    wait_until(lambda: openstack.get("compute", path)["server"]["status"] == "RESCUE")
