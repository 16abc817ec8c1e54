from nova0.controller.ec2 import kinds
from tests.contract.example import unique


def tag(tenant):
    tenant.aws.ec2.create_tags(
        Resources=[kinds.VOLUME.id_of(tenant.need("volumes"))], Tags=[{"Key": "a", "Value": "b"}]
    )
    return lambda: tenant.aws.ec2.describe_tags()["Tags"]


def template(tenant):
    tenant.aws.ec2.create_launch_template(LaunchTemplateName=unique(), LaunchTemplateData={"KeyName": "admin"})
    return lambda: tenant.aws.ec2.describe_launch_template_versions(Versions=["$Latest"])["LaunchTemplateVersions"]


SETTINGS = {"EC2 tag": tag, "launch template": template}
