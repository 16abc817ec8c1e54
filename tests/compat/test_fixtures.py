"""Tests that were written against the pytest fixtures of an earlier release pass with the present fixtures.

The "real" accounts below have addresses on loopback, and no test sends a request to them.
"""

import ast
import json
import os
import subprocess
import sys

import pytest

from tests.unit.cli.test_fixture_clients import REAL, SDK_PYTHON
from tests.upgrade.releases import V0_1_0, V0_2_0, V0_3_0, V0_4_0

pytestmark = pytest.mark.once
needs_sdk = pytest.mark.skipif(not SDK_PYTHON.exists(), reason="no openstack client")
COMMON = """
import json, os, subprocess
import boto3

def sdk(entry=None):
    program = f"import json, openstack; print(json.dumps(openstack.config.OpenStackConfig().get_one({entry!r}).config))"
    return json.loads(subprocess.check_output([os.environ["SDK_PYTHON"], "-c", program]))

def test_other_variables_stay(nova0_cloud):
    assert (os.environ["OS_FLAVOR"], os.environ["OS_KEY_NAME"]) == ("m1.small", "mine")
    assert os.environ["OS_COMPUTE_API_VERSION"] == "2.60"

def test_requests_can_name_the_zone_nova(nova0_boto3):
    ec2, in_nova = nova0_boto3.client("ec2"), [{"Name": "availability-zone", "Values": ["nova"]}]
    [zone] = ec2.describe_availability_zones(ZoneNames=["nova"])["AvailabilityZones"]
    assert ec2.describe_availability_zones(Filters=[{"Name": "zone-name", "Values": ["nova"]}])["AvailabilityZones"]
    volume = ec2.create_volume(Size=1, AvailabilityZone=zone["ZoneName"])["VolumeId"]
    assert [one["VolumeId"] for one in ec2.describe_volumes(Filters=in_nova)["Volumes"]] == [volume]
    image = ec2.describe_images()["Images"][0]["ImageId"]
    placement = {"AvailabilityZone": "nova"}
    ec2.run_instances(ImageId=image, InstanceType="m1.tiny", MinCount=1, MaxCount=1, Placement=placement)
    assert len(ec2.describe_instances(Filters=in_nova)["Reservations"]) == 1
"""
BY_DEFAULT = """
def test_the_default_client_uses_the_test_cloud_with_the_pinned_version(nova0_cloud, monkeypatch):
    found = sdk()
    assert found["auth"] == nova0_cloud.settings()["auth"] and found["compute_api_version"] == "2.60"
    assert "127.0.0.1:9/" not in json.dumps(found)
    for name, value in nova0_cloud.settings("nova0-admin")["auth"].items():
        monkeypatch.setenv(f"OS_{name.upper()}", value)
    assert sdk()["auth"]["username"] == "admin"

def test_the_command_can_select_another_entry(nova0_cloud):
    command = [os.environ["SDK_PYTHON"].removesuffix("python") + "openstack", "--os-cloud", "nova0-admin"]
    command += ["configuration", "show", "-f", "json"]
    shown = subprocess.check_output(command, env=os.environ | nova0_cloud.environment)
    assert json.loads(shown)["auth.username"] == "admin"
"""
OF_0_2 = """
def test_the_users_own_accounts_are_visible(nova0_boto3):
    assert sdk("real")["auth"]["username"] == "me" and os.environ["OS_CLOUD"] == "real"
    assert boto3.Session(profile_name="app").get_credentials().access_key == "real"
"""


def passed(directory, text, **variables):
    """Run tests in a pytest of their own, and return their number."""
    (directory / "test_users.py").write_text(text)
    command, environment = [sys.executable, "-m", "pytest", "test_users.py"], os.environ | variables
    done = subprocess.run(command, cwd=directory, env=environment, capture_output=True, text=True, timeout=300)
    assert done.returncode == 0, done.stdout
    return int(done.stdout.rpartition(" passed")[0].split()[-1])


@pytest.mark.parametrize(
    ("release", "compat"),
    [(V0_1_0, "0.1,0.2"), (V0_2_0, "0.2"), (V0_3_0, ""), (V0_4_0, "")],
    ids=["0.1", "0.2", "0.3", "0.4"],
)
def test_a_releases_own_tests_of_the_fixtures_pass(release, compat, tmp_path):
    module = ast.parse((release.source() / "tests/unit/cli/test_ephemeral.py").read_text())
    [text] = [one.value.value for one in module.body if ast.unparse(one).startswith("USERS_TESTS =")]
    assert passed(tmp_path, text, NOVA0_COMPAT=compat) >= 3


@needs_sdk
@pytest.mark.parametrize("release", [V0_3_0, V0_4_0], ids=["0.3", "0.4"])
def test_a_releases_own_test_of_the_redirection_passes(release, tmp_path):
    text = (release.source() / "tests/unit/cli/test_fixture_clients.py").read_text()
    text = text.replace('Path(__file__).parents[3] / ".venv-clients/bin"', repr(str(SDK_PYTHON.parent)))
    assert passed(tmp_path, text) == 1


@needs_sdk
@pytest.mark.parametrize(("compat", "text", "count"), [("", BY_DEFAULT, 4), ("0.2", OF_0_2, 3)], ids=["default", "0.2"])
def test_an_application_keeps_its_own_settings(compat, text, count, tmp_path):
    (tmp_path / "aws").write_text("[profile app]\naws_access_key_id = real\naws_secret_access_key = real\n")
    (tmp_path / "clouds.yaml").write_text(
        json.dumps({"clouds": {"real": {"auth": {"auth_url": REAL, "username": "me"}}}})
    )
    real = (
        "OS_AUTH_URL",
        "OS_COMPUTE_ENDPOINT_OVERRIDE",
        "OS_IMAGE_URL",
        "OS_ENDPOINT",
        "OS_USER_DOMAIN_ID",
        "OS_TOKEN",
    )
    variables = dict.fromkeys(real, f"{REAL}/") | {
        "SDK_PYTHON": str(SDK_PYTHON),
        "OS_CLOUD": "real",
        "OS_FLAVOR": "m1.small",
        "OS_KEY_NAME": "mine",
        "OS_COMPUTE_API_VERSION": "2.60",
        "AWS_CONFIG_FILE": str(tmp_path / "aws"),
        "AWS_SHARED_CREDENTIALS_FILE": os.devnull,
        "AWS_EC2_METADATA_DISABLED": "true",
    }
    assert passed(tmp_path, COMMON + text, NOVA0_COMPAT=compat, **variables) == count
