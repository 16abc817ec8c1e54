"""Instances, volumes and key pairs report what AWS reports, and their settings change in place."""

import base64
import re
import subprocess

import pytest
from botocore.exceptions import ClientError

from nova0.testing import EphemeralCloud
from tests.aws.clouds import error_of
from tests.aws.test_ec2_images import ROOT, create_image, disks_of_image, disks_of_instance, mapping, running
from tests.waiting import wait_until

TAGS = [{"Key": "Name", "Value": "disk"}]


def root_of(account, instance):
    return account.instance(instance)["BlockDeviceMappings"][0]["Ebs"]["VolumeId"]


def volume(account, id):
    return account.ec2.describe_volumes(VolumeIds=[id])["Volumes"][0]


def modify(account, id, **changes):
    """Modify a volume, and return the completed modification."""
    account.ec2.modify_volume(VolumeId=id, **changes)
    done = [{"Name": "modification-state", "Values": ["completed"]}]
    describe = account.ec2.describe_volumes_modifications
    return wait_until(lambda: describe(VolumeIds=[id], Filters=done)["VolumesModifications"])[0]


def stop(account, id):
    account.ec2.stop_instances(InstanceIds=[id], SkipOsShutdown=True)
    account.wait(id, "stopped")


def test_a_local_root_disk_is_a_volume_only_for_ec2(cloud, account):
    ec2, stranger = account.ec2, cloud.account().ec2
    cloud.admin.ask("PUT", "block-storage", f"/os-quota-sets/{account.project_id}", json={"quota_set": {"volumes": 0}})
    id = running(account, TagSpecifications=[{"ResourceType": "volume", "Tags": TAGS}])
    [shown] = ec2.describe_volumes(Filters=[{"Name": "attachment.instance-id", "Values": [id]}])["Volumes"]
    root = root_of(account, id)
    assert (shown["VolumeId"], shown["Size"], shown["State"], shown["Tags"]) == (root, 8, "in-use", TAGS)
    assert [(one["ResourceId"], one["ResourceType"]) for one in ec2.describe_tags()["Tags"]] == [(root, "volume")]
    assert account.openstack.get("block-storage", "/volumes")["volumes"] == []
    assert error_of(stranger.create_snapshot, VolumeId=root) == "InvalidVolume.NotFound"
    assert error_of(ec2.delete_volume, VolumeId=root) == "VolumeInUse"
    assert error_of(ec2.attach_volume, VolumeId=root, InstanceId=id, Device="/dev/sdf") == "VolumeInUse"
    assert error_of(ec2.detach_volume, VolumeId=root) == "UnsupportedOperation"
    kept = [mapping(ROOT, DeleteOnTermination=False)]
    assert error_of(ec2.modify_instance_attribute, InstanceId=id, BlockDeviceMappings=kept) == "UnsupportedOperation"
    assert error_of(ec2.modify_volume, VolumeId=root, Size=7) == "InvalidParameterValue"
    assert error_of(ec2.modify_volume, VolumeId=root, Size=5000) == "VolumeModificationSizeLimitExceeded"
    assert modify(account, root, Size=12, VolumeType="gp3")["OriginalSize"] == 8
    stop(account, id)
    for name in ("t3.micro", "m1.tiny"):
        ec2.modify_instance_attribute(InstanceId=id, InstanceType={"Value": name})
        assert (account.instance(id)["InstanceType"], volume(account, root)["Size"]) == (name, 12)
    image, _ = create_image(account, id)
    assert disks_of_instance(account, running(account, ImageId=image)) == [(ROOT, "", 12, "gp3", True)]
    ec2.terminate_instances(InstanceIds=[id])
    account.wait(id, "terminated")
    assert error_of(ec2.describe_volumes, VolumeIds=[root]) == "InvalidVolume.NotFound"


def test_the_snapshot_of_a_root_disk_outlives_its_instance_and_becomes_volumes_and_images(cloud, account):
    ec2, id = account.ec2, running(account)
    root, tagged = root_of(account, id), [{"ResourceType": "snapshot", "Tags": TAGS}]
    snapshot = ec2.create_snapshot(VolumeId=root, Description="saved", TagSpecifications=tagged)["SnapshotId"]
    ec2.terminate_instances(InstanceIds=[id])
    [shown] = ec2.describe_snapshots()["Snapshots"]
    assert (shown["State"], shown["VolumeId"], shown["VolumeSize"], shown["Tags"]) == ("completed", root, 8, TAGS)
    assert ec2.describe_images(Owners=["self"])["Images"] == []
    wanted = {"AvailabilityZone": "us-east-1a", "SnapshotId": snapshot}
    assert error_of(cloud.account().ec2.create_volume, **wanted) == "InvalidSnapshot.NotFound"
    assert error_of(ec2.create_volume, **wanted, Size=7) == "InvalidParameterValue"
    copy = ec2.create_volume(**wanted)
    assert (copy["Size"], copy["SnapshotId"]) == (8, snapshot)
    account.wait_for_volume(copy["VolumeId"], "available")
    mappings = [mapping("/dev/xvda", SnapshotId=snapshot, VolumeSize=9, VolumeType="gp3")]
    image = ec2.register_image(Name="again", RootDeviceName="/dev/xvda", BlockDeviceMappings=mappings)["ImageId"]
    assert disks_of_image(account, image)["/dev/xvda"]["SnapshotId"] == snapshot
    assert disks_of_instance(account, running(account, mapping("/dev/sdf", SnapshotId=snapshot), ImageId=image)) == [
        (ROOT, snapshot, 9, "gp3", True),
        ("/dev/sdf", snapshot, 8, "standard", True),
    ]
    assert error_of(ec2.delete_snapshot, SnapshotId=snapshot) == "InvalidSnapshot.InUse"
    ec2.deregister_image(ImageId=image, DeleteAssociatedSnapshots=True)
    assert ec2.describe_snapshots()["Snapshots"] == []
    assert account.openstack.get("image", "/images", os_hidden="true", owner=account.project_id)["images"] == []


def test_all_disks_of_a_stopped_instance_are_saved_together(account):
    tagged = [{"ResourceType": "volume", "Tags": TAGS}]
    id, create = (
        running(account, mapping("/dev/sdf", VolumeSize=1), TagSpecifications=tagged),
        account.ec2.create_snapshots,
    )
    assert error_of(create, InstanceSpecification={"InstanceId": id}) == "UnsupportedOperation"
    [data] = create(InstanceSpecification={"InstanceId": id, "ExcludeBootVolume": True})["Snapshots"]
    assert (data["VolumeSize"], data["Tags"]) == (1, [])
    stop(account, id)
    both = create(InstanceSpecification={"InstanceId": id}, CopyTagsFromSource="volume")["Snapshots"]
    assert [(one["VolumeSize"], one["Tags"]) for one in both] == [(8, TAGS), (1, TAGS)]


def test_the_speed_of_a_volume_is_stored_changed_and_inherited(account):
    def speed(instance):
        shown = volume(account, account.instance(instance)["BlockDeviceMappings"][1]["Ebs"]["VolumeId"])
        return shown["VolumeType"], shown.get("Iops"), shown.get("Throughput")

    ec2, id = account.ec2, running(account, mapping("/dev/sdf", VolumeSize=1, VolumeType="gp3", Iops=4000))
    data = account.instance(id)["BlockDeviceMappings"][1]["Ebs"]["VolumeId"]
    assert speed(id) == ("gp3", 4000, 125)
    assert error_of(ec2.describe_volumes_modifications, VolumeIds=[data]) == "InvalidVolumeModification.NotFound"
    assert error_of(ec2.modify_volume, VolumeId=data, Iops=10) == "InvalidParameterValue"
    assert error_of(ec2.modify_volume, VolumeId=data, VolumeType="gp2", Iops=3000) == "InvalidParameterCombination"
    assert error_of(ec2.modify_volume, VolumeId=data, MultiAttachEnabled=True) == "UnsupportedOperation"
    assert modify(account, data, Size=2, Throughput=200)["TargetIops"] == 4000
    assert speed(running(account, ImageId=create_image(account, id)[0])) == ("gp3", 4000, 200)
    modify(account, data, VolumeType="gp2")
    assert speed(id) == ("gp2", 100, None)
    assert modify(account, data, VolumeType="gp3", Iops=100)["TargetIops"] == 3000
    ec2.detach_volume(VolumeId=data, Force=True)
    account.wait_for_volume(data, "available")


def test_the_settings_of_an_instance_are_stored_and_changed(account):
    wanted = {
        "EbsOptimized": True,
        "CpuOptions": {"CoreCount": 1, "ThreadsPerCore": 2},
        "CapacityReservationSpecification": {"CapacityReservationPreference": "none"},
        "MaintenanceOptions": {"AutoRecovery": "disabled"},
        "NetworkPerformanceOptions": {"BandwidthWeighting": "ebs-1"},
    }
    more = {"Monitoring": {"Enabled": True}, "CreditSpecification": {"CpuCredits": "standard"}}
    ec2, id = account.ec2, running(account, **wanted, **more, PrivateDnsNameOptions={"HostnameType": "ip-name"})

    def settings(instance):
        [credits] = ec2.describe_instance_credit_specifications(InstanceIds=[instance])["InstanceCreditSpecifications"]
        shown = account.instance(instance)
        return {name: shown[name] for name in wanted}, shown["Monitoring"]["State"], credits["CpuCredits"]

    assert settings(id) == (wanted, "enabled", "standard")
    assert account.instance(id)["PrivateDnsName"] == "ip-" + account.instance(id)["PrivateIpAddress"].replace(".", "-")
    assert account.openstack.get("compute", "/servers/detail")["servers"][0]["metadata"] == {"HA_Enabled": "False"}
    ec2.unmonitor_instances(InstanceIds=[id])
    ec2.modify_instance_attribute(InstanceId=id, EbsOptimized={"Value": False})
    ec2.modify_instance_cpu_options(InstanceId=id, CoreCount=2, ThreadsPerCore=1)
    ec2.modify_instance_maintenance_options(InstanceId=id, AutoRecovery="default")
    ec2.modify_instance_network_performance_options(InstanceId=id, BandwidthWeighting="default")
    ec2.modify_private_dns_name_options(InstanceId=id, PrivateDnsHostnameType="resource-name")
    ec2.modify_instance_capacity_reservation_attributes(
        InstanceId=id, CapacityReservationSpecification={"CapacityReservationPreference": "open"}
    )
    changes = [{"InstanceId": one, "CpuCredits": "unlimited"} for one in (id, "i-ffffffff")]
    result = ec2.modify_instance_credit_specification(InstanceCreditSpecifications=changes)
    assert result["UnsuccessfulInstanceCreditSpecifications"][0]["Error"]["Code"] == "InvalidInstanceID.NotFound"
    assert (settings(id), account.instance(id)["PrivateDnsName"]) == (settings(running(account)), id)
    ec2.monitor_instances(InstanceIds=[id])
    assert settings(id)[1] == "enabled"
    assert error_of(account.run, CpuOptions={"CoreCount": 1, "ThreadsPerCore": 1}) == "UnsupportedOperation"
    assert error_of(account.run, CreditSpecification={"CpuCredits": "many"}) == "InvalidParameterValue"


def test_user_data_changes_only_while_the_instance_is_stopped(account):
    ec2, id = account.ec2, running(account, UserData="old")
    assert error_of(ec2.modify_instance_attribute, InstanceId=id, UserData={"Value": b"x"}) == "IncorrectInstanceState"
    stop(account, id)
    assert re.fullmatch(r"User initiated \([-\d]{10} [:\d]{8} GMT\)", account.instance(id)["StateTransitionReason"])
    for data in (b"\xff" * 16_384, b""):
        ec2.modify_instance_attribute(InstanceId=id, UserData={"Value": data})
        shown = ec2.describe_instance_attribute(InstanceId=id, Attribute="userData")["UserData"]
        assert base64.b64decode(shown.get("Value", "")) == data
    too_long = {"Value": bytes(16_385)}
    assert error_of(ec2.modify_instance_attribute, InstanceId=id, UserData=too_long) == "InvalidParameterValue"


def test_every_documented_attribute_has_an_answer(account):
    ec2, id = account.ec2, running(account)
    image, shape = create_image(account, id)[0], ec2.meta.service_model.shape_for
    for name in shape("InstanceAttributeName").enum:
        assert ec2.describe_instance_attribute(InstanceId=id, Attribute=name)["InstanceId"] == id
    for name in shape("ImageAttributeName").enum:
        assert ec2.describe_image_attribute(ImageId=image, Attribute=name)["ImageId"] == image


@pytest.mark.parametrize(
    ("wrong", "words"),
    [
        ({"BlockDeviceMappings": [{"DeviceName": "/dev/sdf"}]}, "MissingParameter.*Ebs"),
        ({"MinCount": 2}, "MinCount must"),
        ({"MaxCount": 251}, "MaxCount can"),
    ],
)
def test_an_error_names_the_parameter_of_ec2(account, wrong, words):
    with pytest.raises(ClientError, match=words):
        account.run(**wrong)


def test_fingerprints_are_those_of_openssl_and_openssh(account, tmp_path):
    def output(command):
        return subprocess.check_output(command, shell=True, cwd=tmp_path, text=True).strip()

    ec2, returned = account.ec2, {}
    for name in ("rsa", "ed25519"):
        created = ec2.create_key_pair(KeyName=name, KeyType=name)
        (tmp_path / name).touch(0o600)
        (tmp_path / name).write_text(created["KeyMaterial"])
        imported = ec2.import_key_pair(KeyName=f"imported {name}", PublicKeyMaterial=output(f"ssh-keygen -yf {name}"))
        returned |= {one["KeyName"]: one["KeyFingerprint"] for one in (created, imported)}
    sha256 = output("ssh-keygen -lf ed25519").split()[1].removeprefix("SHA256:") + "="
    assert returned == {
        "rsa": output("openssl pkcs8 -in rsa -topk8 -nocrypt -outform DER | openssl sha1 -c").split()[-1],
        "imported rsa": output("openssl rsa -in rsa -pubout -outform DER | openssl md5 -c").split()[-1],
        "ed25519": sha256,
        "imported ed25519": sha256,
    }
    listed = ec2.describe_key_pairs(Filters=[{"Name": "fingerprint", "Values": [*returned.values()]}])["KeyPairs"]
    assert {one["KeyName"]: one["KeyFingerprint"] for one in listed} == returned


@pytest.mark.once
def test_the_quotas_of_a_test_cloud_are_lifted_until_its_reset():
    with EphemeralCloud() as cloud:
        ec2 = cloud.boto3_session().client("ec2")
        [image] = ec2.describe_images(Filters=[{"Name": "name", "Values": ["tiny"]}])["Images"]
        wanted = {"ImageId": image["ImageId"], "InstanceType": "t3.nano", "MinCount": 20, "MaxCount": 20}
        cloud.lift_quotas()
        ec2.run_instances(**wanted, BlockDeviceMappings=[mapping("/dev/sdf", VolumeSize=1)])
        running_ones = lambda: ec2.describe_instance_status()["InstanceStatuses"]  # noqa: E731
        wait_until(lambda: len(running_ones()) == 20)
        cloud.reset()
        assert error_of(ec2.run_instances, **wanted) == "InstanceLimitExceeded"
