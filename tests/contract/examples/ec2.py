from nova0.controller.ec2 import kinds


def tag(tenant):
    tenant.aws.ec2.create_tags(
        Resources=[kinds.VOLUME.id_of(tenant.need("volumes"))], Tags=[{"Key": "a", "Value": "b"}]
    )
    return lambda: tenant.aws.ec2.describe_tags()["Tags"]


SETTINGS = {"EC2 tag": tag}
