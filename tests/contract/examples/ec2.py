from contextlib import contextmanager

from nova0.controller.ec2 import kinds
from nova0.objects.host import SERVICE_VERSION
from tests.contract.example import unique
from tests.contract.examples.core import reporting


def tag(tenant):
    tenant.aws.ec2.create_tags(
        Resources=[kinds.VOLUME.id_of(tenant.need("volumes"))], Tags=[{"Key": "a", "Value": "b"}]
    )
    return lambda: tenant.aws.ec2.describe_tags()["Tags"]


def template(tenant):
    tenant.aws.ec2.create_launch_template(LaunchTemplateName=unique(), LaunchTemplateData={"KeyName": "admin"})
    return lambda: tenant.aws.ec2.describe_launch_template_versions(Versions=["$Latest"])["LaunchTemplateVersions"]


@contextmanager
def outdated_host(lab):
    lab.tenant().aws.ec2.create_vpc(CidrBlock="10.0.0.0/16", AmazonProvidedIpv6CidrBlock=True)
    with reporting(lab, lambda state: state.update(service_version=5)):
        lab.sql("UPDATE host SET service_version = 5")
        yield "isolation of private subnets"
        lab.sql("UPDATE host SET service_version = ?", SERVICE_VERSION)


FAULTS = {"private_subnets": outdated_host}
SETTINGS = {"EC2 tag": tag, "launch template": template}
