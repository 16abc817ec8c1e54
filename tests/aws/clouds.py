"""A simulated cloud for AWS clients. Every client gets an explicit loopback endpoint and explicit credentials."""

import json
import os
import re
import uuid
from contextlib import contextmanager
from functools import cached_property

import boto3
import pytest
import yaml
from botocore.config import Config
from botocore.exceptions import ClientError

from nova0.cli.cloud.cloud import Cloud
from tests import stores
from tests.machine import Machine
from tests.ports import free_port
from tests.waiting import wait_until

ISOLATED = {
    "AWS_EC2_METADATA_DISABLED": "true",
    "AWS_CONFIG_FILE": os.devnull,
    "AWS_SHARED_CREDENTIALS_FILE": os.devnull,
}


def _require_loopback(request, **_):
    """Stop a request before it is sent elsewhere, because the endpoint rules of some services ignore endpoint_url."""
    assert re.match(r"https?://(127\.0\.0\.1|([\w.-]+\.)?localhost):", request.url), request.url


class Account:
    """A user of one project, with clients for both kinds of API."""

    def __init__(self, url, access_key, secret_key, openstack):
        self.url, self.access_key, self.secret_key, self.openstack = url, access_key, secret_key, openstack
        self.ec2, self.s3 = self.client("ec2"), self.client("s3")

    def client(self, service, secret_key=None, **config):
        client = boto3.client(
            service,
            endpoint_url=self.url,
            region_name="us-east-1",
            aws_access_key_id=self.access_key,
            aws_secret_access_key=secret_key or self.secret_key,
            config=Config(retries={"total_max_attempts": 1}, **config),
        )
        client.meta.events.register("before-send", _require_loopback)
        return client

    @cached_property
    def iam(self):
        return self.client("iam")

    def profile(self, *statements):
        """Create a role with the inline policy `main` and a profile of the same name, and return that name."""
        self.iam.create_role(RoleName=(name := uuid.uuid4().hex), AssumeRolePolicyDocument=TRUST)
        self.iam.put_role_policy(RoleName=name, PolicyName="main", PolicyDocument=policy(*statements))
        self.iam.create_instance_profile(InstanceProfileName=name)
        self.iam.add_role_to_instance_profile(InstanceProfileName=name, RoleName=name)
        return name

    def bucket(self, **more):
        self.s3.create_bucket(Bucket=(name := f"b-{uuid.uuid4().hex}"), **more)
        return name

    def image_id(self):
        return self.ec2.describe_images(Filters=[{"Name": "name", "Values": ["tin?"]}])["Images"][0]["ImageId"]

    def run(self, **more):
        """Call RunInstances, and return the first instance."""
        wanted = {"ImageId": self.image_id(), "InstanceType": "t3.nano", "MinCount": 1, "MaxCount": 1}
        return self.ec2.run_instances(**wanted | more)["Instances"][0]

    def instance(self, id):
        return self.ec2.describe_instances(InstanceIds=[id])["Reservations"][0]["Instances"][0]

    def wait(self, id, state):
        wait_until(lambda: self.instance(id)["State"]["Name"] == state, f"{id} is {state}")

    def wait_for_volume(self, id, state):
        wait_until(lambda: self.ec2.describe_volumes(VolumeIds=[id])["Volumes"][0]["State"] == state, state)


class AwsCloud:
    def __init__(self, folder, **options):
        self.machine, self.port = Machine(folder / "lab1"), free_port()
        self.url = f"http://127.0.0.1:{self.port}"
        self.machine.environment |= ISOLATED | stores.options(stores.location(folder / "store")) | options

    def start(self):
        self.machine.run("up", "--fake", "--daemon", "--port", str(self.port), "--host", "lab1")
        self.entries = yaml.safe_load((self.machine.folder / "home/.config/openstack/clouds.yaml").read_text())[
            "clouds"
        ]
        self.admin = Cloud(self.entries["nova0-admin"])
        self.admin.sign_in()

    def account(self, role="member", project=None):
        """Create a user with a role in a project, which is a new one by default."""
        name, post = uuid.uuid4().hex, self.admin.post
        project = project or post("identity", "/projects", {"project": {"name": name}})["project"]["id"]
        user = post("identity", "/users", {"user": {"name": name, "password": name}})["user"]["id"]
        role_id = self.admin.get("identity", "/roles", name=role)["roles"][0]["id"]
        self.admin.ask("PUT", "identity", f"/projects/{project}/users/{user}/roles/{role_id}")
        key = post("identity", f"/users/{user}/credentials/OS-EC2", {"tenant_id": project})["credential"]
        project_name = self.admin.get("identity", f"/projects/{project}")["project"]["name"]
        auth = self.entries["nova0"]["auth"] | {"username": name, "password": name, "project_name": project_name}
        openstack = Cloud(self.entries["nova0"] | {"auth": auth})
        openstack.sign_in()
        account = Account(self.url, key["access"], key["secret"], openstack)
        account.project_id = project
        return account

    def add_external_network(self):
        network = self.admin.post("network", "/networks", {"network": {"name": "public", "router:external": True}})
        subnet = {"network_id": network["network"]["id"], "cidr": "203.0.113.0/24", "ip_version": 4}
        self.admin.post("network", "/subnets", {"subnet": subnet | {"enable_dhcp": False}})

    def data_files(self):
        return [path for path in (self.machine.state / "objects").rglob("*") if path.is_file() and path.name != "lock"]


@contextmanager
def running(folder, **options):
    cloud = AwsCloud(folder, **options)
    with pytest.MonkeyPatch.context() as patch:
        for name, value in ISOLATED.items():
            patch.setenv(name, value)
        try:
            cloud.start()
            yield cloud
            assert not [
                text for path in cloud.machine.state.glob("log/*.log") if "Traceback" in (text := path.read_text())
            ]
        finally:
            cloud.machine.remove()


def policy(*statements):
    """Return a policy document. A statement allows by default."""
    return json.dumps({"Version": "2012-10-17", "Statement": [{"Effect": "Allow"} | one for one in statements]})


TRUST = policy({"Action": "sts:AssumeRole", "Principal": {"Service": "ec2.amazonaws.com"}})


def error_of(call, **parameters):
    """Return the error code with which a call fails."""
    with pytest.raises(ClientError) as raised:
        call(**parameters)
    return raised.value.response["Error"]["Code"]
