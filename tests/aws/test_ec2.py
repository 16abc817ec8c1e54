"""The EC2 API, as boto3 uses it on a simulated cloud."""

import base64
import datetime
import json
import subprocess
import uuid
from unittest import mock

import botocore.auth
import pytest
import requests
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

from nova0.objects.instant import IMAGE_PROPERTY, SERVER_PROPERTY, SPARE
from nova0.objects.metadata import ec2_image_id
from nova0.objects.network.topology import NO_DNS
from nova0.processes import api_ports
from nova0.testing.cloud import EphemeralCloud
from tests.aws.clouds import error_of, running
from tests.ports import free_port
from tests.waiting import wait_until


def tagged(kind, **tags):
    return [{"ResourceType": kind, "Tags": [{"Key": key, "Value": value} for key, value in tags.items()]}]


@pytest.mark.postgresql
@pytest.mark.covers("S038", "S077", "S365", "S222", "S224")
def test_a_vpc_with_an_instance_is_built_and_removed(account):
    ec2 = account.ec2
    vpc = ec2.create_vpc(CidrBlock="10.9.0.0/16")["Vpc"]["VpcId"]
    subnet = ec2.create_subnet(VpcId=vpc, CidrBlock="10.9.1.0/24")["Subnet"]
    gateway = ec2.create_internet_gateway()["InternetGateway"]["InternetGatewayId"]
    ec2.attach_internet_gateway(InternetGatewayId=gateway, VpcId=vpc)
    group = ec2.create_security_group(GroupName="web", Description="web", VpcId=vpc)["GroupId"]
    rule = {"GroupId": group, "IpProtocol": "tcp", "FromPort": 22, "ToPort": 22, "CidrIp": "0.0.0.0/0"}
    ec2.authorize_security_group_ingress(**rule)
    assert error_of(ec2.authorize_security_group_ingress, **rule) == "InvalidPermission.Duplicate"
    added = ec2.authorize_security_group_ingress(**rule | {"FromPort": 0, "ToPort": 0})["SecurityGroupRules"]
    assert [(one["FromPort"], one["ToPort"]) for one in added] == [(0, 0)]
    assert "PRIVATE KEY" in ec2.create_key_pair(KeyName="me")["KeyMaterial"]
    made = account.run(SubnetId=subnet["SubnetId"], SecurityGroupIds=[group], KeyName="me", UserData="#!/bin/sh\n")
    id = made["InstanceId"]
    assert made["PrivateIpAddress"].startswith("10.9.1.")
    account.wait(id, "running")
    data = ec2.describe_instance_attribute(InstanceId=id, Attribute="userData")["UserData"]["Value"]
    assert base64.b64decode(data) == b"#!/bin/sh\n"

    address = ec2.allocate_address()
    association = ec2.associate_address(AllocationId=address["AllocationId"], InstanceId=id)["AssociationId"]
    volume = ec2.create_volume(Size=1, AvailabilityZone=subnet["AvailabilityZone"])["VolumeId"]
    account.wait_for_volume(volume, "available")
    ec2.attach_volume(VolumeId=volume, InstanceId=id, Device="/dev/sdf")
    account.wait_for_volume(volume, "in-use")
    shown = account.instance(id)
    assert (shown["PublicIpAddress"], shown["InstanceType"]) == (address["PublicIp"], "t3.nano")
    assert [one["DeviceName"] for one in shown["BlockDeviceMappings"]] == ["/dev/vda", "/dev/sdf"]
    assert error_of(ec2.delete_volume, VolumeId=volume) == "VolumeInUse"
    assert error_of(ec2.delete_subnet, SubnetId=subnet["SubnetId"]) == "DependencyViolation"
    assert error_of(ec2.delete_security_group, GroupId=group) == "DependencyViolation"
    assert error_of(ec2.delete_vpc, VpcId=vpc) == "DependencyViolation"

    wait_until(lambda: account.instance(id)["BlockDeviceMappings"][1]["Ebs"]["Status"] == "attached", "attached")
    ec2.stop_instances(InstanceIds=[id])
    account.wait(id, "stopped")
    ec2.modify_instance_attribute(InstanceId=id, InstanceType={"Value": "t3.micro"})
    ec2.start_instances(InstanceIds=[id])
    account.wait(id, "running")
    assert account.instance(id)["InstanceType"] == "t3.micro"

    ec2.disassociate_address(AssociationId=association)
    ec2.release_address(AllocationId=address["AllocationId"])
    ec2.terminate_instances(InstanceIds=[id])
    account.wait(id, "terminated")
    account.wait_for_volume(volume, "available")
    ec2.delete_volume(VolumeId=volume)
    ec2.delete_security_group(GroupId=group)
    ec2.detach_internet_gateway(InternetGatewayId=gateway, VpcId=vpc)
    ec2.delete_internet_gateway(InternetGatewayId=gateway)
    ec2.delete_subnet(SubnetId=subnet["SubnetId"])
    ec2.delete_vpc(VpcId=vpc)
    assert [one["IsDefault"] for one in ec2.describe_vpcs()["Vpcs"]] == [True]
    assert account.openstack.get("network", "/routers")["routers"] == []


@pytest.mark.covers("S182", "S365")
def test_both_apis_see_the_same_resources(account):
    id = account.run(TagSpecifications=tagged("instance", Name="web"))["InstanceId"]
    account.wait(id, "running")
    [server] = account.openstack.get("compute", "/servers/detail")["servers"]
    [image] = account.openstack.get("image", "/images", name="tiny")["images"]
    assert (server["name"], server["image"]["id"]) == ("web", image["id"])
    account.openstack.ask("POST", "compute", f"/servers/{server['id']}/action", json={"os-stop": None})
    account.wait(id, "stopped")

    group = account.openstack.post("network", "/security-groups", {"security_group": {"name": "mine"}})
    [shown] = account.ec2.describe_security_groups(GroupNames=["mine"])["SecurityGroups"]
    account.ec2.delete_security_group(GroupId=shown["GroupId"])
    assert (
        account.openstack.get("network", "/security-groups", id=group["security_group"]["id"])["security_groups"] == []
    )


def test_an_instance_does_not_take_a_spare_of_the_warm_pool(account):
    openstack, bucket = account.openstack, account.bucket()
    account.s3.put_object(Bucket=bucket, Key="disk.raw", Body=b"disk" * 2**18)
    ami = account.ec2.register_image(Name="instant", ImageLocation=f"{bucket}/disk.raw")["ImageId"]
    [image] = wait_until(lambda: openstack.get("image", "/images", name="instant", status="active")["images"])
    patch = json.dumps([{"op": "add", "path": f"/{IMAGE_PROPERTY}", "value": "true"}])
    headers = {"Content-Type": "application/openstack-images-v2.1-json-patch"}
    openstack.ask("PATCH", "image", f"/images/{image['id']}", data=patch, headers=headers)
    account.run(ImageId=ami, InstanceType="m1.tiny")
    [port] = wait_until(lambda: openstack.get("network", "/ports", device_owner="compute:nova")["ports"])
    server = {"name": "web", "imageRef": image["id"], "flavorRef": "1", "networks": [{"uuid": port["network_id"]}]}
    server["security_groups"] = [{"name": id} for id in port["security_groups"]]

    spare = openstack.post("compute", "/servers", {"server": server | {"metadata": {SERVER_PROPERTY: SPARE}}})["server"]
    wait_until(lambda: openstack.get("compute", f"/servers/{spare['id']}")["server"]["status"] == "SHUTOFF")
    account.run(ImageId=ami, InstanceType="m1.tiny")
    assert openstack.post("compute", "/servers", {"server": server})["server"]["id"] == spare["id"]

    stopped = [{"Name": "instance-state-name", "Values": ["stopped"]}]
    [found] = wait_until(lambda: account.ec2.describe_instances(Filters=stopped)["Reservations"], "a new spare")
    [replacement] = openstack.get("compute", "/servers", status="SHUTOFF")["servers"]
    account.ec2.modify_instance_attribute(
        InstanceId=found["Instances"][0]["InstanceId"], DisableApiStop={"Value": True}
    )
    assert openstack.post("compute", "/servers", {"server": server})["server"]["id"] != replacement["id"]


def test_filters_pages_and_tags(account):
    for name in ("web-1", "web-2", "db", *"wxyz"):
        account.ec2.create_internet_gateway(TagSpecifications=tagged("internet-gateway", Name=name))
    describe = account.ec2.describe_internet_gateways
    assert len(describe(Filters=[{"Name": "tag:Name", "Values": ["web-*", "d?"]}])["InternetGateways"]) == 3
    pages = list(account.ec2.get_paginator("describe_internet_gateways").paginate(PaginationConfig={"PageSize": 5}))
    assert [len(page["InternetGateways"]) for page in pages] == [5, 3]  # The default VPC also has a gateway.
    assert error_of(describe, Filters=[{"Name": "colour", "Values": ["red"]}]) == "InvalidParameterValue"


@pytest.mark.postgresql
def test_dry_runs_retries_and_failures_leave_nothing(cloud, account):
    assert error_of(account.run, DryRun=True) == "DryRunOperation"
    assert error_of(account.run, KeyName="nobody") == "InvalidKeyPair.NotFound"
    assert error_of(account.run, PrivateIpAddress="192.0.2.1") == "InvalidParameterValue"
    assert error_of(account.run, MinCount=200, MaxCount=200) == "InstanceLimitExceeded"
    assert account.ec2.describe_instances()["Reservations"] == []
    assert account.ec2.describe_network_interfaces()["NetworkInterfaces"] == []
    assert account.run(ClientToken="once")["InstanceId"] == account.run(ClientToken="once")["InstanceId"]
    assert error_of(account.run, ClientToken="once", InstanceType="t3.micro") == "IdempotentParameterMismatch"
    assert len(account.ec2.describe_instances()["Reservations"]) == 1


def test_termination_protection_also_applies_to_the_compute_api(account):
    id = account.run(DisableApiTermination=True)["InstanceId"]
    account.wait(id, "running")
    assert error_of(account.ec2.terminate_instances, InstanceIds=[id]) == "OperationNotPermitted"
    [server] = account.openstack.get("compute", "/servers")["servers"]
    with pytest.raises(Exception, match="protect"):
        account.openstack.delete("compute", f"/servers/{server['id']}")
    account.ec2.modify_instance_attribute(InstanceId=id, DisableApiTermination={"Value": False})
    account.ec2.terminate_instances(InstanceIds=[id])
    account.wait(id, "terminated")


def test_roles_and_projects_limit_access(cloud, account):
    id = account.run()["InstanceId"]
    reader, stranger = cloud.account("reader", account.project_id), cloud.account()
    assert reader.instance(id)["InstanceId"] == id
    assert error_of(reader.ec2.terminate_instances, InstanceIds=[id]) == "UnauthorizedOperation"
    assert error_of(reader.ec2.create_tags, Resources=[id], Tags=[{"Key": "a"}]) == "UnauthorizedOperation"
    assert error_of(stranger.ec2.terminate_instances, InstanceIds=[id]) == "InvalidInstanceID.NotFound"
    assert error_of(stranger.ec2.get_console_output, InstanceId=id) == "InvalidInstanceID.NotFound"
    identities = [one.client("sts").get_caller_identity()["Account"] for one in (account, reader, stranger)]
    assert identities[0] == identities[1] != identities[2]
    assert len(account.client("iam").list_account_aliases()["AccountAliases"]) == 1


def test_bad_requests_get_the_codes_of_aws(cloud, account):
    assert error_of(account.client("ec2", secret_key="wrong").describe_vpcs) == "AuthFailure"
    assert error_of(account.ec2.describe_volumes, VolumeIds=["vol-00000000000000000"]) == "InvalidVolume.NotFound"
    assert error_of(account.ec2.create_vpn_gateway, Type="ipsec.1") == "InvalidAction"
    assert error_of(account.run, InstanceType="p5.48xlarge") == "InvalidParameterValue"
    with pytest.raises(Exception, match=r"UnsupportedOperation.*EnclaveOptions"):
        account.run(EnclaveOptions={"Enabled": True})
    past = datetime.datetime.now(datetime.UTC).replace(tzinfo=None) - datetime.timedelta(hours=1)
    with mock.patch("botocore.auth.get_current_datetime", return_value=past):
        assert error_of(account.ec2.describe_vpcs) == "RequestExpired"
    unsigned = requests.post(cloud.url, data={"Action": "DescribeVpcs"}, timeout=30)
    assert (unsigned.status_code, "MissingAuthenticationToken" in unsigned.text) == (403, True)


@pytest.mark.covers("S222")
def test_signature_version_2(cloud, account):
    request = AWSRequest("GET", f"{cloud.url}/services/Cloud", params={"Action": "DescribeRegions"})
    botocore.auth.SigV2Auth(Credentials(account.access_key, account.secret_key)).add_auth(request)
    url = request.prepare().url
    assert "<regionName>us-east-1</regionName>" in requests.get(url, timeout=30).text
    assert "AuthFailure" in requests.get(url.replace("DescribeRegions", "DescribeVpcs"), timeout=30).text


def test_a_public_key_is_imported_as_users_save_it(account, tmp_path):
    subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", tmp_path / "key"], check=True)
    line = (tmp_path / "key.pub").read_text().strip()
    forms = [line.encode(), f"{line}\r\n".encode(), f"\n{line}\n\n".encode("utf-8-sig")]
    imported = [account.ec2.import_key_pair(KeyName=f"k{n}", PublicKeyMaterial=one) for n, one in enumerate(forms)]
    assert len({one["KeyFingerprint"] for one in imported}) == 1
    private = (tmp_path / "key").read_bytes()
    assert error_of(account.ec2.import_key_pair, KeyName="k", PublicKeyMaterial=private) == "InvalidKey.Format"


@pytest.mark.covers("S104", "S234")
def test_an_image_is_registered_from_a_bucket_and_copied(cloud, account):
    ec2, bucket, disk = account.ec2, account.bucket(), b"disk" * 2**18
    account.s3.put_object(Bucket=bucket, Key="disk.raw", Body=disk)

    def available(id):
        wait_until(lambda: ec2.describe_images(ImageIds=[id])["Images"][0]["State"] == "available", "it is available")
        return id

    first = available(ec2.register_image(Name="first", ImageLocation=f"{bucket}/disk.raw")["ImageId"])
    second = available(ec2.copy_image(Name="second", SourceImageId=first, SourceRegion="us-east-1")["ImageId"])
    ec2.deregister_image(ImageId=first)
    [image] = account.openstack.get("image", "/images", name="second")["images"]
    assert account.openstack.ask("GET", "image", f"/images/{image['id']}/file").content == disk
    account.wait(account.run(ImageId=second)["InstanceId"], "running")
    stranger = cloud.account().ec2
    assert error_of(stranger.register_image, Name="stolen", ImageLocation=f"{bucket}/disk.raw") == "InvalidManifest"


def test_the_older_of_two_images_with_one_hash_keeps_the_short_id(account):
    def collision():
        seen = {}
        while (short := ec2_image_id(id := str(uuid.uuid4()), "ami")) not in seen:
            seen[short] = id
        return short, seen[short], id

    short, *ids = collision()
    for name, id in zip(("older", "newer"), sorted(ids), strict=True):
        image = {"id": id, "name": name, "disk_format": "raw", "container_format": "bare"}
        account.openstack.post("image", "/images", image)
    shown = {image["Name"]: image["ImageId"] for image in account.ec2.describe_images(Owners=["self"])["Images"]}
    assert shown["older"] == short != shown["newer"]
    for name, id in shown.items():
        assert [image["Name"] for image in account.ec2.describe_images(ImageIds=[id])["Images"]] == [name]


@pytest.mark.covers("S051", "S229")
def test_the_apis_can_have_their_usual_ports(tmp_path):
    assert (api_ports.CUSTOMARY["ec2"], api_ports.CUSTOMARY["s3"]) == (8773, 3333)
    ec2_port, s3_port = free_port(), free_port()
    with running(tmp_path, NOVA0_API__OWN_PORTS=f"ec2:{ec2_port},s3:{s3_port}") as cloud:
        variables, account = cloud.machine.json("aws", "env"), cloud.account()
        assert variables["AWS_ENDPOINT_URL_EC2"] == f"http://127.0.0.1:{ec2_port}"
        account.url = f"http://127.0.0.1:{ec2_port}/services/Cloud"
        assert account.client("ec2").describe_regions()["Regions"][0]["RegionName"] == "us-east-1"
        account.url = variables["AWS_ENDPOINT_URL_S3"]
        assert (account.url, account.client("s3").list_buckets()["Buckets"]) == (f"http://127.0.0.1:{s3_port}", [])


@pytest.mark.once
def test_an_ephemeral_cloud_offers_a_session_and_resets_it(cloud):
    with EphemeralCloud() as ephemeral:
        session = ephemeral.boto3_session()
        ec2, s3 = (session.client(name, endpoint_url=ephemeral.url) for name in ("ec2", "s3"))
        assert session.client("sts").meta.endpoint_url == ephemeral.url
        ec2.create_vpc(CidrBlock="10.9.0.0/16")
        s3.create_bucket(Bucket="files")
        s3.put_object(Bucket="files", Key="a", Body=b"a")
        ephemeral.reset()
        assert (len(ec2.describe_vpcs()["Vpcs"]), s3.list_buckets()["Buckets"]) == (1, [])


@pytest.mark.postgresql
def test_snapshots_outlive_their_deleted_volume(account):
    ec2 = account.ec2
    volume = ec2.create_volume(AvailabilityZone="us-east-1a", Size=1)["VolumeId"]
    account.wait_for_volume(volume, "available")
    first, last = (ec2.create_snapshot(VolumeId=volume)["SnapshotId"] for _ in range(2))

    def snapshots():
        return [one["State"] for one in ec2.describe_snapshots()["Snapshots"]]

    def stored():
        return sorted(one["status"] for one in account.openstack.get("block-storage", "/volumes/detail")["volumes"])

    wait_until(lambda: snapshots() == ["completed"] * 2, "both snapshots are complete")
    ec2.delete_volume(VolumeId=volume)
    assert error_of(ec2.describe_volumes, VolumeIds=[volume]) == "InvalidVolume.NotFound"
    ec2.delete_snapshot(SnapshotId=first)
    wait_until(lambda: len(snapshots()) == 1, "one snapshot is left")
    account.wait_for_volume(ec2.create_volume(AvailabilityZone="us-east-1a", SnapshotId=last)["VolumeId"], "available")
    assert stored() == ["available", "retained"]
    ec2.delete_snapshot(SnapshotId=last)
    wait_until(lambda: stored() == ["available"], "the volume is deleted with its last snapshot")


def test_a_vpc_without_dns_support_offers_no_name_server(account):
    ec2 = account.ec2
    vpc = ec2.create_vpc(CidrBlock="10.9.0.0/16")["Vpc"]["VpcId"]

    def servers():
        subnets = account.openstack.get("network", "/subnets")["subnets"]
        return [one["dns_nameservers"] for one in subnets if one["cidr"].startswith("10.9.")]

    ec2.create_subnet(VpcId=vpc, CidrBlock="10.9.1.0/24")
    ec2.modify_vpc_attribute(VpcId=vpc, EnableDnsSupport={"Value": False})
    ec2.create_subnet(VpcId=vpc, CidrBlock="10.9.2.0/24")
    assert not ec2.describe_vpc_attribute(VpcId=vpc, Attribute="enableDnsSupport")["EnableDnsSupport"]["Value"]
    assert servers() == [[NO_DNS], [NO_DNS]]
    ec2.modify_vpc_attribute(VpcId=vpc, EnableDnsSupport={"Value": True})
    assert servers() == [[], []]
