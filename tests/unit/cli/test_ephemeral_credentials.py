"""A test cloud can have chosen credentials and another address, and the fixtures can use one that already runs."""

import os
import socket
import subprocess
import sys
from contextlib import contextmanager, suppress

import boto3
import pytest
import requests
from botocore.exceptions import ClientError

from nova0.cli.main import main
from nova0.testing import CloudError, EphemeralCloud
from nova0.testing.cloud import AttachedCloud
from tests.machine import FakeMachine
from tests.podman import CREDENTIALS
from tests.ports import free_port
from tests.waiting import wait_until

pytestmark = pytest.mark.once
ADDRESS = "127.0.0.2"


@pytest.fixture
def chosen(monkeypatch):
    for name, value in CREDENTIALS.items():
        monkeypatch.setenv(name, value)


@contextmanager
def listening():
    """Yield the URL as soon as the port accepts connections, which is before the cloud is ready."""
    port = free_port()
    words = ["up", "--fake", "--ephemeral", "--listen", ADDRESS, "--port", str(port)]

    def accepts():
        with suppress(ConnectionRefusedError), socket.create_connection((ADDRESS, port)):
            return True

    with subprocess.Popen([sys.executable, "-m", "nova0.cli.main", *words], stdout=subprocess.DEVNULL) as process:
        try:
            wait_until(accepts, "the cloud listens", timeout_s=60)
            yield f"http://{ADDRESS}:{port}"
        finally:
            process.terminate()


def client(service, url, secret="test"):
    return boto3.client(service, "us-east-1", endpoint_url=url, aws_access_key_id="test", aws_secret_access_key=secret)


def sign_in(url, password, host):
    user = {"name": "demo", "domain": {"id": "default"}, "password": password}
    body = {"auth": {"identity": {"methods": ["password"], "password": {"user": user}}}}
    return requests.post(f"{url}/identity/v3/auth/tokens", json=body, headers={"Host": host}, timeout=60)


def catalog_hosts(answer):
    return {one["url"].split("/")[2] for service in answer.json()["token"]["catalog"] for one in service["endpoints"]}


@pytest.mark.usefixtures("chosen")
def test_chosen_credentials_work_from_the_first_request_and_after_a_reset():
    with listening() as url:
        assert [one["Name"] for one in client("ec2", url).describe_images()["Images"]] == ["tiny"]
        client("s3", url).create_bucket(Bucket="files")
        with AttachedCloud(url) as cloud:
            assert cloud.aws_environment["AWS_SECRET_ACCESS_KEY"] == "test"
            cloud.reset()
        assert client("s3", url).list_buckets()["Buckets"] == []
        with pytest.raises(ClientError, match="SignatureDoesNotMatch"):
            client("s3", url, "wrong").list_buckets()
        assert requests.get(f"{url}/v2.1/servers", headers={"X-Auth-Token": "test"}, timeout=60).status_code == 401
        assert sign_in(url, "wrong", "cloud").status_code == 401
        for host in ("my_cloud:4566", "localhost", "[::1]:80"):
            assert catalog_hosts(sign_in(url, "test", host)) == {host}
        assert sign_in(url, "test", "a/b").status_code == 400


@pytest.mark.usefixtures("chosen")
def test_the_fixtures_own_cloud_ignores_the_variables_and_the_host_header():
    with EphemeralCloud() as cloud:
        password = cloud.settings()["auth"]["password"]
        assert "test" not in (password, cloud.aws_environment["AWS_ACCESS_KEY_ID"])
        assert catalog_hosts(sign_in(cloud.url, password, "cloud:4566")) == {cloud.url.removeprefix("http://")}


@pytest.mark.parametrize(
    ("words", "variables", "message"),
    [
        ([], {"ADMIN_PASSWORD": "hidden"}, "only a test cloud accepts chosen credentials"),
        ([], {"ACCESS_KEY": "a", "SECRET_KEY": "hidden"}, "only a test cloud accepts chosen credentials"),
        (["--listen", ADDRESS], {}, "--listen requires --ephemeral"),
        (["--ephemeral", "--listen", "cloud"], {}, "not an IPv4 address"),
        (["--ephemeral"], {"SECRET_KEY": "hidden"}, "set both"),
        (["--ephemeral"], {"ACCESS_KEY": "a/b", "SECRET_KEY": "hidden"}, "may contain only"),
        (["--ephemeral"], {"DEMO_PASSWORD": ""}, "must have 1 to 128"),
        (["--ephemeral"], {"DEMO_PASSWORD": "hidden "}, "without spaces"),
    ],
)
def test_unusable_choices_are_refused(words, variables, message, monkeypatch, capsys, tmp_path):
    monkeypatch.setenv("NOVA0_STATE_PATH", str(tmp_path / "state"))
    for name, value in variables.items():
        monkeypatch.setenv(f"NOVA0_EPHEMERAL_{name}", value)
    assert main(["up", "--fake", *words]) == 2
    error = capsys.readouterr().err
    assert message in error and "hidden" not in error and not (tmp_path / "state").exists()


def test_the_fixtures_refuse_a_lasting_cloud(tmp_path, monkeypatch):
    machine = FakeMachine(tmp_path / "lasting")
    try:
        machine.run("up", "--fake", "--daemon", "--port", machine.port)
        for user in ("demo", "admin"):
            password = (machine.state / f"secrets/{user}.password").read_text().strip()
            monkeypatch.setenv(f"NOVA0_EPHEMERAL_{user.upper()}_PASSWORD", password)
        with pytest.raises(CloudError, match="only in a test cloud"):
            AttachedCloud(f"http://127.0.0.1:{machine.port}").start()
    finally:
        machine.kill()


@pytest.mark.parametrize(
    ("words", "variables", "message"),
    [
        (["--nova0-url=http://127.0.0.1:9"], {}, "set NOVA0_EPHEMERAL_DEMO_PASSWORD and"),
        (["--nova0-url=127.0.0.1:9"], CREDENTIALS, "http://HOST:PORT"),
        (["--nova0-url=http://127.0.0.1:9", "-n2"], CREDENTIALS, "parallel workers"),
        (["--nova0-url=http://127.0.0.1:9", "-o", "nova0_external_network=false"], CREDENTIALS, "cannot change"),
    ],
)
def test_pytest_explains_why_it_cannot_use_a_running_cloud(words, variables, message, tmp_path):
    command = [sys.executable, "-m", "pytest", *words]
    done = subprocess.run(command, cwd=tmp_path, env=os.environ | variables, capture_output=True, text=True)
    assert done.returncode == pytest.ExitCode.USAGE_ERROR and message in done.stderr
