"""The glance-download import method, against a simulated region. test_real_glance.py uses Glance itself."""

import hashlib
import json
import uuid
from types import SimpleNamespace

import pytest
from gevent.pywsgi import WSGIServer
from test_image import V2, make, show
from test_image_import import DATA, begin, ended
from test_image_import import loopback_only as loopback_only
from test_image_import import options as options
from test_image_import import web as web

from nova0.controller.db.operation_tables import OperationRow
from nova0.controller.image import foreign, glance_download
from nova0.controller.image.operations import import_image
from tests.api.served import Http, login

ID = str(uuid.uuid4())
METHOD = {"name": "glance-download", "glance_region": "FAR", "glance_image_id": ID}
RECORD = {"id": ID, "status": "active", "size": len(DATA), "disk_format": "raw", "container_format": "bare"}
RECORD |= {"os_hash_algo": "sha256", "os_hash_value": hashlib.sha256(DATA).hexdigest()}


@pytest.fixture
def far(cloud, web, options):
    """Add a region whose Image service returns `record`, and either DATA or a redirect to `location`."""
    region = SimpleNamespace(record=dict(RECORD), location="", tokens=[])

    def app(environ, start):
        region.tokens.append(environ.get("HTTP_X_AUTH_TOKEN"))
        is_record = environ["PATH_INFO"] == f"/v2/images/{ID}"
        start("302 Found" if region.location and not is_record else "200 OK", [("Location", region.location)])
        return [json.dumps(region.record).encode() if is_record else DATA]

    server = WSGIServer(("127.0.0.1", 0), app, log=None)
    server.start()
    options(download_ports=[web.port, server.server_port])
    cloud.admin.post("/identity/v3/regions", {"region": {"id": "far"}})
    [service] = cloud.admin.get("/identity/v3/services?type=image").json()["services"]
    endpoint = {"service_id": service["id"], "interface": "public", "region_id": "far"}
    endpoint["url"] = f"http://127.0.0.1:{server.server_port}/"
    answer = cloud.admin.post("/identity/v3/endpoints", {"endpoint": endpoint})
    assert answer.ok, answer.text
    yield region
    cloud.admin.delete(f"/identity/v3/endpoints/{answer.json()['endpoint']['id']}")
    server.stop()


def imported(http, **attributes):
    image = make(http, **attributes)
    answer = begin(http, image, method=METHOD)
    assert answer.status_code == 202, answer.text
    return ended(http, image), show(http, image)


def test_the_copy_keeps_portable_properties_and_the_task_names_the_others(cloud, far, options):
    options(protected_properties=["billing_*"])
    kept = {"hw_disk_bus": "scsi", "team": "web", "min_ram": 256, "tags": ["prod"], "disk_format": "raw"}
    named = {"billing_code": "free", "block_device_mapping": "[]", "img_signature": "x", "nested": {}}
    ignored = {"visibility": "public", "owner": "x", "protected": True, "os_glance_x": "1", "image_type": "backup"}
    far.record |= kept | named | ignored | {"os_distro": "theirs"}
    task, image = imported(cloud.demo, disk_format="qcow2", os_distro="mine")
    assert cloud.demo.get(f"{V2}/images/{image['id']}/file").content == DATA
    assert {name: image[name] for name in kept} == kept and image["os_distro"] == "mine"
    assert all(image.get(name) != value for name, value in (named | ignored).items())
    assert all(name in task["message"] for name in named)
    assert imported(cloud.admin)[1]["billing_code"] == "free"


def test_a_missing_checksum_is_named(cloud, far):
    far.record["os_hash_value"] = None
    task, image = imported(cloud.demo)
    assert image["status"] == "active" and "only the size was verified" in task["message"]


@pytest.mark.parametrize(
    ("change", "message"),
    [
        ({"os_hash_value": "0" * 64}, "does not match"),
        ({"os_hash_algo": "unknown", "checksum": "0" * 32}, "the md5 of"),
        ({"os_hash_value": None, "size": 5}, "the source image has 5"),
        ({"size": 1 << 50}, "download_max_mb"),
        ({"size": 0}, "has no data"),
        ({"size": "large"}, "is invalid"),
        ({"status": "queued"}, "must be active"),
        ({"disk_format": "qcow2"}, "qcow2"),
        ({"disk_format": "luks"}, "unsupported format"),
        ({"kernel_id": ID}, "has a kernel_id"),
        ({"cinder_encryption_key_id": ID}, "is encrypted"),
        ({"text": "x" * glance_download.MAX_RECORD_BYTES}, "larger than 1 MiB"),
        ({f"p{number}": "" for number in range(foreign.MAX_PROPERTIES + 1)}, "more than 1000 properties"),
    ],
)
def test_a_source_that_cannot_be_copied_leaves_the_image_unchanged(cloud, far, change, message):
    far.record |= change | {"team": "web"}
    task, image = imported(cloud.demo)
    assert (task["status"], image["status"], image.get("team")) == ("failure", "queued", None)
    assert message in task["message"]


def test_the_request_and_the_address_of_the_endpoint_are_checked(cloud, far, options):
    def refusal(**change):
        answer = begin(cloud.demo, make(cloud.demo), method=METHOD | change)
        assert answer.status_code == 400
        return answer.text

    assert "--remote-service-interface" in refusal(glance_region=None)
    assert "not a UUID" in refusal(glance_image_id="../tasks")
    assert "in region near" in refusal(glance_region="near")
    assert "no internal image endpoint" in refusal(glance_service_interface="internal")
    for option in ("download_networks", "download_ports", "download_hosts"):
        options(**{option: []})
        assert option in refusal()
    assert far.tokens == []


def test_the_token_is_not_stored_and_does_not_follow_a_redirect(cloud, far, web, caplog):
    far.location = web.url()
    task, _ = imported(cloud.demo)
    assert (task["status"], task["message"]) == ("success", "")
    assert cloud.services.tokens.open(far.tokens[0]) == cloud.services.tokens.open(cloud.demo.token)
    stored = cloud.services.store.read(lambda: [row.data for row in OperationRow.select()])
    assert all(token not in f"{web.requests}{task}{stored}{caplog.text}" for token in [*far.tokens, cloud.demo.token])


def test_an_import_that_waits_fails_when_its_token_is_revoked(cloud, far, monkeypatch):
    token = Http(cloud.url).post("/identity/v3/auth/tokens", login("demo", "demo")).headers["X-Subject-Token"]
    monkeypatch.setattr(import_image, "RETRY_INTERVAL_S", 0.05)
    with monkeypatch.context() as patch:
        patch.setattr(import_image, "MAX_CONCURRENT", 0)
        assert begin(Http(cloud.url, token), image := make(cloud.demo), method=METHOD).ok
        cloud.services.tokens.revoke(token)
    assert "was revoked" in ended(cloud.demo, image)["message"] and far.tokens == []
