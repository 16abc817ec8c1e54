"""Readers and dry runs store nothing, and a suspended project serves nothing."""

import pytest
import requests
from botocore import xform_name

from nova0.controller.ec2.execution import ACTIONS
from tests.aws.clouds import error_of
from tests.waiting import wait_until


def network_resources(cloud, project_id):
    kinds = ("networks", "subnets", "security_groups")
    listed = {kind: cloud.admin.get("network", f"/{kind.replace('_', '-')}")[kind] for kind in kinds}
    return {kind: [one["id"] for one in found if one["project_id"] == project_id] for kind, found in listed.items()}


def describe_everything(ec2):
    """Call each reading action that needs no parameter."""
    model = ec2.meta.service_model
    names = [name for name, action in ACTIONS.items() if action.is_read and set(action.required) <= {"query"}]
    names.remove("DescribeLaunchTemplateVersions")  # It needs either a template or a version.
    assert len(names) > 15 and set(names) <= set(model.operation_names)
    return {name: getattr(ec2, xform_name(name))() for name in names}


@pytest.mark.postgresql
def test_readers_and_dry_runs_do_not_create_the_default_vpc(cloud, account):
    reader, before = cloud.account("reader", account.project_id), network_resources(cloud, account.project_id)
    seen = describe_everything(reader.ec2)
    [vpc] = seen["DescribeVpcs"]["Vpcs"]
    image = next(one["ImageId"] for one in seen["DescribeImages"]["Images"] if one["Name"] == "tiny")
    assert error_of(account.ec2.describe_vpcs, DryRun=True) == "DryRunOperation"
    launch = {"ImageId": image, "MinCount": 1, "MaxCount": 1, "DryRun": True}
    assert error_of(account.ec2.run_instances, **launch) == "DryRunOperation"
    assert network_resources(cloud, account.project_id) == before
    assert reader.ec2.describe_internet_gateways()["InternetGateways"] == []
    assert account.ec2.describe_vpcs()["Vpcs"] == [vpc]
    assert [one["VpcId"] for one in reader.ec2.describe_subnets()["Subnets"]] == [vpc["VpcId"]]


def test_a_reader_sees_a_server_of_a_project_that_has_never_used_ec2(cloud, account):
    openstack, reader = account.openstack, cloud.account("reader", account.project_id)
    network = openstack.post("network", "/networks", {"network": {"name": "lab"}})["network"]["id"]
    openstack.post("network", "/subnets", {"subnet": {"network_id": network, "cidr": "10.9.0.0/24", "ip_version": 4}})
    [image] = openstack.get("image", "/images", name="tiny")["images"]
    server = {"name": "web", "imageRef": image["id"], "flavorRef": "1", "networks": [{"uuid": network}]}
    openstack.post("compute", "/servers", {"server": server})
    wait_until(lambda: openstack.get("compute", "/servers", status="ACTIVE")["servers"], "the server is active")
    seen = describe_everything(reader.ec2)
    [vpc], [instance] = seen["DescribeVpcs"]["Vpcs"], seen["DescribeInstances"]["Reservations"][0]["Instances"]
    assert instance["VpcId"] == seen["DescribeSubnets"]["Subnets"][0]["VpcId"] == vpc["VpcId"]


@pytest.mark.parametrize(
    ("name", "closed", "opened"), [("enabled", False, True), ("nova0:expires_at", "2020-01-01T00:00:00Z", "")]
)
def test_the_public_data_of_a_disabled_or_expired_project_is_closed(cloud, account, name, closed, opened):
    bucket, stranger = account.bucket(ACL="public-read"), cloud.account()
    account.s3.put_object(Bucket=bucket, Key="k", Body=b"data", ACL="public-read")
    copy = {"Bucket": stranger.bucket(), "Key": "k", "CopySource": f"{bucket}/k"}

    def answers():
        return [requests.get(f"{cloud.url}/{bucket}{path}", timeout=30) for path in ("", "/k", "/missing")]

    def update(value):
        cloud.admin.ask("PATCH", "identity", f"/projects/{account.project_id}", json={"project": {name: value}})

    update(closed)
    assert [(one.status_code, "<Code>UserSuspended<" in one.text) for one in answers()] == [(403, True)] * 3
    assert error_of(stranger.s3.copy_object, **copy) == "UserSuspended"
    assert cloud.admin.ask("GET", "nova0", f"/buckets/{bucket}/content", params={"key": "k"}).content == b"data"
    update(opened)
    assert [one.status_code for one in answers()] == [200, 200, 404]
