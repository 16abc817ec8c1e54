"""The IAM API, launch templates, filters, image parameters, and the errors of the services that nova0 lacks."""

import base64
import json

import boto3
import pytest
from botocore import xform_name
from botocore.exceptions import ClientError

from nova0.controller.ec2.execution import ACTIONS
from nova0.controller.ec2.filters import DOCUMENTED
from tests.aws.clouds import TRUST, error_of, policy
from tests.waiting import wait_until

READ = {"Action": "s3:GetObject", "Resource": "arn:aws:s3:::100%25 é/*"}
AMAZON_LINUX = "/aws/service/ami-amazon-linux-latest/al2023-ami-kernel-default-x86_64"


def test_a_role_is_deleted_only_after_its_policies_and_profiles(account):
    iam, name = account.iam, account.profile(READ)
    role, profile = {"RoleName": name}, {"InstanceProfileName": name}
    assert iam.get_role_policy(**role, PolicyName="main")["PolicyDocument"] == json.loads(policy(READ))
    assert iam.list_role_policies(**role)["PolicyNames"] == ["main"]
    assert error_of(iam.create_role, RoleName=name.upper(), AssumeRolePolicyDocument=TRUST) == "EntityAlreadyExists"
    iam.update_role_description(**role, Description="web")
    [shown] = iam.list_instance_profiles_for_role(**role)["InstanceProfiles"][0]["Roles"]
    assert (shown["Description"], shown["AssumeRolePolicyDocument"]) == ("web", json.loads(TRUST))
    assert error_of(iam.delete_role, **role) == error_of(iam.delete_instance_profile, **profile) == "DeleteConflict"
    iam.delete_role_policy(**role, PolicyName="main")
    assert error_of(iam.delete_role, **role) == "DeleteConflict"
    iam.remove_role_from_instance_profile(**role, **profile)
    iam.delete_role(**role)
    iam.delete_instance_profile(**profile)
    assert error_of(iam.get_role, **role) == error_of(iam.get_instance_profile, **profile) == "NoSuchEntity"


def test_a_managed_policy_has_up_to_five_versions(account):
    iam, role = account.iam, {"RoleName": account.profile(READ)}
    arn = {"PolicyArn": iam.create_policy(PolicyName="p", Path="/a/", PolicyDocument=policy(READ))["Policy"]["Arn"]}
    iam.attach_role_policy(**role, **arn)
    assert iam.list_attached_role_policies(**role)["AttachedPolicies"] == [arn | {"PolicyName": "p"}]
    for number in range(2, 6):
        iam.create_policy_version(**arn, PolicyDocument=policy(*[READ] * number), SetAsDefault=number == 3)
    assert error_of(iam.create_policy_version, **arn, PolicyDocument=policy(READ)) == "LimitExceeded"
    assert [one["DefaultVersionId"] for one in iam.list_policies(OnlyAttached=True)["Policies"]] == ["v3"]
    assert len(iam.get_policy_version(**arn, VersionId="v3")["PolicyVersion"]["Document"]["Statement"]) == 3
    assert error_of(iam.delete_policy_version, **arn, VersionId="v3") == "DeleteConflict"
    iam.set_default_policy_version(**arn, VersionId="v1")
    pages = iam.get_paginator("list_policy_versions").paginate(**arn, PaginationConfig={"PageSize": 2})
    for version in list(pages.search("Versions[?!IsDefaultVersion].VersionId")):
        iam.delete_policy_version(**arn, VersionId=version)
    assert error_of(iam.delete_policy, **arn) == "DeleteConflict"
    iam.detach_role_policy(**role, **arn)
    iam.delete_policy(**arn)
    assert iam.list_policies(Scope="Local")["Policies"] == []


def test_every_iam_entity_has_tags(account):
    iam, name = account.iam, account.profile(READ)
    arn = iam.create_policy(PolicyName="p", PolicyDocument=policy(READ))["Policy"]["Arn"]
    tags = [{"Key": f"{number:02}", "Value": "<é>"} for number in range(51)]
    for kind, which in {
        "role": {"RoleName": name},
        "policy": {"PolicyArn": arn},
        "instance_profile": {"InstanceProfileName": name},
    }.items():
        assert error_of(getattr(iam, f"tag_{kind}"), **which, Tags=tags) == "LimitExceeded"
        getattr(iam, f"tag_{kind}")(**which, Tags=tags[:2])
        getattr(iam, f"untag_{kind}")(**which, TagKeys=["00"])
        assert getattr(iam, f"list_{kind}_tags")(**which)["Tags"] == tags[1:2]


def test_iam_obeys_projects_and_roles_and_refuses_what_it_does_not_enforce(cloud, account):
    iam, name = account.iam, account.profile(READ)
    reader, wanted = (
        cloud.account("reader", account.project_id).iam,
        {"RoleName": "r", "AssumeRolePolicyDocument": TRUST},
    )
    assert error_of(reader.create_role, **wanted) == "AccessDenied"
    assert error_of(cloud.account("admin").iam.get_role, RoleName=name) == "NoSuchEntity"
    assert (
        error_of(iam.create_role, **wanted, PermissionsBoundary="arn:aws:iam::aws:policy/ReadOnlyAccess")
        == "InvalidInput"
    )
    assert (
        error_of(iam.create_role, RoleName="r", AssumeRolePolicyDocument=TRUST.replace("ec2", "lambda"))
        == "MalformedPolicyDocument"
    )
    assert error_of(iam.create_role, **wanted | {"RoleName": "a/b"}) == "ValidationError"
    assert error_of(iam.attach_role_policy, RoleName=name, PolicyArn="arn:aws:iam::aws:policy/Other") == "NoSuchEntity"
    assert error_of(iam.create_user, UserName="u") == "InvalidAction"
    assert [one["RoleName"] for one in reader.list_roles()["Roles"]] == [name]


def test_iam_limits_the_size_of_a_role_and_the_number_of_entities(account):
    iam, role, large = account.iam, {"RoleName": account.profile(READ)}, policy(READ | {"Sid": "x" * 11_000})
    iam.put_role_policy(**role, PolicyName="a", PolicyDocument=large)
    assert error_of(iam.put_role_policy, **role, PolicyName="b", PolicyDocument=large) == "LimitExceeded"
    arns = [iam.create_policy(PolicyName=str(one), PolicyDocument=policy(READ))["Policy"]["Arn"] for one in range(250)]
    assert error_of(iam.create_policy, PolicyName="p", PolicyDocument=policy(READ)) == "LimitExceeded"
    for arn in arns[:10]:
        iam.attach_role_policy(**role, PolicyArn=arn)
    assert error_of(iam.attach_role_policy, **role, PolicyArn=arns[10]) == "LimitExceeded"


def test_a_launch_merges_the_request_into_its_template(account):
    ec2, tagged = (
        account.ec2,
        lambda **tags: [
            {"ResourceType": "instance", "Tags": [{"Key": key, "Value": one} for key, one in tags.items()]}
        ],
    )
    group = ec2.create_security_group(GroupName="web", Description="web")["GroupId"]
    data = {
        "ImageId": f"resolve:ssm:{AMAZON_LINUX}",
        "InstanceType": "t3.micro",
        "UserData": base64.b64encode(b"x" * 5000).decode(),
        "MetadataOptions": {"HttpTokens": "required"},
        "IamInstanceProfile": {"Name": account.profile(READ)},
        "NetworkInterfaces": [{"DeviceIndex": 0, "Groups": [group]}],
        "BlockDeviceMappings": [
            {"DeviceName": name, "Ebs": {"VolumeSize": 1, "VolumeType": "gp3"}} for name in ("/dev/sdf", "/dev/sdg")
        ],
        "TagSpecifications": tagged(a="1", b="1"),
    }
    id = ec2.create_launch_template(LaunchTemplateName="web", LaunchTemplateData=data)["LaunchTemplate"][
        "LaunchTemplateId"
    ]
    assert (
        ec2.describe_launch_template_versions(LaunchTemplateId=id)["LaunchTemplateVersions"][0]["LaunchTemplateData"]
        == data
    )
    [instance] = ec2.run_instances(
        LaunchTemplate={"LaunchTemplateName": "web"},
        MinCount=1,
        MaxCount=1,
        InstanceType="t3.nano",
        SubnetId=ec2.describe_subnets()["Subnets"][0]["SubnetId"],
        MetadataOptions={"HttpPutResponseHopLimit": 2},
        BlockDeviceMappings=[
            {"DeviceName": "/dev/sdf", "Ebs": {"VolumeSize": 2}},
            {"DeviceName": "/dev/sdg", "NoDevice": ""},
        ],
        TagSpecifications=tagged(b="2"),
    )["Instances"]
    account.wait(instance["InstanceId"], "running")
    shown = account.instance(instance["InstanceId"])
    assert (shown["InstanceType"], shown["SecurityGroups"][0]["GroupId"]) == ("t3.nano", group)
    assert shown["MetadataOptions"].items() >= {"HttpTokens": "required", "HttpPutResponseHopLimit": 2}.items()
    assert shown["IamInstanceProfile"]["Arn"].endswith(data["IamInstanceProfile"]["Name"])
    origin = {"aws:ec2launchtemplate:id": id, "aws:ec2launchtemplate:version": "1"}
    assert {one["Key"]: one["Value"] for one in shown["Tags"]} == {"a": "1", "b": "2"} | origin
    ec2.delete_tags(Resources=[shown["InstanceId"]])
    assert {one["Key"] for one in account.instance(shown["InstanceId"])["Tags"]} == origin.keys()
    volumes = ec2.describe_volumes(Filters=[{"Name": "attachment.device", "Values": ["/dev/sd?"]}])["Volumes"]
    assert [(one["Size"], one["VolumeType"]) for one in volumes] == [(2, "gp3")]


def test_the_versions_of_a_template(account):
    ec2, name = account.ec2, {"LaunchTemplateName": "web"}

    def numbers(**more):
        return [one["VersionNumber"] for one in ec2.describe_launch_template_versions(**more)["LaunchTemplateVersions"]]

    add = ec2.create_launch_template_version
    ec2.create_launch_template(**name, LaunchTemplateData={"KeyName": "k"})
    assert error_of(ec2.create_launch_template, **name, LaunchTemplateData={}).endswith("AlreadyExistsException")
    second = add(**name, SourceVersion="1", LaunchTemplateData={"InstanceType": "t3.nano"})["LaunchTemplateVersion"]
    assert second["LaunchTemplateData"] == {"KeyName": "k", "InstanceType": "t3.nano"}
    add(**name, LaunchTemplateData={"KeyName": "other"})
    assert error_of(add, **name, LaunchTemplateData={"EnclaveOptions": {"Enabled": True}}) == "UnsupportedOperation"
    ec2.modify_launch_template(**name, DefaultVersion="2")
    assert numbers(Versions=["$Default", "$Latest"]) == numbers(**name, MinVersion="2") == [3, 2]
    assert numbers(**name, Filters=[{"Name": "instance-type", "Values": ["t3.*"]}]) == [2]
    assert error_of(ec2.delete_launch_template_versions, **name, Versions=["2"]) == "InvalidParameterValue"
    assert (
        len(
            ec2.delete_launch_template_versions(**name, Versions=["3", "9"])[
                "UnsuccessfullyDeletedLaunchTemplateVersions"
            ]
        )
        == 1
    )
    assert numbers(Versions=["$Latest"]) == [2]
    with pytest.raises(ClientError, match="MaxTemplateVersionLimitExceeded"):
        for _ in range(30):
            add(**name, LaunchTemplateData={"UserData": "A" * 20_000})
    ec2.delete_launch_template(**name)
    assert ec2.describe_launch_templates()["LaunchTemplates"] == []
    for number in range(100):
        ec2.create_launch_template(LaunchTemplateName=f"web{number}", LaunchTemplateData={})
    assert error_of(ec2.create_launch_template, **name, LaunchTemplateData={}) == "MaxTemplateLimitExceeded"


def test_every_documented_filter_is_accepted_and_no_other(account):
    account.wait(id := account.run()["InstanceId"], "running")
    for name, filters in DOCUMENTED.items():
        if set(ACTIONS[name].required) - {"query"}:
            continue
        describe = getattr(account.ec2, xform_name(name))
        members = account.ec2.meta.service_model.operation_model(name).input_shape.members
        member, more = (
            "Filters" if "Filters" in members else "Filter",
            {"Versions": ["$Latest"]} if "Versions" in members else {},
        )
        found = describe(**more, **{member: [{"Name": one, "Values": ["none"]} for one in filters]})
        assert not [one for one in found.values() if isinstance(one, list) and one], name
        assert (
            error_of(describe, **more, **{member: [{"Name": "colour", "Values": ["red"]}]}) == "InvalidParameterValue"
        )
    derived = {
        "virtualization-type": "hvm",
        "metadata-options.http-tokens": "optional",
        "network-interface.status": "*",
    }
    [found] = account.ec2.describe_instances(
        Filters=[{"Name": name, "Values": [one]} for name, one in derived.items()]
    )["Reservations"]
    assert found["Instances"][0]["InstanceId"] == id


def test_an_image_parameter_prefers_the_tagged_image_to_a_snapshot(account):
    ssm = account.client("ssm")
    account.wait(id := account.run()["InstanceId"], "running")
    saved = account.ec2.create_image(InstanceId=id, Name="saved")["ImageId"]
    wait_until(lambda: account.ec2.describe_images(ImageIds=[saved])["Images"][0]["State"] == "available")
    assert ssm.get_parameter(Name=AMAZON_LINUX, WithDecryption=True)["Parameter"]["Value"] == account.image_id()
    [image] = account.openstack.get("image", "/images", name="saved")["images"]
    account.openstack.ask("PUT", "image", f"/images/{image['id']}/tags/aws-default")
    assert ssm.get_parameter(Name=AMAZON_LINUX)["Parameter"]["Value"] == saved
    assert error_of(ssm.get_parameter, Name="/app/password") == "ParameterNotFound"
    assert error_of(account.client("ssm", "wrong").get_parameter, Name=AMAZON_LINUX) == "SignatureDoesNotMatch"


@pytest.mark.parametrize(
    "call",
    [
        "sqs list_queues",
        "dynamodb list_tables",
        "lambda list_functions",
        "sns list_topics",
        "route53 list_hosted_zones",
        "cloudwatch list_metrics",
        "ssm describe_parameters",
    ],
)
def test_another_service_is_refused_in_its_protocol(account, call):
    service, method = call.split()
    with pytest.raises(ClientError, match=r"\(InvalidAction\).* nova0 does not support .*the service"):
        getattr(account.client(service), method)()


@pytest.mark.full
def test_the_sdk_shows_the_message_for_every_service(account):
    unclear, tried = {}, 0
    # The client for signin cannot be given another endpoint.
    for service in set(boto3.Session().get_available_services()) - {"ec2", "iam", "s3", "s3control", "signin", "sts"}:
        client = account.client(service, inject_host_prefix=False, endpoint_discovery_enabled=False)
        model = client.meta.service_model
        operations = map(model.operation_model, model.operation_names)
        plain = [
            one
            for one in operations
            if not (one.input_shape and one.input_shape.required_members) and one.resolved_auth_type in (None, "v4")
        ]
        if plain and model.metadata["signatureVersion"] == "v4":
            with pytest.raises(ClientError) as raised:
                getattr(client, xform_name(plain[0].name))()
            tried += 1
            if "nova0 does not support" not in raised.value.response["Error"]["Message"]:
                unclear[service] = str(raised.value)
    assert unclear == {} and tried > 300
