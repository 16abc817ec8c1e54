"""the API tests of ec2api-tempest-plugin"""

import os

import boto3
import installs
import unittests

PINS = ("ec2api-tempest-plugin==1.7.0", "tempest==47.0.0", "boto3==1.45.9", "lxml==6.2.1")
ISOLATED = {"AWS_CONFIG_FILE": os.devnull, "AWS_SHARED_CREDENTIALS_FILE": os.devnull}
WAIT = {"Delay": 1}


def steps(cloud, choice):
    programs = installs.from_pypi("ec2api", *PINS)
    _prepare_project(cloud)
    variables = cloud.first.json("aws", "env")
    os.environ.update(variables | ISOLATED)
    url = variables["AWS_ENDPOINT_URL"]
    settings = {
        "ec2_url": url,
        "s3_url": url,
        "aws_access": variables["AWS_ACCESS_KEY_ID"],
        "aws_secret": variables["AWS_SECRET_ACCESS_KEY"],
        "aws_region": variables["AWS_REGION"],
        "aws_zone": "nova",
        "instance_type": "t3.nano",
        "instance_type_alt": "t3.micro",
        "build_timeout": 20,
        "build_interval": 1,
        "run_incompatible_tests": True,
        "run_long_tests": True,
        **_images(url),
    }
    lines = ["[aws]", *(f"{name} = {value}" for name, value in settings.items())]
    (cloud.folder / "functional_tests.conf").write_text("\n".join(lines))
    variables |= ISOLATED | {"TEST_CONFIG_DIR": str(cloud.folder)}
    tests = choice.among(unittests.found_in(cloud, programs, "ec2api_tempest_plugin.api", **variables))
    yield "ec2", unittests.run(cloud, programs, tests, **variables)


def _prepare_project(cloud):
    """Raise the quotas, except the one for ports that a test exhausts, and add an encrypted volume type."""
    admin = cloud.admin
    project = admin.get("identity", "/projects", name="demo")["projects"][0]["id"]
    cloud.first.run("manage", "quota", project, "instances=-1", "cores=-1", "ram=-1")
    names = ("router", "security_group", "security_group_rule", "floatingip", "network", "subnet")
    admin.ask("PUT", "network", f"/quotas/{project}", json={"quota": dict.fromkeys(names, -1)})
    type_id = admin.post("block-storage", "/types", {"volume_type": {"name": "encrypted"}})["volume_type"]["id"]
    encryption = {"provider": "luks", "control_location": "front-end"}
    admin.post("block-storage", f"/types/{type_id}/encryption", {"encryption": encryption})


def _images(url):
    """Return the settings that name a plain image, an image that consists of a snapshot, and a disk in a bucket."""
    ec2, s3 = (boto3.client(service, endpoint_url=url) for service in ("ec2", "s3"))
    plain = ec2.describe_images(Filters=[{"Name": "name", "Values": ["tiny"]}])["Images"][0]["ImageId"]
    root = [{"DeviceName": "/dev/vda", "Ebs": {"VolumeSize": 1}}]
    launched = ec2.run_instances(
        ImageId=plain, MinCount=1, MaxCount=1, InstanceType="t3.nano", BlockDeviceMappings=root
    )
    instance = launched["Instances"][0]["InstanceId"]
    ec2.get_waiter("instance_running").wait(InstanceIds=[instance], WaiterConfig=WAIT)
    of_snapshot = ec2.create_image(InstanceId=instance, Name="ebs")["ImageId"]
    ec2.get_waiter("image_available").wait(ImageIds=[of_snapshot], WaiterConfig=WAIT)
    s3.create_bucket(Bucket="disks")
    s3.put_object(Bucket="disks", Key="empty.raw", Body=bytes(2**20))
    return {"image_id": plain, "ebs_image_id": of_snapshot, "ami_image_location": "disks/empty.raw"}
