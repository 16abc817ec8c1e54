"""What a tenant who has read the image service's code would try."""

import shutil
import socket
import ssl
from contextlib import suppress

import gevent
import pytest
from gevent.event import Event
from gevent.server import StreamServer
from test_image import V2, change, left_on_disk, make, show, upload
from test_image_import import DATA, OK, begin, endless, failure
from test_image_import import options as options
from test_image_import import web as web
from test_image_quotas import MIB

from nova0.controller import tls
from nova0.controller.image import storage
from nova0.system import atomic_file, free_space
from tests.waiting import wait_until


def test_an_image_that_is_made_private_leaves_the_compute_list_of_its_members(cloud):
    image, member = make(cloud.demo), cloud.stranger.project_id
    members = f"{V2}/images/{image['id']}/members"
    assert cloud.demo.post(members, {"member": member}).ok
    assert cloud.stranger.put(f"{members}/{member}", {"status": "accepted"}).ok
    assert image["id"] in cloud.stranger.get("/v2.1/images/detail").text
    assert change(cloud.demo, image, {"op": "replace", "path": "/visibility", "value": "private"}).ok
    assert image["id"] not in cloud.stranger.get("/v2.1/images/detail").text


@pytest.mark.once
@pytest.mark.parametrize("where", ["handshake", "answer"])
def test_a_server_that_drips_one_record_of_tls_is_left_in_time(cloud, web, options, tmp_path, monkeypatch, where):
    files, context = tls.ensure(tmp_path, ["127.0.0.1"]), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(files.certificate, files.key)
    monkeypatch.setenv("SSL_CERT_FILE", str(files.ca))

    def drip(sock, _):
        with suppress(OSError), socket.socket(fileno=socket.dup(sock.fileno())) as bare:
            speaking = context.wrap_socket(sock, server_side=True) if where == "answer" else sock
            speaking.recv(65536)
            for piece in endless(b"\x17\x03\x03\x3f\xff" if where == "answer" else b"\x16\x03\x03\x3f\xff", b"\0"):
                bare.sendall(piece)
                gevent.sleep(0.005)

    server = StreamServer(("127.0.0.1", 0), drip, spawn=1)
    server.start()
    options(import_timeout_s=1, download_ports=[server.server_port])
    try:
        assert "import_timeout_s" in failure(cloud, cloud.demo, f"https://127.0.0.1:{server.server_port}/")
    finally:
        server.stop(timeout=0)


def test_no_second_upload_begins_while_the_first_is_being_recorded(cloud, monkeypatch):
    """It would put other bytes under an active image, and then take them away."""
    image, renamed, recorded = make(cloud.demo), Event(), Event()
    offload = storage.offload

    def slowly(function, *args):
        if function is atomic_file.sync_folder and not renamed.is_set():
            renamed.set()
            recorded.wait(20)
        return offload(function, *args)

    monkeypatch.setattr(storage, "offload", slowly)
    first = gevent.spawn(upload, cloud.demo, image, DATA)
    assert renamed.wait(20)
    second = upload(cloud.demo, image, b"other bytes")
    recorded.set()
    assert (first.get().status_code, second.status_code) == (204, 409)
    assert cloud.demo.get(f"{V2}/images/{image['id']}/file").content == DATA


def test_bytes_of_unknown_length_leave_room_for_the_store(cloud, web, monkeypatch):
    folder, usage = storage.folder(cloud.services.state_dir), shutil.disk_usage("/")
    reserve = max(64 * MIB, free_space.reserve_of(usage.total))

    def small_disk(_):
        return usage._replace(free=reserve + 2 * MIB - sum(part.stat().st_size for part in folder.glob("*.part")))

    monkeypatch.setattr(shutil, "disk_usage", small_disk)
    image = make(cloud.demo)
    assert "image storage is full" in failure(cloud, cloud.demo, web.url(OK + b"\r\n" + bytes(8 * MIB)), image)


def test_what_a_dead_controller_was_receiving_does_not_stay_outside_of_the_quota(cloud, web):
    dead, alive = make(cloud.demo), make(cloud.demo)
    assert begin(cloud.demo, alive, web.url([OK + b"\r\nabc"])).ok
    wait_until(lambda: f"{alive['id']}.part" in left_on_disk(cloud, alive), "its bytes come")
    for ending in ("part", "lock", "coming"):  # the start has queued the image again
        storage.path(cloud.services.state_dir, f"{dead['id']}.{ending}").write_bytes(DATA)
    cloud.controller.upkeep.once()
    assert left_on_disk(cloud, dead) == []
    assert show(cloud.demo, alive)["status"] == "importing" and f"{alive['id']}.part" in left_on_disk(cloud, alive)
    assert cloud.demo.delete(f"{V2}/images/{alive['id']}").ok
