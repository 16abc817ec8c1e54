"""Images on a real S3 server (radosgw), which is reached through a relay that can stall or cut what passes."""

import hashlib
import json
import logging
import os
import signal
import socket
import tracemalloc
import uuid
from contextlib import suppress
from urllib.parse import urlsplit

import gevent
import pytest
from gevent.event import Event
from gevent.server import StreamServer
from test_image import OCTETS, V2, left_on_disk, make, show, upload
from test_image_http_store import cached, fetched, located
from test_image_import import DATA, OK, begin, ended, stage
from test_image_import import options as options
from test_image_import import web as web
from test_image_quotas import MIB
from test_image_quotas import project as project

from nova0.cli.machine import processes
from nova0.controller.image import cleaner
from nova0.controller.image.stores import s3 as s3_store
from tests import ceph
from tests.faults.test_backup_drill import Operator
from tests.waiting import wait_until

pytestmark = pytest.mark.root
LARGE = os.urandom(MIB) * 20  # of three parts


class Bucket:
    """After `left` more bytes to the server, `stalled` is set; then they wait for `goes_on`, or are cut."""

    def __init__(self, gateway):
        self.client, self.name, self.port = gateway.client(), str(uuid.uuid4()), urlsplit(gateway.url).port
        self.left, self.cuts, self.stalled, self.goes_on = float("inf"), True, Event(), Event()
        self.relay = StreamServer(("127.0.0.1", 0), self._relay, spawn=100)
        self.relay.start()
        self.options = gateway.image_options(self.name) | {"s3_url": f"http://127.0.0.1:{self.relay.server_port}"}

    def _relay(self, near, _):
        def back():
            with suppress(OSError):
                while piece := far.recv(65536):
                    near.sendall(piece)

        with socket.create_connection(("127.0.0.1", self.port)) as far, suppress(OSError):
            gevent.spawn(back)
            while piece := near.recv(65536):
                self.left -= len(piece)
                if self.left < 0:
                    self.stalled.set()
                    if self.cuts:
                        return
                    self.goes_on.wait()
                far.sendall(piece)

    def heal(self):
        self.left = float("inf")
        self.goes_on.set()

    def keys(self):
        """Of objects, and of those that are begun."""
        whole = self.client.list_objects_v2(Bucket=self.name).get("Contents", [])
        begun = self.client.list_multipart_uploads(Bucket=self.name).get("Uploads", [])
        return sorted(one["Key"] for one in whole + begun)

    def becomes(self, *ids):
        wait_until(lambda: self.keys() == sorted(ids), f"the bucket has only {ids}", timeout_s=90)


@pytest.fixture(scope="module")
def gateway():
    cluster = ceph.Cluster()
    yield ceph.Gateway(cluster)
    cluster.remove()


@pytest.fixture
def bucket(gateway, options, monkeypatch):
    made = Bucket(gateway)
    options(default_store="s3", **made.options)
    monkeypatch.setattr(cleaner, "IMPORTS_S", 0.1)
    monkeypatch.setattr(cleaner, "IMAGE_STORE_S", 0.1)
    monkeypatch.setattr(s3_store, "TRIES", 1)
    yield made
    made.relay.stop(timeout=0)


def copy(http, image, **more):
    return http.post(f"{V2}/images/{image['id']}/import", {"method": {"name": "copy-image"}} | more)


def copied(http, image, **more):
    """Its stores, and those that failed."""
    answer = copy(http, image, **more)
    assert answer.status_code == 202, answer.text
    wait_until(lambda: not show(http, image)["os_glance_importing_to_stores"], "the copy has ended")
    return show(http, image)["stores"], show(http, image)["os_glance_failed_import"]


@pytest.mark.covers("S031", "S235")
def test_an_upload_goes_there_in_parts_comes_back_checked_and_is_deleted(cloud, bucket, caplog, tmp_path):
    caplog.set_level(logging.DEBUG)
    demo, image, large = cloud.demo, make(cloud.demo), tmp_path / "large"
    assert upload(demo, make(demo), b"the library is loaded").ok
    [other] = bucket.keys()
    large.write_bytes(LARGE * 4)
    tracemalloc.start()
    try:
        with large.open("rb") as file:
            assert upload(demo, image, file).ok
        assert tracemalloc.get_traced_memory()[1] < 50 * MIB
    finally:
        tracemalloc.stop()
    assert show(demo, image)["stores"] == "s3" and image["id"] not in left_on_disk(cloud, image)
    assert bucket.client.head_object(Bucket=bucket.name, Key=image["id"])["ETag"].endswith('-10"')
    assert fetched(cloud, image).content == LARGE * 4
    bucket.client.put_object(Bucket=bucket.name, Key=image["id"], Body=b"other bytes")
    assert "does not match image" in fetched(cloud, image).text
    shown = [cloud.admin.get(V2 + path).text for path in ("/info/stores/detail", f"/images/{image['id']}/locations")]
    assert all(bucket.name in text for text in shown)
    for key in ("s3_access_key", "s3_secret_key"):
        assert bucket.options[key] not in "".join(shown) + caplog.text
    assert demo.delete(f"{V2}/images/{image['id']}").ok
    bucket.becomes(other)


def test_a_store_that_is_down_is_named_and_nothing_is_left_half_done(cloud, bucket, options):
    demo, kept, image, staged = cloud.demo, *(make(cloud.demo) for _ in range(3))
    assert upload(demo, kept, DATA).ok and stage(demo, staged).ok
    bucket.left = 12 * MIB  # in the second part
    answers = [upload(demo, image, LARGE), upload(demo, image, b"x"), begin(demo, staged), fetched(cloud, kept)]
    assert [(one.status_code, "Image store s3" in one.text) for one in answers] == [(503, True)] * 4
    assert (show(demo, image)["status"], left_on_disk(cloud, image)) == ("queued", [])
    assert bucket.keys() == sorted([kept["id"], image["id"]])
    assert begin(demo, staged, all_stores=True, all_stores_must_succeed=False).ok
    assert ended(demo, staged)["status"] == "success"
    assert (show(demo, staged)["stores"], show(demo, staged)["os_glance_failed_import"]) == ("file", "s3")
    assert copied(demo, staged, stores=["s3"], all_stores_must_succeed=False) == ("file", "s3")
    assert demo.get(f"{V2}/images/{staged['id']}/file").content == DATA
    assert demo.delete(f"{V2}/images/{kept['id']}").ok
    bucket.heal()
    bucket.becomes()
    options(s3_secret_key="wrong")
    assert "SignatureDoesNotMatch" in upload(demo, image, b"x").text


@pytest.mark.covers("S235")
def test_an_image_is_in_several_stores_and_counts_in_each(cloud, project, bucket, web, options):
    project.allow(image_size_total=2)
    image, more = make(project), make(project)
    to_file = OCTETS | {"X-Image-Meta-Store": "file"}
    assert project("PUT", f"{V2}/images/{image['id']}/file", data=LARGE[:MIB], headers=to_file).ok
    assert (show(project, image)["stores"], bucket.keys()) == ("file", [])
    assert copy(cloud.demo, image).status_code == 404
    assert [copy(project, image, stores=[name]).status_code for name in ("file", "tape")] == [400, 400]
    assert copied(project, image, all_stores=True) == ("file,s3", "")
    assert stage(project, more, b"x").status_code == 413
    assert project.delete(f"{V2}/stores/file/{image['id']}").ok
    wait_until(lambda: not left_on_disk(cloud, image), "its file is gone")
    assert stage(project, more, bytes(MIB)).ok
    assert copy(project, image, stores=["file"]).status_code == begin(project, more, all_stores=True).status_code == 413
    project.allow(image_size_total=5)
    assert copied(project, image, stores=["file"]) == ("file,s3", "")
    assert [project.delete(f"{V2}/stores/{name}/{image['id']}").status_code for name in ("s3", "file")] == [204, 403]
    assert project.get(f"{V2}/images/{image['id']}/file").content == LARGE[:MIB]
    assert begin(project, more, stores=["s3", "file"]).ok and ended(project, more)["status"] == "success"
    assert show(project, more)["stores"] == "file,s3"
    options(http_store=True)
    far = located(project, web.url())
    assert copied(project, far) == ("http,s3", "")
    bucket.becomes(more["id"], far["id"])


@pytest.mark.once
def test_openstack_client_moves_an_image(cloud, bucket, clients):
    image = make(cloud.demo)
    assert upload(cloud.demo, image, DATA).ok
    assert "s3" in clients.openstack("image", "stores", "list")
    clients.openstack("image", "import", "--method", "copy-image", "--store", "file", "--", image["id"])
    wait_until(lambda: show(cloud.demo, image)["stores"] == "file,s3", "it is copied")
    clients.openstack("image", "delete", "--store", "s3", image["id"])
    bucket.becomes()
    assert cloud.demo.get(f"{V2}/images/{image['id']}/file").content == DATA


@pytest.mark.parametrize("data", [DATA, LARGE], ids=["whole", "in parts"])
def test_an_image_that_is_deleted_on_its_way_there_leaves_nothing(cloud, bucket, data):
    image = make(cloud.demo)
    bucket.left, bucket.cuts = 50_000, False
    sending = gevent.spawn(upload, cloud.demo, image, data)
    assert bucket.stalled.wait(20) and cloud.demo.delete(f"{V2}/images/{image['id']}").ok
    cloud.controller.upkeep.once()
    bucket.heal()
    assert sending.get().status_code == 410
    bucket.becomes()
    assert left_on_disk(cloud, image) == []


def test_bytes_count_while_they_are_on_their_way_there(cloud, project, bucket):
    project.allow(image_size_total=1)
    bucket.left, bucket.cuts = 50_000, False
    sending = gevent.spawn(upload, project, make(project), bytes(MIB))
    assert bucket.stalled.wait(20)
    more = stage(project, make(project), bytes(MIB))
    bucket.heal()
    assert (sending.get().status_code, more.status_code) == (204, 413)


@pytest.mark.covers("S234")
def test_an_object_is_imported_by_its_signed_url_and_never_with_the_clouds_keys(cloud, bucket, web, options):
    theirs, image = make(cloud.stranger), make(cloud.demo)
    assert upload(cloud.stranger, theirs, DATA).ok
    options(download_ports=[bucket.port])
    url = bucket.client.generate_presigned_url("get_object", {"Bucket": bucket.name, "Key": theirs["id"]})
    by_name = {"url": f"s3://{bucket.name}/{theirs['id']}"}
    assert cloud.demo.post(f"{V2}/images/{image['id']}/locations", by_name).status_code == 400
    assert begin(cloud.demo, image, url.partition("?")[0]).ok and "403" in ended(cloud.demo, image)["message"]
    assert begin(cloud.demo, image, url).ok and ended(cloud.demo, image)["status"] == "success"
    assert fetched(cloud, image).content == DATA


@pytest.mark.once
@pytest.mark.covers("S031", "S032", "S093", "S235")
@pytest.mark.full
def test_servers_boot_from_s3_and_http_and_their_snapshots_land_in_s3(bucket, web, tmp_path):
    """With the real processes and their file of options; then a backup, and a controller that dies in an upload."""
    cloud, state = Operator(tmp_path), tmp_path / "lab1"
    allowed = {"download_hosts": "127.0.0.1", "download_networks": "127.0.0.1", "download_ports": web.port}
    wanted = bucket.options | allowed | {"default_store": "s3", "http_store": True}
    lines = "".join(f"{name} = {value}\n" for name, value in wanted.items())
    (tmp_path / "nova0.conf").write_text(f"[fake]\nfetch_images = true\n[api]\napi_workers = 1\n[image]\n{lines}")

    def new_image():
        return demo("POST", f"{V2}/images", {"disk_format": "raw", "container_format": "bare"})["id"]

    def at_url():
        demo("POST", f"{V2}/images/{(image := new_image())}/locations", {"url": web.url(OK + b"\r\n" + DATA)})
        wait_until(lambda: demo("GET", f"{V2}/images/{image}")["status"] == "active", "it is active")
        return image

    def forget():
        wait_until(lambda: not list(state.glob("images/*.part")), "all is in the cache")
        for file in cached(state):
            file.unlink()

    def act(action, status, body=None):
        answer = demo("POST", f"/v2.1/servers/{server}/action", {action: body})
        cloud.rested(demo, server, status)
        return answer

    try:
        cloud.up()
        demo, [tiny] = cloud.user("demo"), bucket.keys()
        changed, in_http, in_s3 = at_url(), at_url(), new_image()
        demo("PUT", f"{V2}/images/{in_s3}/file", data=DATA, headers=OCTETS)
        web.answers[0] = OK + b"\r\n" + DATA[::-1]
        forget()
        for image in (in_http, in_s3):
            server = cloud.boot(demo, "s", imageRef=image)
            assert (state / "images/_base" / image).read_bytes() == DATA
        failed = cloud.boot(demo, "s", imageRef=changed, status="ERROR")
        assert "does not match image" in demo("GET", f"/v2.1/servers/{failed}")["server"]["fault"]["message"]
        assert not list(state.glob(f"images/**/{changed}*"))

        snapshot = act("createImage", "ACTIVE", {"name": "copy"})["image_id"]
        landed = bucket.client.get_object(Bucket=bucket.name, Key=snapshot)["Body"].read()
        assert hashlib.sha512(landed).hexdigest() == demo("GET", f"{V2}/images/{snapshot}")["os_hash_value"]
        act("shelve", "SHELVED_OFFLOADED")
        assert len(bucket.keys()) == 4
        forget()
        act("unshelve", "ACTIVE")
        bucket.becomes(tiny, in_s3, snapshot)
        demo("DELETE", f"{V2}/images/{snapshot}")
        bucket.becomes(tiny, in_s3)

        bucket.left, bucket.cuts = 12 * MIB, False
        cut = f"{V2}/images/{new_image()}/file"
        sending = gevent.spawn(pytest.raises, OSError, demo, "PUT", cut, data=LARGE, headers=OCTETS)
        assert bucket.stalled.wait(20) and len(bucket.keys()) == 3
        os.kill(processes.holder(state, "controller"), signal.SIGKILL)
        sending.get()
        bucket.heal()
        bucket.becomes(tiny, in_s3)

        backup = str(tmp_path / "nova0.tar")
        for words in (("backup", backup), ("restore", backup, "--yes")):
            printed = cloud.nova0("lab1", *words)
            for name in ("s3", "http"):
                assert f"not in the backup: the data of 2 images in the image store {name}" in printed
            assert " is missing" not in printed
        found = {one["subject"]: one for one in json.loads(cloud.nova0("lab1", "doctor", "--fake", "--json"))}
        assert (found["image store s3"]["level"], found["image store s3"]["found"][-3:]) == ("ok", ": 2")
        assert not any(bucket.options["s3_secret_key"] in log.read_text() for log in state.glob("log/*.log"))
    finally:
        cloud.down()
