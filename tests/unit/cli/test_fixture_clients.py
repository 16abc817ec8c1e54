"""The fixtures redirect the clients that an application creates, and restore the environment afterwards.

The "real" accounts below have addresses on loopback. A client that is not known to use the test cloud sends nothing.
"""

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

SDK_PYTHON = Path(os.environ.get("NOVA0_TEST_CLIENTS") or Path(__file__).parents[3] / ".venv-clients/bin") / "python"
REAL = "http://127.0.0.1:9"
USERS_TESTS = """
import json, os, subprocess
import boto3, pytest

def variables():
    return {name: value for name, value in os.environ.items() if name.startswith(("OS_", "AWS_", "BOTO_"))}

boto3.setup_default_session()
BEFORE = variables(), boto3.DEFAULT_SESSION
SDK = "import json, openstack; c = openstack.config.OpenStackConfig(); print(json.dumps(c.get_one().config['auth']))"

def default_login():
    auth = json.loads(subprocess.check_output([os.environ["SDK_PYTHON"], "-c", SDK]))
    return auth["auth_url"].split("/identity")[0], auth["username"]

def test_aws(nova0_boto3, nova0_cloud, monkeypatch):
    for client in (boto3.client("s3"), boto3.client("dynamodb"), boto3.Session().client("ec2", "eu-west-1")):
        assert client.meta.endpoint_url == nova0_cloud.url
    keys = boto3.DEFAULT_SESSION.get_credentials()
    assert (keys.access_key, keys.token) == (nova0_cloud.aws_environment["AWS_ACCESS_KEY_ID"], None)
    assert boto3.Session().available_profiles == [] and os.environ["AWS_BUCKET_OF_THE_APP"] == "kept"
    with pytest.raises(Exception, match="external network"):
        boto3.client("ec2").allocate_address()
    boto3.client("s3").create_bucket(Bucket="files")
    assert [one["Name"] for one in nova0_boto3.client("s3").list_buckets()["Buckets"]] == ["files"]
    monkeypatch.setenv("AWS_ACCESS_KEY_ID", "own")
    monkeypatch.setenv("OS_CLIENT_CONFIG_FILE", "own")

def test_openstack(nova0_cloud, monkeypatch):
    assert default_login() == (nova0_cloud.url, "demo")
    assert os.environ["AWS_PROFILE"] == "real"
    for name, value in nova0_cloud.settings("nova0-admin")["auth"].items():
        monkeypatch.setenv(f"OS_{name.upper()}", value)
    assert default_login() == (nova0_cloud.url, "admin")

def test_session_cloud(nova0_session_cloud):
    assert "OS_CLOUD" not in os.environ and nova0_session_cloud.url in open(os.environ["OS_CLIENT_CONFIG_FILE"]).read()

class TestWithOwnVariables:
    @pytest.fixture(scope="class", autouse=True)
    def as_admin(self, nova0_session_cloud):
        with pytest.MonkeyPatch.context() as patch:
            for name, value in (nova0_session_cloud.environment | {"OS_CLOUD": "nova0-admin"}).items():
                patch.setenv(name, value)
            yield

    def test_they_are_kept(self, nova0_cloud):
        assert os.environ["OS_CLOUD"] == "nova0-admin"

def test_everything_is_restored():
    assert (variables(), boto3.DEFAULT_SESSION) == BEFORE
"""


@pytest.mark.skipif(not SDK_PYTHON.exists(), reason="no openstack client")
def test_an_applications_own_clients_use_the_test_cloud(tmp_path):
    (tmp_path / "test_users.py").write_text(USERS_TESTS)
    (tmp_path / "aws").write_text("[profile real]\naws_access_key_id = real\naws_secret_access_key = real\n")
    for name in ("clouds.yaml", "secure.yaml"):
        (tmp_path / name).write_text(json.dumps({"clouds": {"real": {"auth": {"auth_url": REAL, "username": "me"}}}}))
    environment = os.environ | {
        "SDK_PYTHON": str(SDK_PYTHON),
        "OS_CLOUD": "real",
        "OS_AUTH_URL": REAL,
        "AWS_CONFIG_FILE": str(tmp_path / "aws"),
        "AWS_SHARED_CREDENTIALS_FILE": os.devnull,
        "AWS_PROFILE": "real",
        "AWS_DEFAULT_REGION": "eu-west-1",
        "AWS_SESSION_TOKEN": "real",
        "AWS_ENDPOINT_URL": REAL,
        "AWS_ENDPOINT_URL_DYNAMODB": REAL,
        "AWS_EC2_METADATA_DISABLED": "true",
        "AWS_BUCKET_OF_THE_APP": "kept",
    }
    command = [sys.executable, "-m", "pytest", "-o", "nova0_external_network=false"]
    done = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True, timeout=180)
    assert "5 passed" in done.stdout, done.stdout


MOTO_TESTS = """
import socket
import boto3, pytest
from botocore.exceptions import ClientError
from moto import mock_aws

@pytest.fixture(autouse=True)
def only_loopback(monkeypatch):
    resolve = socket.getaddrinfo
    def guarded(host, *args, **more):
        if host != "127.0.0.1":
            pytest.fail(f"a client tried to reach {host}")
        return resolve(host, *args, **more)
    monkeypatch.setattr(socket, "getaddrinfo", guarded)

@pytest.fixture
def mock():
    with mock_aws():
        yield

def use_both(nova0_boto3):
    sqs = boto3.client("sqs", "eu-west-1")
    queue = sqs.create_queue(QueueName="jobs")["QueueUrl"]
    assert "eu-west-1" in queue
    sqs.send_message(QueueUrl=queue, MessageBody="job")
    assert nova0_boto3.client("sqs", "eu-west-1").receive_message(QueueUrl=queue)["Messages"][0]["Body"] == "job"
    boto3.client("s3").create_bucket(Bucket="files")
    assert [one["Name"] for one in nova0_boto3.client("s3").list_buckets()["Buckets"]] == ["files"]
    assert [one.name for one in boto3.resource("ec2").images.all()] == ["tiny"]

@mock_aws
def test_decorator(nova0_boto3):
    use_both(nova0_boto3)

def test_mock_first(mock, nova0_boto3):
    use_both(nova0_boto3)

def test_other_protocols_and_shared_services(nova0_boto3):
    account = boto3.client("sts").get_caller_identity()["Account"]
    with mock_aws():
        key = {"AttributeName": "id"}
        table = boto3.resource("dynamodb").create_table(
            TableName="rows", KeySchema=[key | {"KeyType": "HASH"}], BillingMode="PAY_PER_REQUEST",
            AttributeDefinitions=[key | {"AttributeType": "S"}])
        table.put_item(Item={"id": "a"})
        assert table.scan()["Items"] == [{"id": "a"}]
        assert boto3.client("route53").list_hosted_zones()["HostedZones"] == []
        sts, ssm = boto3.client("sts"), boto3.client("ssm")
        assert sts.get_caller_identity()["Account"] == account != "123456789012"
        assert sts.assume_role(RoleArn="arn:aws:iam::123456789012:role/app", RoleSessionName="one")["Credentials"]
        ssm.put_parameter(Name="/app/a", Value="b", Type="String")
        assert ssm.get_parameter(Name="/app/a")["Parameter"]["Value"] == "b"
        image = ssm.get_parameter(Name="/aws/service/debian/release/13/latest/amd64")["Parameter"]["Value"]
        assert image == boto3.client("ec2").describe_images()["Images"][0]["ImageId"]

def test_outside_the_mock_every_client_reaches_nova0(nova0_boto3):
    before = boto3.client("sqs")
    with mock_aws():
        during = boto3.client("sqs")
        assert before.create_queue(QueueName="jobs") and during.list_queues()["QueueUrls"]
    for client in (before, during, boto3.client("sqs")):
        with pytest.raises(ClientError, match="nova0"):
            client.list_queues()
"""


def test_moto_answers_for_the_services_that_nova0_lacks(tmp_path):
    (tmp_path / "test_users.py").write_text(MOTO_TESTS)
    done = subprocess.run([sys.executable, "-m", "pytest"], cwd=tmp_path, capture_output=True, text=True, timeout=180)
    assert "4 passed" in done.stdout, done.stdout
