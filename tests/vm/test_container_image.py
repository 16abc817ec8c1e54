"""The image that `scripts/package --image` builds serves the host and other containers without any privilege."""

import json
import shutil
import sysconfig
from contextlib import suppress

import boto3
import pytest

from tests import podman as engine
from tests.docs.test_python_blocks import run_examples
from tests.waiting import wait_until

pytestmark = [
    pytest.mark.root,
    pytest.mark.long,
    pytest.mark.timeout(1200),
    pytest.mark.skipif(not shutil.which("podman"), reason=f"needs: apt-get install {engine.PACKAGES}"),
]
URL = "http://localhost:4566"
OTHER_SERVICE = """
import json, sys, urllib.request
sys.path.append("/clients")
import boto3
from nova0.cli.cloud import cloud, clouds

url = "http://cloud:8774"
session = boto3.Session("test", "test", region_name="us-east-1")
s3 = session.client("s3", endpoint_url=url)
s3.create_bucket(Bucket="other")
s3.put_object(Bucket="other", Key="key", Body=b"signed")
link = s3.generate_presigned_url("get_object", {"Bucket": "other", "Key": "key"})
demo = cloud.Cloud(clouds.entry(url, "demo", "test"))
demo.sign_in()
images = session.client("ec2", endpoint_url=url).describe_images()["Images"]
print(json.dumps([urllib.request.urlopen(link).read().decode(), demo.endpoint("compute"), images[0]["Name"]]))
"""


@pytest.fixture(scope="module")
def podman(tmp_path_factory):
    with engine.loaded(engine.build_image(tmp_path_factory.mktemp("image"))) as run:
        run("network", "create", "compose")
        yield run


@pytest.fixture
def cloud(podman):
    variables = [f"--env={name}={value}" for name, value in engine.CREDENTIALS.items()]
    confined = ["--cap-drop=all", "--security-opt=no-new-privileges", "--read-only"]
    network = ["--network=compose", "--publish=127.0.0.1:4566:8774"]
    podman("run", "--detach", "--name=cloud", *variables, *confined, *network, engine.IMAGE)

    def is_healthy():  # Without systemd, Podman runs the check only on request.
        with suppress(AssertionError):
            podman("healthcheck", "run", "cloud")
        return podman("inspect", "--format={{.State.Health.Status}}", "cloud") == "healthy"

    try:
        wait_until(is_healthy, "the container is healthy", timeout_s=60)
        yield
    finally:
        podman("rm", "--force", "cloud")


@pytest.mark.usefixtures("cloud")
def test_the_tutorial_passes_from_outside_through_another_port(podman, tmp_path, monkeypatch):
    for name, value in (engine.CREDENTIALS | {"PYTEST_ADDOPTS": f"--nova0-url={URL}"}).items():
        monkeypatch.setenv(name, value)
    assert "4 passed" in run_examples("docs/tutorial/first-test.md", tmp_path)
    s3 = boto3.client("s3", "us-east-1", endpoint_url=URL, aws_access_key_id="test", aws_secret_access_key="test")
    assert s3.get_object(Bucket="reports", Key="today")["Body"].read() == b"late"
    assert podman("exec", "cloud", "id", "-u") == "10001"


@pytest.mark.usefixtures("cloud")
def test_another_container_uses_both_apis_by_the_name_of_the_service(podman):
    clients = f"--volume={sysconfig.get_path('purelib')}:/clients:ro"
    options = ["--rm", "--network=compose", "--user=0", clients, "--entrypoint=/usr/lib/nova0/bin/python"]
    output = podman("run", *options, engine.IMAGE, "-c", OTHER_SERVICE)
    assert json.loads(output) == ["signed", "http://cloud:8774/v2.1", "tiny"]


def test_the_health_check_fails_without_a_cloud(podman):
    podman("run", "--detach", "--name=idle", "--network=none", "--entrypoint=sleep", engine.IMAGE, "infinity")
    with pytest.raises(AssertionError, match="unhealthy"):
        podman("healthcheck", "run", "idle")
    assert "ConnectionRefusedError" in podman("inspect", "--format={{json .State.Health}}", "idle")
