"""`nova0 image add --from-cloud`, against a simulated Image service with TLS and the faults of real ones."""

import hashlib
import json
import os
import signal
import ssl
import subprocess
import uuid
from types import SimpleNamespace

import pytest
from gevent.pywsgi import WSGIServer

from tests.foreign_images import disk
from tests.two_clouds import add_source, entry_of, inventory, session
from tests.unit.cli.test_up import Box

ADD = ("image", "add", "--from-cloud", "old", "base")
DATA = os.urandom(3 << 20)


@pytest.fixture(scope="module")
def lab(tmp_path_factory):
    box = Box(tmp_path_factory.mktemp("new"), "new")
    box.up(NOVA0_IMAGE__PROTECTED_PROPERTIES="billing_*")
    box.environment["TMPDIR"] = str(box.folder)
    words = "req -x509 -newkey ed25519 -nodes -keyout key -out cert -subj /CN=old -addext subjectAltName=IP:127.0.0.1"
    subprocess.run(["openssl", *words.split()], cwd=box.folder, check=True, capture_output=True)
    yield box
    box.away()


@pytest.fixture
def glance(lab):
    """Serve an image on the second page of a list. Each download consumes one of `faults`."""
    record = {"id": str(uuid.uuid4()), "name": "base", "status": "active", "size": len(DATA), "disk_format": "raw"}
    record |= {"container_format": "bare", "checksum": hashlib.md5(DATA).hexdigest()}
    made = SimpleNamespace(record=record, data=DATA, faults=[], downloads=[], moved=False)

    def app(environ, start):
        path, wanted = environ["PATH_INFO"], environ.get("HTTP_RANGE")
        status, headers, fault = 200, {"Connection": "close"}, ""
        if path.endswith("/file"):
            made.downloads.append((environ.get("HTTP_X_AUTH_TOKEN"), wanted))
            offset, fault = int(wanted[6:-1]) if wanted else 0, made.faults.pop(0) if made.faults else ""
            body = made.data[offset:]
            if wanted:
                status, headers["Content-Range"] = 206, f"bytes {offset}-{len(made.data) - 1}/{len(made.data)}"
        elif path == "/v2/images":
            first = {"images": [{"id": "1", "name": "BASE"}], "next": "/v2/images?marker=1"}
            body = json.dumps({"images": [record]} if "marker" in environ["QUERY_STRING"] else first).encode()
            fault = "https" if made.moved else ""
        else:
            version = {"id": "v2.16", "status": "CURRENT", "links": [{"rel": "self", "href": f"{url}/v2/"}]}
            body = json.dumps({"versions": [version]}).encode()
        if fault in ("http", "https"):
            status, body, headers["Location"] = 302, b"", f"{fault}://127.0.0.1:{servers[1].server_port}/file"
        elif isinstance(fault, int):
            status, body = fault, b""
        start(f"{status} Status", [*headers.items(), ("Content-Length", str(len(body)))])
        return [body[: {"cut": 1 << 20, "empty": 0}.get(fault)]]

    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(lab.folder / "cert", lab.folder / "key")
    servers = [WSGIServer(("127.0.0.1", 0), app, log=None, ssl_context=tls) for _ in range(2)]
    for server in servers:
        server.start()
    url = f"https://127.0.0.1:{servers[0].server_port}"
    made.entry = entry_of(lab) | {"image_endpoint_override": url, "cacert": str(lab.folder / "cert")}
    add_source(lab, made.entry)
    yield made
    for server in servers:
        server.stop()


def test_a_download_survives_broken_connections_an_expired_token_a_redirect_and_a_kill(lab, glance):
    glance.faults += ["cut", 400, "cut", 401, "https"]
    lab.run(*ADD, "--name", "long", code=-signal.SIGKILL, NOVA0_CRASH_AT="import.created")
    assert lab.json(*ADD, "--name", "long")["checksum"] == glance.record["checksum"]
    tokens, ranges = zip(*glance.downloads, strict=True)
    assert ranges == (None, "bytes=1048576-", None, *["bytes=1048576-"] * 3)
    assert tokens[3] != tokens[4] and all(tokens[:5]) and tokens[5] is None


def test_a_vmdk_is_converted_and_omissions_are_not_a_plain_success(lab, glance):
    glance.data = disk("vmdk")
    glance.record |= {"disk_format": "vmdk", "size": len(glance.data), "checksum": None}
    glance.record |= {"billing_code": "free", "img_signature": "x", "a/b": "kept", "visibility": "public"}
    done = lab.run(*ADD, "--name", "partial", "--json", code=1)
    image = json.loads(done.stdout)
    assert (image["disk_format"], image["a/b"], image["visibility"]) == ("qcow2", "kept", "shared")
    assert all(one in done.stderr for one in ("billing_code", "img_signature", "only the size was verified"))


@pytest.mark.parametrize(
    ("change", "message"),
    [
        ({"data": DATA[::-1]}, "checksum mismatch"),
        ({"data": DATA + b"x"}, "sent more than"),
        ({"faults": ["empty"] * 9}, "broke off after 0"),
        ({"faults": ["http"]}, "insecure URL"),
        ({"moved": True}, "credentials are not sent"),
    ],
)
def test_a_bad_download_leaves_nothing(lab, glance, change, message):
    vars(glance).update(change)
    before = inventory(lab)
    assert message in lab.run(*ADD, code=1).stderr
    assert inventory(lab) == before and not (glance.moved and glance.downloads)


def test_an_application_credential_in_secure_yaml_logs_in_and_is_never_printed(lab, glance, request):
    cloud, body = session(lab), {"application_credential": {"name": "move"}}
    credential = cloud.post("identity", f"/users/{cloud.user_id}/application_credentials", body)[
        "application_credential"
    ]
    auth = {"auth_url": glance.entry["auth"]["auth_url"], "application_credential_id": credential["id"]}
    add_source(lab, glance.entry | {"auth_type": "v3applicationcredential", "auth": auth})
    request.addfinalizer((lab.folder / "secure.yaml").unlink)
    for secret, code in ((credential["secret"] + "x", 1), (credential["secret"], 0)):
        add_source(lab, {"auth": {"application_credential_secret": secret}}, "secure.yaml")
        done = lab.run(*ADD, "--name", "app", "--debug", code=code, OS_PROJECT_NAME="of-the-destination")
        assert secret not in done.stdout + done.stderr and ("cannot log in" in done.stderr) == bool(code)
