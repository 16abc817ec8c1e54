"""Ceph's object gateway accepts the cloud's EC2 credentials when it is configured as docs/how-to/aws.md says."""

import re
from pathlib import Path

import pytest

from nova0.cli.cloud import aws
from tests import ceph
from tests.aws.clouds import error_of

HOW_TO = Path(__file__).parents[2] / "docs/how-to/aws.md"


@pytest.mark.full
@pytest.mark.skipif(not ceph.is_installed(), reason="Ceph is not installed")
def test_radosgw_serves_a_project_with_its_ec2_credentials(cloud, account, request):
    admin = cloud.admin
    user = admin.post("identity", "/users", {"user": {"name": "radosgw", "password": "PASSWORD"}})["user"]["id"]
    role = admin.get("identity", "/roles", name="service")["roles"][0]["id"]
    admin.ask("PUT", "identity", f"/projects/{admin.project_id}/users/{user}/roles/{role}")
    options = re.findall(r"```ini\n(rgw .*?)```", HOW_TO.read_text(), re.S)[0]
    cluster = ceph.Cluster(more=options.replace("http://CONTROLLER:8774", cloud.url))
    request.addfinalizer(cluster.remove)
    gateway = ceph.Gateway(cluster)
    service = admin.post("identity", "/services", {"service": {"name": "radosgw", "type": "s3"}})["service"]["id"]
    endpoint = {
        "service_id": service,
        "interface": "public",
        "url": gateway.url,
        "region_id": admin.entry["region_name"],
    }
    admin.post("identity", "/endpoints", {"endpoint": endpoint})

    other = cloud.account()
    other.url = account.url = aws.environment(other.openstack)["AWS_ENDPOINT_URL_S3"]
    assert account.url == gateway.url
    s3, where = account.client("s3", request_checksum_calculation="when_required"), {"Bucket": "files", "Key": "a"}
    s3.create_bucket(Bucket="files")
    s3.put_object(**where, Body=b"stored in Ceph")
    assert s3.get_object(**where)["Body"].read() == b"stored in Ceph"
    assert error_of(other.client("s3").get_object, **where) == "AccessDenied"
    assert error_of(account.client("s3", secret_key="wrong").get_object, **where) == "SignatureDoesNotMatch"
