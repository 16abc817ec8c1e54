"""The images, policies, subnets and instance types that public configurations expect in every AWS account."""

from fnmatch import fnmatchcase

import pytest

from nova0.cli.cloud.seed import upload
from nova0.controller.auth.aws_policy import document
from nova0.controller.iam import managed_policies
from tests.aws.clouds import error_of
from tests.aws.vpcs import Vpc, where

CANONICAL, DEBIAN = "099720109477", "136693071363"
SEARCHES = {
    "/aws/service/canonical/ubuntu/server/24.04/stable/current/amd64/hvm/ebs-gp3/ami-id": [
        ([CANONICAL], "ubuntu/images/hvm-ssd*/ubuntu-*-amd64-server-*", []),
        (["amazon"], "ubuntu/images/hvm-ssd/ubuntu-focal-20.04-amd64-server-20230517", []),
        ([], "*22.04*", where("owner-id", CANONICAL)),
    ],
    "/aws/service/debian/release/12/latest/amd64": [([DEBIAN], "debian-12-amd64-20240507-1740", [])],
    "/aws/service/debian/release/12/latest/arm64": [([DEBIAN], "debian-12-*", where("architecture", "arm64"))],
    "/aws/service/ami-amazon-linux-latest/al2023-ami-kernel-default-x86_64": [
        (["amazon"], "amzn2-ami-hvm-*", where("block-device-mapping.volume-type", "gp2")),
        (["137112412989"], "al2023-ami-2023.6.*-x86_64", where("virtualization-type", "hvm")),
        ([], "amzn2-ami-kernel-5.10-hvm-2.0.????????.?-x86_64-gp2", where("owner-alias", "amazon")),
    ],
}


def test_a_search_for_a_vendors_image_finds_the_image_of_its_parameter(account):
    for name in ("ubuntu x86_64", "debian x86_64", "debian aarch64", "amazonlinux x86_64"):
        properties = dict(zip(("os_distro", "architecture"), name.split(), strict=True))
        upload(account.openstack, name, "raw", "bare", bytes(512), properties | {"visibility": "private"})
    result = account.client("ssm").get_parameters(Names=[*SEARCHES, "/other"])
    ids = {one["Name"]: one["Value"] for one in result["Parameters"]}
    assert result["InvalidParameters"] == ["/other"] and len(set(ids.values())) == len(SEARCHES)
    for parameter, searches in SEARCHES.items():
        for owners, pattern, more in searches:
            [image] = account.ec2.describe_images(Owners=owners, Filters=where("name", pattern) + more)["Images"]
            assert image["ImageId"] == ids[parameter] and fnmatchcase(image["Name"], pattern)

    def names(pattern, *owners):
        found = account.ec2.describe_images(Owners=owners, Filters=where("name", pattern))["Images"]
        return [one["Name"] for one in found]

    assert names("ubuntu*") == names("ubuntu*", "self", CANONICAL) == ["ubuntu x86_64"]
    assert names("ubuntu/*", "self") == names("ubuntu/*", DEBIAN) == names("*-server-*", "amazon") == []
    assert names("ubuntu-eks/*", CANONICAL) == names("amzn2-ami-ecs-*") == names("Windows*", "amazon") == []


def test_a_role_gets_common_instance_policies(cloud, account):
    iam, role = account.iam, account.profile({"Action": "logs:*", "Resource": "*"})
    for name in ("AmazonSSMManagedInstanceCore", "service-role/AmazonEC2RoleforSSM"):
        iam.attach_role_policy(RoleName=role, PolicyArn=(arn := f"arn:aws:iam::aws:policy/{name}"))
        assert [one["RoleName"] for one in iam.list_entities_for_policy(PolicyArn=arn)["PolicyRoles"]] == [role]
        assert error_of(iam.attach_role_policy, RoleName=role, PolicyArn=arn[:-1]) == "NoSuchEntity"
    assert iam.list_entities_for_policy(PolicyArn=arn, EntityFilter="User")["PolicyRoles"] == []
    assert cloud.account().iam.list_entities_for_policy(PolicyArn=arn)["PolicyRoles"] == []
    assert [one["Arn"] for one in iam.list_policies(PathPrefix="/service-role/", OnlyAttached=True)["Policies"]] == [
        arn
    ]


@pytest.mark.quick
def test_only_the_expected_built_in_policies_can_write_objects():
    assert {
        row.name
        for row in managed_policies.BUILT_IN.values()
        for statement in document.parse(managed_policies.document_of(row)).statements
        if statement.applies("s3:PutObject", "arn:aws:s3:::b/k", {})
    } == {"AdministratorAccess", "PowerUserAccess", "AmazonS3FullAccess", "AmazonEC2RoleforSSM"}


def test_a_zone_gets_its_default_subnet_on_request(account):
    ec2, first = account.ec2, account.run()["SubnetId"]
    in_zone = where("availability-zone", "us-east-1b") + where("default-for-az", "true")
    assert ec2.describe_subnets(Filters=in_zone)["Subnets"] == []
    subnet = ec2.create_default_subnet(AvailabilityZone="us-east-1b")["Subnet"]
    assert ec2.describe_subnets(Filters=in_zone)["Subnets"] == [subnet] and subnet["MapPublicIpOnLaunch"]
    [router] = account.openstack.get("network", "/routers")["routers"]
    ports = account.openstack.get("network", "/ports", device_id=router["id"])["ports"]
    assert subnet["CidrBlock"].replace("0/20", "1") in [one["fixed_ips"][0]["ip_address"] for one in ports]
    for zone in ({"AvailabilityZoneId": "use1-az2"}, {"AvailabilityZone": "nova"}):
        assert error_of(ec2.create_default_subnet, **zone) == "DefaultSubnetAlreadyExistsInAvailabilityZone"
    assert error_of(ec2.create_default_subnet, AvailabilityZone="mars") == "InvalidParameterValue"
    assert account.run(Placement={"AvailabilityZone": "us-east-1b"})["SubnetId"] == subnet["SubnetId"]
    assert account.run()["SubnetId"] == account.run(Placement={"AvailabilityZone": "us-east-1c"})["SubnetId"] == first


def test_the_types_of_the_free_tier_exist(account):
    found = account.ec2.describe_instance_types(Filters=where("free-tier-eligible", "true"))["InstanceTypes"]
    names = {one["InstanceType"] for one in found}
    assert names >= {"t2.micro", "t3.micro", "t3.small", "c7i-flex.large", "m7i-flex.large"} and "m4.large" not in names
    for name in ("m7i-flex.large", "m4.large"):
        assert account.run(InstanceType=name)["InstanceType"] == name


def test_a_tag_specification_needs_a_tag(account):
    assert error_of(account.run, TagSpecifications=[{"ResourceType": "volume", "Tags": []}]) == "InvalidParameterValue"


def test_an_unchanged_route_table_association_keeps_its_id(account):
    table = Vpc(account.ec2).public_table
    [association] = account.ec2.describe_route_tables(RouteTableIds=[table])["RouteTables"][0]["Associations"]
    id = association["RouteTableAssociationId"]
    assert account.ec2.replace_route_table_association(AssociationId=id, RouteTableId=table)["NewAssociationId"] == id
