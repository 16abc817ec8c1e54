"""OpenTofu builds a Debian instance in a private subnet, in which the stock AWS CLI works without configuration."""

import json
import shlex
import subprocess
import sys

import pytest

from tests.aws import programs
from tests.vm.hosts import run
from tests.vm.test_aws_provider import Client
from tests.vm.test_aws_provider import lab as lab
from tests.vm.test_three_hosts import NOVA0
from tests.waiting import wait_until

pytestmark = [pytest.mark.root, pytest.mark.long, pytest.mark.timeout(3600)]
AWS = "python3 -m awscli"
# IP_MINTTL, which is option 21, drops the packets that could not pass the given number of hops.
METADATA = """
import socket, sys
with socket.create_connection(("169.254.169.254", 80), 10) as peer:
    peer.setsockopt(socket.IPPROTO_IP, 21, int(sys.argv[2]))
    peer.sendall(f"{sys.argv[1]} HTTP/1.0\\r\\nX-aws-ec2-metadata-token-ttl-seconds: 9\\r\\n\\r\\n".encode())
    print(peer.recv(100).split()[1].decode())
"""


@pytest.fixture
def image(tmp_path):
    run(str(NOVA0), "image", "build", "debian", "--output", str(tmp_path), timeout_s=1800)
    return tmp_path / "debian.qcow2"


def test_it_reads_only_its_bucket_is_unreachable_and_changes_in_place(lab, switch, image, tmp_path):
    lab.nova0("lab1", "network", "lan", "10.77.0.200-10.77.0.209")
    lab.nova0("lab1", "image", "add", str(image), "--name", "debian", timeout_s=600)
    client = Client(lab, tmp_path)
    tofu = client.opentofu("private.tf")
    tofu("apply", "-auto-approve")
    app = json.loads(tofu("output", "-json", "app"))
    login = [str(NOVA0), "ssh", "--user", "debian", "--identity", "key", "app"]

    def ssh(command):
        """Return the output of a command in the guest, including its errors."""
        return client.run("sh", "-c", f"{shlex.join([*login, command])} 2>&1 || true").strip()

    def metadata(request, hops=1):
        return ssh(shlex.join(["python3", "-c", METADATA, request, str(hops)]))

    def wait_for_boot(changed):
        wait_until(
            lambda: ssh("test -e /run/cloud-init/result.json && cat /run/changed") == changed,
            lambda: ssh("true") + lab.nova0("lab1", "log", "app")[-3000:],
            timeout_s=900,
            interval_s=10,
        )
        assert json.loads(ssh("cat /run/cloud-init/result.json"))["v1"]["errors"] == []

    def is_reachable():
        probe = f"import socket; socket.create_connection(('{app['address']}', 22), 5)"
        return not subprocess.run(["ip", "netns", "exec", switch.namespace, sys.executable, "-c", probe]).returncode

    assert "No changes." in tofu("plan")
    wait_for_boot("false")
    assert metadata("GET /latest/meta-data/iam/security-credentials/app") == metadata("GET /openstack") == "401"
    assert metadata("PUT /latest/api/token") == "200" and "timed out" in metadata("PUT /latest/api/token", hops=2)

    [packages] = programs.from_pypi("awscli", "awscli<2").parent.glob("lib/*/site-packages")
    pack = f"tar -cC {packages} --exclude=examples --exclude=pip --exclude=setuptools ."
    client.run("sh", "-c", f"{pack} | {shlex.join([*login, 'tar -x'])}")
    assert ssh(f"{AWS} s3 cp s3://allowed/greeting -") == "hello"
    assert ssh(f"head -c 20M /dev/zero >big && sudo {AWS} s3 cp --only-show-errors big s3://allowed/") == ""
    assert client.call("s3", "head_object", Bucket="allowed", Key="big")["ContentLength"] == 20 << 20
    assert "Forbidden" in ssh(f"{AWS} s3 cp s3://denied/greeting -")
    assert "AccessDenied" in ssh(f"{AWS} s3 rm s3://allowed/big")

    assert not is_reachable()
    client.call(
        "ec2",
        "replace_route",
        RouteTableId=app["route_table"],
        DestinationCidrBlock="0.0.0.0/0",
        GatewayId=app["gateway"],
    )
    wait_until(is_reachable, "the route alone makes the instance reachable")

    assert ssh("sudo rm /var/lib/cloud/instance/obj.pkl") == ""  # Otherwise cloud-init reuses its cached user data.
    client.environment["TF_VAR_changed"] = "true"
    applied = tofu("apply", "-auto-approve")
    assert "Resources: 0 added" in applied and " 0 destroyed" in applied, applied
    assert "No changes." in tofu("plan")
    wait_for_boot("true")
    assert not is_reachable() and metadata("PUT /latest/api/token", hops=2) == "200"
    assert ssh(f"{AWS} s3 cp s3://allowed/greeting -") == "hello again"
    tofu("destroy", "-auto-approve")
    assert lab.servers() == {} and len(client.call("ec2", "describe_vpcs")["Vpcs"]) == 1
    assert client.call("iam", "list_roles")["Roles"] == client.call("s3", "list_buckets")["Buckets"] == []
