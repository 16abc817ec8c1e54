"""OpenTofu with the stock AWS provider builds a VPC with a real guest. The switch is another machine on the LAN."""

import json
import shutil
import subprocess
import sys
from functools import partial

import pytest

from tests.aws import programs
from tests.aws.clouds import ISOLATED
from tests.vm.hosts import run
from tests.vm.test_everyday import fetch
from tests.vm.test_three_hosts import Lab
from tests.waiting import wait_until

pytestmark = [pytest.mark.root, pytest.mark.long, pytest.mark.timeout(1200)]
CALL = (
    "import boto3, json, os, sys; client = boto3.client(sys.argv[1], endpoint_url=os.environ['AWS_ENDPOINT_URL']); "
    "print(json.dumps(getattr(client, sys.argv[2])(**json.loads(sys.argv[3])), default=str))"
)


class Client:
    """Runs programs on the controller's machine, with the variables of `nova0 aws env` and its own /etc/hosts."""

    def __init__(self, lab, folder):
        self.namespace, self.folder = lab.first.namespace, folder
        self.environment = lab.environment("lab1") | ISOLATED | json.loads(lab.nova0("lab1", "aws", "env", "--json"))
        assert self.environment["AWS_ENDPOINT_URL"].startswith("http://127.0.0.1:")
        (folder / "hosts").write_text("127.0.0.1 localhost\n")
        account = self.call("sts", "get_caller_identity")["Account"]
        (folder / "hosts").write_text(f"127.0.0.1 localhost {account}.localhost\n")

    def run(self, *words):
        inside = ["ip", "netns", "exec", self.namespace, "sh", "-c", 'mount --bind hosts /etc/hosts && exec "$@"', "-"]
        done = subprocess.run([*inside, *words], env=self.environment, cwd=self.folder, capture_output=True, text=True)
        assert done.returncode == 0, done.stdout[-4000:] + done.stderr
        return done.stdout

    def opentofu(self, journey):
        """Prepare a configuration and an SSH key, and return a function that runs OpenTofu."""
        prefix = programs.from_conda_forge("opentofu-aws", "opentofu=1.11.5", "terraform-provider-aws=6.46.0")
        self.environment |= {"TF_CLI_ARGS": "-no-color", "TF_INPUT": "0"}
        shutil.copy(programs.JOURNEYS / journey, self.folder)
        run("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", str(self.folder / "key"))
        self.run(prefix / "bin/tofu", "init", f"-plugin-dir={prefix / 'plugins'}")
        return partial(self.run, prefix / "bin/tofu")

    def call(self, service, action, **parameters):
        return json.loads(self.run(sys.executable, "-c", CALL, service, action, json.dumps(parameters)))


@pytest.fixture(scope="module")
def lab(switch, capability_cache, tiny_image):
    made = Lab(switch, capability_cache, tiny_image.manifest.parent, hosts=1)
    try:
        made.nova0("lab1", "up", "--daemon", "--host", "lab1", timeout_s=120)
        yield made
    finally:
        made.end()


def test_apply_gives_a_working_server_and_destroy_leaves_nothing(lab, switch, tmp_path):
    lab.nova0("lab1", "network", "lan", "10.77.0.200-10.77.0.209")
    client = Client(lab, tmp_path)
    shutil.copy(programs.JOURNEYS / "tutorial.tf", tmp_path)
    tofu = client.opentofu("web.tf")
    tofu("apply", "-auto-approve")
    outputs = json.loads((tmp_path / "terraform.tfstate").read_text())["outputs"]
    address = outputs["address"]["value"]

    def ssh(command):
        options = ["-F", "none", "-i", str(tmp_path / "key"), "-oStrictHostKeyChecking=no", "-oBatchMode=yes"]
        options += ["-oUserKnownHostsFile=/dev/null", f"root@{address}"]
        return run("ip", "netns", "exec", switch.namespace, "ssh", *options, command)

    wait_until(lambda: fetch(switch, address) == "hello\n", "the user data has started the web server")
    assert ssh("wget -qO- http://127.0.0.1:81/") == "hello\n"
    assert fetch(switch, f"{address}:81") == ""
    assert ssh("cat /sys/block/vdb/size") == f"{2**30 // 512}\n"
    assert "No changes." in tofu("plan")
    tofu("destroy", "-auto-approve")
    assert lab.servers() == {}
    assert [one["IsDefault"] for one in client.call("ec2", "describe_vpcs")["Vpcs"]] == [True]
    assert client.call("ec2", "describe_volumes")["Volumes"] == client.call("s3", "list_buckets")["Buckets"] == []
    assert [one["AvailabilityZone"] for one in client.call("ec2", "describe_subnets")["Subnets"]] == ["nova"]
    assert client.call("ec2", "describe_addresses")["Addresses"] == client.call("iam", "list_roles")["Roles"] == []


@pytest.mark.covers("S400")
def test_an_instance_that_shuts_itself_down_is_terminated(lab, tmp_path):
    client = Client(lab, tmp_path)
    [image] = client.call("ec2", "describe_images", Filters=[{"Name": "name", "Values": ["tiny"]}])["Images"]
    wanted = {"ImageId": image["ImageId"], "InstanceType": "t2.nano", "MinCount": 1, "MaxCount": 1}
    wanted["UserData"] = "#!/bin/sh\nsleep 3\npoweroff -f\n"
    ids = [
        client.call("ec2", "run_instances", **wanted, InstanceInitiatedShutdownBehavior=behavior)["Instances"][0][
            "InstanceId"
        ]
        for behavior in ("terminate", "stop")
    ]
    wait_until(lambda: [one["status"] for one in lab.servers().values()] == ["SHUTOFF"], "both guests have shut down")
    shown = [client.call("ec2", "describe_instances", InstanceIds=[id])["Reservations"][0] for id in ids]
    assert [one["Instances"][0]["State"]["Name"] for one in shown] == ["terminated", "stopped"]
