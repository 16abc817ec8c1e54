"""Every resource shows the values that it was created with, except where AWS normalises them."""

import base64
import json
import random
from types import SimpleNamespace
from urllib.parse import urlencode

import jmespath
import pytest
from botocore import xform_name
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

from nova0.controller.api.aws.query import iam
from nova0.controller.api.aws.s3.settings import STORED
from nova0.controller.ec2.execution import ACTIONS
from tests.aws.clouds import TRUST, policy
from tests.aws.vpcs import Vpc, where
from tests.waiting import wait_until

RANDOM = random.Random(1)
ZONE = "us-east-1c"
UNORDERED = ("Tags", "TagSet", "BlockDeviceMappings", "IpRanges")


def text(*pieces):
    """Return letters of both cases and the pieces, in a random order."""
    return "Z" + "".join(RANDOM.sample([*"aBcDeF", *pieces], 6 + len(pieces))) + "z"


def prose():
    return text("é", "e\u0301", "İ", "云", "🌮", "  ", "<&amp;>", '"', "%41", "+", "\\")


def tags():
    keys = ("Name", text("É", " "), "a")
    return [{"Key": key, "Value": "" if key == "a" else f" {text('é', '云', '  ', '+=/')} "} for key in keys]


class Sent(SimpleNamespace):
    """A `value` that AWS shows as `shown`, or in the member `at`. With `at=None`, AWS does not show it there."""


def hidden(value):
    return Sent(value=value, at=None)


def request(value, ids):
    """Return the parameters of a request. A string such as "$vpc" stands for the ID of a prepared resource."""
    if isinstance(value, Sent):
        return request(value.value, ids)
    if isinstance(value, dict):
        return {name: request(one, ids) for name, one in value.items()}
    if isinstance(value, list):
        return [request(one, ids) for one in value]
    return ids.get(value, value)


def differences(sent, shown, ids, path=""):
    """Return the sent values that are shown differently. A response can have further members."""
    if isinstance(sent, Sent):
        return differences(getattr(sent, "shown", sent.value), shown, ids, path)
    if isinstance(sent, dict) and isinstance(shown, dict):
        members = ((getattr(one, "at", name), one) for name, one in sent.items())
        return [each for at, one in members if at for each in differences(one, shown.get(at), ids, at)]
    if isinstance(sent, list) and isinstance(shown, list) and len(sent) == len(shown):
        if path in UNORDERED:
            return [each for one in sent for each in min((differences(one, other, ids) for other in shown), key=len)]
        return [each for pair in zip(sent, shown, strict=True) for each in differences(*pair, ids, path)]
    return [] if request(sent, ids) == shown else [f"{path}: sent {sent!r}, shown {shown!r}"]


def document(written):
    return Sent(value=written, shown=json.loads(written))


PUBLIC_KEY = Ed25519PrivateKey.generate().public_key().public_bytes(Encoding.OpenSSH, PublicFormat.OpenSSH)
POLICY = policy({"Sid": text(), "Action": ["S3:putObject", "s3:Get*"], "Resource": [f"arn:aws:s3:::sent/{prose()}"]})
SPEEDS = {"VolumeType": "gp3", "Iops": 3100, "Throughput": 130}
LAUNCH = {
    "ImageId": "$image",
    "InstanceType": "t3.nano",
    "EbsOptimized": True,
    "Placement": {"AvailabilityZone": ZONE, "Tenancy": "default"},
    "CpuOptions": {"CoreCount": 1, "ThreadsPerCore": 2},
    "MetadataOptions": {"HttpTokens": "required", "HttpPutResponseHopLimit": 3},
    "MaintenanceOptions": {"AutoRecovery": "disabled"},
    "PrivateDnsNameOptions": {"HostnameType": "resource-name"},
    "CapacityReservationSpecification": {"CapacityReservationPreference": "none"},
    "NetworkInterfaces": [
        {"DeviceIndex": hidden(0), "SubnetId": "$subnet", "Description": prose(), "PrivateIpAddress": "10.0.1.77"}
    ],
    "BlockDeviceMappings": [
        {"DeviceName": name, "Ebs": {"VolumeSize": hidden(8), "DeleteOnTermination": False}}
        for name in ("/dev/sda1", "xvdh", "/dev/sdf")
    ],
}
ADDRESSES = [{"PrivateIpAddress": f"10.0.1.{last}", "Primary": last == 90} for last in (90, 200, 30)]
SERVERS = ["192.0.2.9", "192.0.2.10", "192.0.2.1"]
OPTIONS = {"domain-name": [text(".Lab")], "domain-name-servers": SERVERS, "ntp-servers": SERVERS[::-1]}
# Each action has the type of its resource, the state in its response, and its parameters.
EC2 = {
    "AllocateAddress": ("elastic-ip", None, {"Domain": "vpc", "NetworkBorderGroup": "us-east-1"}),
    "CopyImage": (
        "image",
        None,
        {
            "Name": text(" (/)"),
            "Description": prose(),
            "SourceImageId": "$image",
            "SourceRegion": Sent(value="eu-west-1", at="SourceImageRegion"),
        },
    ),
    "CreateDhcpOptions": (
        "dhcp-options",
        None,
        {
            "DhcpConfigurations": [
                {"Key": key, "Values": [Sent(value=one, shown={"Value": one}) for one in values]}
                for key, values in OPTIONS.items()
            ]
        },
    ),
    "CreateEgressOnlyInternetGateway": (
        "egress-only-internet-gateway",
        None,
        {"VpcId": Sent(value="$vpc", at="Attachments", shown=[{"VpcId": "$vpc"}])},
    ),
    "CreateImage": (
        "image",
        None,
        {"Name": text(" [@]"), "Description": prose(), "InstanceId": Sent(value="$instance", at="SourceInstanceId")},
    ),
    "CreateInternetGateway": ("internet-gateway", None, {}),
    "CreateKeyPair": ("key-pair", None, {"KeyName": text(" ", "@", "+", "(.)"), "KeyType": "ed25519"}),
    "CreateLaunchTemplate": (
        "launch-template",
        None,
        {"LaunchTemplateName": text("(/)"), "LaunchTemplateData": hidden(LAUNCH)},
    ),
    "CreateNatGateway": ("natgateway", "pending", {"SubnetId": "$subnet", "ConnectivityType": "private"}),
    "CreateNetworkInterface": (
        "network-interface",
        "pending",
        {"SubnetId": "$subnet", "Description": f" {prose()} ", "PrivateIpAddresses": ADDRESSES},
    ),
    "CreateRouteTable": ("route-table", None, {"VpcId": "$vpc"}),
    "CreateSecurityGroup": (
        "security-group",
        None,
        {"GroupName": text("  ", "&"), "Description": text("$*") + " ", "VpcId": "$vpc"},
    ),
    "CreateSnapshot": ("snapshot", "pending", {"VolumeId": "$volume", "Description": f" {prose()} "}),
    "CreateSnapshots": (
        "snapshot",
        "pending",
        {"InstanceSpecification": hidden({"InstanceId": "$other_instance"}), "Description": prose()},
    ),
    "CreateSubnet": (
        "subnet",
        "available",
        {"VpcId": "$vpc", "CidrBlock": Sent(value="10.0.9.9/24", shown="10.0.9.0/24"), "AvailabilityZone": ZONE},
    ),
    "CreateVolume": ("volume", "creating", {"AvailabilityZoneId": "use1-az2", "Size": 1, **SPEEDS}),
    "CreateVpc": ("vpc", "pending", {"CidrBlock": Sent(value="100.68.0.18/18", shown="100.68.0.0/18")}),
    "ImportKeyPair": ("key-pair", None, {"KeyName": text(":", "'"), "PublicKeyMaterial": hidden(PUBLIC_KEY)}),
    "RegisterImage": (
        "image",
        None,
        {
            "Name": text(),
            "Description": f" {prose()} ",
            "Architecture": "arm64",
            "BootMode": "uefi",
            "EnaSupport": False,
            "SriovNetSupport": "simple",
            "RootDeviceName": "/dev/xvda",
            "BlockDeviceMappings": [
                {"DeviceName": name, "Ebs": {"SnapshotId": "$snapshot", "VolumeSize": 2, **SPEEDS}}
                for name in ("xvdh", "/dev/xvda", "/dev/sdf")
            ],
        },
    ),
    "RunInstances": (
        "instance",
        "pending",
        LAUNCH | {"MinCount": hidden(1), "MaxCount": hidden(1), "ClientToken": text()},
    ),
}
IPV6 = Sent(value="2001:0DB8:0:0::1/64", shown="2001:db8::/64")
RANGES = [
    {"CidrIp": cidr, "Description": text(" ", "&")}
    for cidr in ("0.0.0.0/0", Sent(value="192.0.2.9/24", shown="192.0.2.0/24"))
]
TCP = {"IpProtocol": Sent(value="6", shown="tcp"), "FromPort": 0, "ToPort": 65535, "IpRanges": RANGES}
ICMP = {"IpProtocol": "icmpv6", "FromPort": 128, "ToPort": -1, "Ipv6Ranges": [{"CidrIpv6": IPV6}]}
TEMPLATE = request(LAUNCH, {}) | {
    "UserData": base64.b64encode(prose().encode()).decode(),
    "CreditSpecification": {"CpuCredits": "standard"},
}
ENTITY = {"Path": f"/{text('&')}/", "Tags": tags()}
LONG_TEXT = text("é", "\n", "\r\n", "\t") * 70
# Each action has its parameters, the call that shows the result, and the result's place in that call's response.
OTHERS = {
    "AuthorizeSecurityGroupIngress": (
        {"GroupId": "$group", "IpPermissions": [TCP]},
        "describe_security_groups",
        {"GroupIds": ["$group"]},
        "SecurityGroups[0]",
    ),
    "AuthorizeSecurityGroupEgress": (
        {"GroupId": hidden("$group"), "IpPermissions": [ICMP]},
        "describe_security_groups",
        {"GroupIds": ["$group"]},
        "{IpPermissions: SecurityGroups[0].IpPermissionsEgress[?FromPort]}",
    ),
    "CreateDefaultSubnet": (
        {"AvailabilityZone": ZONE},
        "describe_subnets",
        {"Filters": where("availability-zone", ZONE)},
        "Subnets[?DefaultForAz] | [0]",
    ),
    "CreateLaunchTemplateVersion": (
        {"LaunchTemplateName": "Old", "VersionDescription": prose(), "LaunchTemplateData": TEMPLATE},
        "describe_launch_template_versions",
        {"LaunchTemplateName": "Old"},
        "LaunchTemplateVersions[0]",
    ),
    "CreateNetworkAclEntry": (
        {
            "NetworkAclId": hidden("$acl"),
            "RuleNumber": 7,
            "Egress": True,
            "Protocol": "-1",
            "RuleAction": "allow",
            "Ipv6CidrBlock": Sent(value="::0/0", shown="::/0"),
        },
        "describe_network_acls",
        {},
        "NetworkAcls[].Entries[] | [?RuleNumber == `7`] | [0]",
    ),
    "CreateRoute": (
        {"RouteTableId": hidden("$table"), "DestinationIpv6CidrBlock": IPV6, "GatewayId": "$gateway"},
        "describe_route_tables",
        {"RouteTableIds": ["$table"]},
        "RouteTables[0].Routes[-1]",
    ),
    "CreateTags": (
        {
            "Resources": hidden(["$volume"]),
            "Tags": [{"Key": key, "Value": prose()} for key in ("Name", "name", prose())],
        },
        "describe_tags",
        {"Filters": where("resource-id", "$volume")},
        "@",
    ),
    "CreateInstanceProfile": (
        {"InstanceProfileName": "New", **ENTITY},
        "get_instance_profile",
        {"InstanceProfileName": "NEW"},
        "InstanceProfile",
    ),
    "CreatePolicy": (
        {"PolicyName": "New", "PolicyDocument": hidden(POLICY), "Description": LONG_TEXT, **ENTITY},
        "list_policies",
        {"PathPrefix": ENTITY["Path"]},
        "Policies[0]",
    ),
    "CreatePolicyVersion": (
        {"PolicyArn": hidden("$policy"), "PolicyDocument": document(POLICY)},
        "get_policy_version",
        {"PolicyArn": "$policy", "VersionId": "v2"},
        "{PolicyDocument: PolicyVersion.Document}",
    ),
    "CreateRole": (
        {
            "RoleName": "New",
            "AssumeRolePolicyDocument": document(TRUST),
            "Description": LONG_TEXT,
            "MaxSessionDuration": 4000,
            **ENTITY,
        },
        "get_role",
        {"RoleName": "NEW"},
        "Role",
    ),
    "PutRolePolicy": (
        {"RoleName": "$role", "PolicyName": "New", "PolicyDocument": document(POLICY)},
        "get_role_policy",
        {"RoleName": "$role", "PolicyName": "New"},
        "@",
    ),
}
CORS = {"ID": prose(), "AllowedMethods": ["PUT", "GET"], "AllowedOrigins": ["https://Z.example", "https://*.a.example"]}
CORS |= {"AllowedHeaders": [text(), "Authorization"], "ExposeHeaders": ["x-B", "ETag"], "MaxAgeSeconds": 0}
RULES = [
    {"ID": f" {prose()} ", "Status": "Disabled", "Transitions": [{"Days": 0, "StorageClass": "GLACIER_IR"}], **one}
    for one in (
        {"Filter": {"And": {"Prefix": f" {prose()}", "Tags": tags()}}},
        {"Filter": {}},
        {"Filter": {"Prefix": ""}},
    )
]
ENCRYPTION = {"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "AES256"}, "BucketKeyEnabled": True}
# Each setting has the name of its calls, its parameter and its value.
S3 = {
    "accelerate": ("bucket_accelerate_configuration", "AccelerateConfiguration", {"Status": "Suspended"}),
    "cors": ("bucket_cors", "CORSConfiguration", {"CORSRules": [CORS, CORS | {"ID": "A"}]}),
    "encryption": ("bucket_encryption", "ServerSideEncryptionConfiguration", {"Rules": [ENCRYPTION]}),
    "lifecycle": ("bucket_lifecycle_configuration", "LifecycleConfiguration", {"Rules": RULES}),
    "ownershipControls": (
        "bucket_ownership_controls",
        "OwnershipControls",
        {"Rules": [{"ObjectOwnership": "ObjectWriter"}]},
    ),
    "policy": ("bucket_policy", "Policy", POLICY.replace('"Sid"', '"Principal": {"AWS": "*"}, "Sid"')),
    "publicAccessBlock": ("public_access_block", "PublicAccessBlockConfiguration", {"BlockPublicAcls": True}),
    "tagging": ("bucket_tagging", "Tagging", {"TagSet": tags()}),
    "versioning": ("bucket_versioning", "VersioningConfiguration", {"Status": "Suspended", "MFADelete": "Disabled"}),
}


@pytest.fixture(scope="module")
def account(cloud):
    made = cloud.account()
    made.s3.create_bucket(Bucket="sent", CreateBucketConfiguration={"LocationConstraint": "eu-west-1"})
    return made


@pytest.fixture(scope="module")
def ids(account):
    ec2, vpc = account.ec2, Vpc(account.ec2, ipv6=True)
    found = {"$vpc": vpc.id, "$subnet": vpc.public, "$table": vpc.private_table, "$gateway": vpc.gateway}
    for name in ("$instance", "$other_instance"):
        account.wait(found.setdefault(name, account.run()["InstanceId"]), "running")
    account.wait_for_volume(volume := ec2.create_volume(AvailabilityZone=ZONE, Size=1)["VolumeId"], "available")
    ec2.create_launch_template(LaunchTemplateName="Old", LaunchTemplateData={"KeyName": "k"})
    return found | {
        "$acl": ec2.describe_network_acls(Filters=where("vpc-id", vpc.id))["NetworkAcls"][0]["NetworkAclId"],
        "$group": ec2.create_security_group(GroupName="old", Description="old", VpcId=vpc.id)["GroupId"],
        "$image": account.image_id(),
        "$policy": account.iam.create_policy(PolicyName="old", PolicyDocument=POLICY)["Policy"]["Arn"],
        "$role": account.profile({"Action": "s3:*", "Resource": "*"}),
        "$snapshot": ec2.create_snapshot(VolumeId=volume)["SnapshotId"],
        "$volume": volume,
    }


def test_the_tables_cover_every_resource():
    verbs = ("Allocate", "Authorize", "Copy", "Create", "Import", "Put", "Register", "Run")
    assert {name for name in (*ACTIONS, *iam.ACTIONS) if name.startswith(verbs)} == {*EC2, *OTHERS}
    assert STORED.keys() <= S3.keys()


@pytest.mark.parametrize("action", EC2)
def test_an_ec2_resource(account, ids, action):
    kind, state, sent = EC2[action]
    tagged = {"ResourceType": kind, "Tags": [*tags(), {"Key": action, "Value": prose()}]}
    created = getattr(account.ec2, xform_name(action))(**request(sent, ids), TagSpecifications=[tagged])
    plural = {"elastic-ip": "addresses", "natgateway": "nat_gateways"}.get(kind, kind.removesuffix("s") + "s")
    listed = getattr(account.ec2, f"describe_{plural.replace('-', '_')}")(Filters=where("tag-key", action))
    [shown] = jmespath.search("Reservations[0].Instances || values(@)[0]", listed)
    shown.setdefault("Tags", shown.get("TagSet"))
    assert differences(sent | {"Tags": tagged["Tags"]}, shown, ids) == []
    assert jmespath.search("State || (*[] | [*].not_null(State.Name, State, Status) | [0])", created) == state


@pytest.mark.parametrize("action", OTHERS)
def test_a_part_or_an_iam_entity(account, ids, action):
    sent, call, parameters, place = OTHERS[action]
    client = account.ec2 if action in ACTIONS else account.iam
    getattr(client, xform_name(action))(**request(sent, ids))
    assert differences(sent, jmespath.search(place, getattr(client, call)(**request(parameters, ids))), ids) == []


@pytest.mark.parametrize("setting", S3)
def test_a_setting_of_a_bucket(account, setting):
    call, member, sent = S3[setting]
    getattr(account.s3, f"put_{call}")(Bucket="sent", **{member: sent})
    shown = getattr(account.s3, f"get_{call}")(Bucket="sent")
    assert differences(sent, shown.get(member, shown), {}) == []


def test_the_location_of_a_bucket(account):
    assert account.s3.get_bucket_location(Bucket="sent")["LocationConstraint"] == "eu-west-1"


@pytest.mark.parametrize("call", ["put_object", "create_multipart_upload"])
def test_an_object(account, call):
    s3, key, tagged = account.s3, {"Bucket": account.bucket(), "Key": f" {prose()}//. "}, tags()
    sent = {name: text(", ", ";") for name in ("CacheControl", "ContentDisposition", "ContentEncoding", "ContentType")}
    sent |= {"StorageClass": "ONEZONE_IA", "Metadata": {"A_b-C": Sent(value=text("  ", "%41"), at="a_b-c")}}
    created = getattr(s3, call)(**key, **request(sent, {}), Tagging=urlencode([(*one.values(),) for one in tagged]))
    if id := created.get("UploadId"):
        part = {"PartNumber": 1, "ETag": s3.upload_part(**key, UploadId=id, PartNumber=1, Body=b"x")["ETag"]}
        s3.complete_multipart_upload(**key, UploadId=id, MultipartUpload={"Parts": [part]})
    [listed] = s3.list_objects_v2(Bucket=key["Bucket"])["Contents"]
    shown = listed | s3.head_object(**key) | s3.get_object_tagging(**key)
    assert differences(sent | {"Key": key["Key"], "TagSet": tagged}, shown, {}) == []


def test_a_change_answers_with_its_intermediate_state(account, ids):
    ec2, id, volume = account.ec2, account.run()["InstanceId"], ids["$volume"]
    account.wait(id, "running")
    assert ec2.attach_volume(InstanceId=id, VolumeId=volume, Device="/dev/sdf")["State"] == "attaching"
    wait_until(
        lambda: ec2.describe_volumes(VolumeIds=[volume], Filters=where("attachment.status", "attached"))["Volumes"]
    )
    assert ec2.detach_volume(VolumeId=volume)["State"] == "detaching"
    account.wait_for_volume(volume, "available")
    for kind, parameters in {
        "iam_instance_profile": {"InstanceId": id, "IamInstanceProfile": {"Name": ids["$role"]}},
        "vpc_cidr_block": {"VpcId": ids["$vpc"], "CidrBlock": "10.1.0.0/16"},
    }.items():
        added = getattr(ec2, f"associate_{kind}")(**parameters)
        removed = getattr(ec2, f"disassociate_{kind}")(AssociationId=jmespath.search("*.AssociationId", added)[0])
        states = jmespath.search("[].*[].not_null(State, CidrBlockState.State)", [added, removed])
        assert states == ["associating", "disassociating"]
    for call, during, after in (("monitor", "pending", "enabled"), ("unmonitor", "disabling", "disabled")):
        [changed] = getattr(ec2, f"{call}_instances")(InstanceIds=[id])["InstanceMonitorings"]
        assert [one["Monitoring"]["State"] for one in (changed, account.instance(id))] == [during, after]
    for call, during, after in map(
        str.split, ("stop stopping stopped", "start pending running", "terminate shutting-down terminated")
    ):
        changed = getattr(ec2, f"{call}_instances")(InstanceIds=[id])
        assert jmespath.search("*[].CurrentState.Name", changed) == [during]
        account.wait(id, after)
