"""Copies images from OpenStack's own Glance, which runs as a second region and validates tokens with nova0."""

import json
import os
import signal
import subprocess

import pytest
import requests

from tests import glance
from tests.ports import free_port
from tests.stock_client import clients_bin
from tests.two_clouds import add_source, entry_of, inventory, session
from tests.unit.cli.test_up import Box

pytestmark = pytest.mark.long
KEPT = {"hw_disk_bus": "scsi", "os_distro": "debian", "team": "web", "min_ram": 256, "tags": ["prod"]}


@pytest.fixture(scope="module")
def lab(tmp_path_factory):
    box = Box(tmp_path_factory.mktemp("new"), "new")
    box.glance_directory, port = tmp_path_factory.mktemp("glance"), free_port()
    box.environment["TMPDIR"] = str(box.folder)
    allowed = {"HOSTS": "127.0.0.1", "NETWORKS": "127.0.0.1/32", "PORTS": str(port)}
    box.up(**{f"NOVA0_IMAGE__DOWNLOAD_{name}": value for name, value in allowed.items()})
    try:
        admin, auth = session(box, "nova0-admin"), entry_of(box, "nova0-admin")["auth"]
        with glance.running(box.glance_directory, port, auth["auth_url"], auth["password"]) as box.glance_url:
            admin.post("identity", "/regions", {"region": {"id": "far"}})
            [service] = admin.get("identity", "/services", type="image")["services"]
            endpoint = {"service_id": service["id"], "region_id": "far", "interface": "internal", "url": box.glance_url}
            admin.post("identity", "/endpoints", {"endpoint": endpoint})
            add_source(box, entry_of(box) | {"interface": "internal", "image_api_version": 1})
            yield box
    finally:
        box.away()


def original(lab, name, user="nova0"):
    """Upload a private qcow2 image to Glance, and return its record."""
    (lab.folder / "raw").write_bytes(os.urandom(3 << 20))
    subprocess.run(["qemu-img", "convert", "-f", "raw", "-O", "qcow2", "raw", "qcow2"], cwd=lab.folder, check=True)
    headers, body = {"X-Auth-Token": session(lab, user).token}, {"disk_format": "qcow2", "container_format": "bare"}
    created = requests.post(f"{lab.glance_url}/v2/images", json=KEPT | body | {"name": name}, headers=headers)
    assert created.ok, created.text
    url, octets = lab.glance_url + created.json()["self"], {"Content-Type": "application/octet-stream"}
    requests.put(f"{url}/file", data=(lab.folder / "qcow2").read_bytes(), headers=headers | octets).raise_for_status()
    return requests.get(url, headers=headers).json()


def imported(lab, source, client="openstack"):
    """Run glance-download with a stock client, and return the image and the task's message."""
    cloud = session(lab)
    id = cloud.post("image", "/images", {"disk_format": "raw", "container_format": "bare"})["id"]
    if client == "openstack":
        program, words = clients_bin() / client, "image import --method glance-download --remote-image"
    else:
        program, words = (
            glance.installed() / "bin/glance",
            "image-import --import-method glance-download --remote-image-id",
        )
    words += f" {source['id']} --remote-region far --remote-service-interface internal {id}"
    login = {f"OS_{name.upper()}": value for name, value in entry_of(lab)["auth"].items()}
    subprocess.run([program, *words.split()], env=lab.environment | login, check=True)
    lab.wait(lambda: cloud.get("image", f"/images/{id}")["status"] != "importing")
    return cloud.get("image", f"/images/{id}"), cloud.get("image", f"/images/{id}/tasks")["tasks"][0]["message"]


def add(lab, name, code=0, **environment):
    return lab.run(
        "image", "add", "--from-cloud", "old", "--from-region", "far", name, "--json", code=code, **environment
    )


def contents(image):
    return {name: image.get(name) for name in (*KEPT, "status", "disk_format", "size", "os_hash_value")}


@pytest.mark.parametrize("client", ["openstack", "glance"])
@pytest.mark.covers("S093")
def test_a_stock_client_imports_with_glance_download(lab, client):
    image, message = imported(lab, source := original(lab, client), client)
    assert (contents(image), message) == (contents(source), "")


@pytest.mark.parametrize("name", ["Debian 12", "debian:12"])
@pytest.mark.covers("S232")
def test_image_add_copies_an_image_from_which_a_server_boots(lab, name):
    source = original(lab, name)
    assert contents(json.loads(add(lab, name).stdout)) == contents(source)
    assert "is ready" in lab.run("launch", name).stdout


def test_a_killed_copy_downloads_only_the_rest(lab):
    source = original(lab, "resumed")
    add(lab, "resumed", code=-signal.SIGKILL, NOVA0_CRASH_AT="import.created")
    os.truncate(next(lab.folder.glob("nova0-import-*/*")), 1 << 20)
    with open(lab.glance_directory / "images" / source["id"], "r+b") as file:
        file.write(b"A download from the first byte would now fail.")
    assert contents(json.loads(add(lab, "resumed").stdout)) == contents(source)


def test_data_that_was_damaged_in_the_store_is_refused(lab):
    source, before = original(lab, "damaged"), inventory(lab)
    path = lab.glance_directory / "images" / source["id"]
    path.write_bytes(path.read_bytes()[:-16] + bytes(16))
    assert "checksum mismatch" in add(lab, source["id"], code=1).stderr and inventory(lab) == before
    image, message = imported(lab, source)
    assert image["status"] == "queued" and "does not match" in message


def test_the_private_image_of_another_project_is_not_copied(lab):
    source = original(lab, "private", "nova0-admin")
    assert "has no image" in add(lab, source["id"], code=1).stderr
    assert "status 404" in imported(lab, source)[1]
