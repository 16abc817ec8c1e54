"""Tests RunInstances with a controller that runs in the test's process."""

from dataclasses import replace
from uuid import uuid4

import pytest
from network_requests import make_network, make_subnet

from nova0.controller.caller import Caller
from nova0.controller.context import RequestContext
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.db.image_tables import ImageRow
from nova0.controller.db.network_tables import PortRow
from nova0.controller.ec2 import execution, kinds
from nova0.controller.ec2.tables import RecordRow
from nova0.controller.errors import ApiError
from nova0.controller.quota import limits
from nova0.objects.metadata import ec2_image_id

# A boot changes these members of an instance.
CHANGING = ("State", "BlockDeviceMappings")


class Ec2:
    def __init__(self, compute, project_id):
        self.compute, self.store = compute, compute.cloud.store
        roles = frozenset({"member", "reader"})
        self.context = RequestContext(request_id="", user_id="u", project_id=project_id, roles=roles)

    def __call__(self, action, **parameters):
        caller = Caller(
            context=replace(self.context, request_id=f"req-{uuid4()}"), services=self.compute.cloud.services
        )
        return execution.execute(caller, "us-east-1", execution.find(action), parameters)

    def run(self, **more):
        wanted = {"ImageId": ec2_image_id(self.compute.image_id, "ami"), "InstanceType": "m1.nano"}
        return self("RunInstances", **wanted | {"MinCount": 1, "MaxCount": 1} | more)["Instances"]

    def error_of_run(self, **more):
        with pytest.raises(ApiError) as raised:
            self.run(**more)
        return execution.translate(raised.value).kind

    def instance(self, id):
        return self("DescribeInstances", InstanceIds=[id])["Reservations"][0]["Instances"][0]

    def subnet(self):
        vpc_id = self("CreateVpc", CidrBlock="10.9.0.0/16")["Vpc"]["VpcId"]
        return self("CreateSubnet", VpcId=vpc_id, CidrBlock="10.9.1.0/24")["Subnet"]


@pytest.fixture
def ec2(compute):
    made = Ec2(compute, uuid4().hex)
    yield made
    compute.rest()


def test_the_response_matches_a_later_description(ec2):
    subnet = ec2.subnet()
    group = ec2("CreateSecurityGroup", GroupName="web", Description="web", VpcId=subnet["VpcId"])["GroupId"]
    existing = ec2("CreateNetworkInterface", SubnetId=subnet["SubnetId"])["NetworkInterface"]["NetworkInterfaceId"]
    first = {"DeviceIndex": 0, "SubnetId": subnet["SubnetId"], "Description": "front", "DeleteOnTermination": False}
    second = {"DeviceIndex": 3, "SubnetId": subnet["SubnetId"], "Groups": [group], "SecondaryPrivateIpAddressCount": 1}
    tags = [{"ResourceType": "instance", "Tags": [{"Key": "Name", "Value": "web"}, {"Key": "tier", "Value": "1"}]}]
    requests = [
        {},
        {"MinCount": 2, "MaxCount": 2},
        {"TagSpecifications": tags, "ClientToken": "once"},
        {"SubnetId": subnet["SubnetId"], "SecurityGroupIds": [group], "PrivateIpAddress": "10.9.1.77"},
        {"NetworkInterfaces": [second, first, {"DeviceIndex": 1, "NetworkInterfaceId": existing}]},
        {"SubnetId": subnet["SubnetId"], "Placement": {"AvailabilityZone": "us-east-1b"}},
    ]
    for request in requests:
        for returned in ec2.run(**request):
            described = ec2.instance(returned["InstanceId"])
            assert returned == described | {name: returned[name] for name in CHANGING}


def test_a_launch_follows_the_changes_since_the_previous_one(ec2, compute):
    subnet_id = ec2.subnet()["SubnetId"]
    ec2.run(SubnetId=subnet_id)
    ec2.run(SubnetId=subnet_id)
    ec2("ModifySubnetAttribute", SubnetId=subnet_id, MapPublicIpOnLaunch={"Value": True})
    [instance] = ec2.run(SubnetId=subnet_id)
    interface_id = instance["NetworkInterfaces"][0]["NetworkInterfaceId"]
    [record] = ec2.store.read(lambda: RecordRow.where("id = ?", interface_id))
    assert record.data["wants_public_ip"] == instance["VpcId"]

    ec2.store.write(lambda: limits.set_limits(ec2.context.project_id, {"instances": 3}))
    assert ec2.error_of_run(SubnetId=subnet_id) == "InstanceLimitExceeded"
    ec2.store.write(lambda: ImageRow.change({"id": compute.image_id}, visibility="private"))
    try:
        assert ec2.error_of_run(SubnetId=subnet_id) == "InvalidAMIID.NotFound"
    finally:
        ec2.store.write(lambda: ImageRow.change({"id": compute.image_id}, visibility="public"))


@pytest.mark.parametrize("has_other_subnet", [False, True])
def test_a_full_subnet_is_refused_with_the_code_of_aws(compute, has_other_subnet):
    demo = compute.cloud.demo
    ec2, network = Ec2(compute, demo.project_id), make_network(demo, f"small-{has_other_subnet}")
    pool = [{"start": "10.7.0.10", "end": "10.7.0.11"}]
    subnet_id = kinds.SUBNET.id_of(make_subnet(demo, network, "10.7.0.0/24", allocation_pools=pool)["id"])
    if has_other_subnet:
        other_id = kinds.SUBNET.id_of(make_subnet(demo, network, "10.7.1.0/24")["id"])
        assert ec2.run(SubnetId=other_id)[0]["PrivateIpAddress"].startswith("10.7.1.")
    ec2.run(SubnetId=subnet_id, PrivateIpAddress="10.7.0.200")  # An address outside the pool leaves both of it free.
    assert ec2.error_of_run(SubnetId=subnet_id, MinCount=3, MaxCount=3) == "InsufficientFreeAddressesInSubnet"
    instances = ec2.run(SubnetId=subnet_id, MinCount=2, MaxCount=2)
    assert [one["PrivateIpAddress"] for one in instances] == ["10.7.0.10", "10.7.0.11"]
    assert ec2.error_of_run(SubnetId=subnet_id) == "InsufficientFreeAddressesInSubnet"


def test_a_changed_attribute_is_a_change_for_the_openstack_apis_too(ec2, compute):
    [instance] = ec2.run()
    compute.rest()
    [interface] = ec2.instance(instance["InstanceId"])["NetworkInterfaces"]

    def versions():
        [server] = InstanceRow.where("project_id = ?", ec2.context.project_id)
        return server.updated_at, PortRow.known("device_id", server.uuid).revision

    updated_at, revision = ec2.store.read(versions)
    attachment = {"AttachmentId": interface["Attachment"]["AttachmentId"], "DeleteOnTermination": False}
    ec2("ModifyNetworkInterfaceAttribute", NetworkInterfaceId=interface["NetworkInterfaceId"], Attachment=attachment)
    assert ec2.store.read(versions)[1] == revision + 1
    ec2("ModifyInstanceAttribute", InstanceId=instance["InstanceId"], DisableApiTermination={"Value": True})
    assert ec2.store.read(versions)[0] > updated_at


def test_a_server_in_a_cell_can_be_protected_but_not_terminated_by_its_shutdown(ec2, compute):
    id, mine = ec2.run()[0]["InstanceId"], {"project_id": ec2.context.project_id}
    compute.rest()
    ec2.store.write(lambda: InstanceRow.change(mine, cell="east"))
    try:
        ec2("ModifyInstanceAttribute", InstanceId=id, DisableApiTermination={"Value": True})
        with pytest.raises(ApiError, match="is in cell east"):
            ec2("ModifyInstanceAttribute", InstanceId=id, InstanceInitiatedShutdownBehavior={"Value": "terminate"})
        spec = ec2.store.read(lambda: InstanceRow.known("project_id", ec2.context.project_id).spec)
        assert (spec.deletion_protected, spec.delete_on_shutdown) == (True, False)
    finally:
        ec2.store.write(lambda: InstanceRow.change(mine, cell=None))
