"""Consoles under attack by members, strangers, other sites' pages and hosts."""

import gc
import logging
import socket
import subprocess
import sys
import tracemalloc
from urllib.parse import urlsplit

import gevent
import pytest
from gevent.event import Event
from test_consoles import BARS, SIZE, address, ask, status
from test_consoles import server as server
from test_consoles import stack as stack

from nova0 import websocket
from nova0.controller.compute.consoles import access
from nova0.host.consoles import screenshot
from nova0.host.virt import consoles as virt_consoles
from nova0.host.virt import fake_consoles
from tests.timing import Cost, also_timed
from tests.viewers import Viewer
from tests.waiting import wait_until

FLOOD = """
import select, socket, sys
connection, frames = socket.socket(fileno=0), bytes.fromhex(sys.argv[1]) * 100_000
while True:
    left = memoryview(frames)
    while left:
        select.select([], [connection], [])
        left = left[connection.send(left):]
"""


@pytest.mark.parametrize("frame", ["828000000000", "8a8000000000"], ids=["empty", "pong"])
@also_timed
def test_frames_that_say_nothing_hold_nobody_else(cloud, server, stack, frame, timed):
    with Viewer(address(cloud.demo, server)) as viewer:
        words = ["timeout", "1", sys.executable, "-c", FLOOD, frame]
        with subprocess.Popen(words, stdin=viewer.socket.fileno()) as flood, Cost(timed) as cost:
            longest_s = 0.0
            while flood.poll() is None:
                began = cost.reading()
                gevent.sleep(0.01)
                longest_s = max(longest_s, cost.reading() - began)
        viewer.socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, bytes([1, 0, 0, 0, 0, 0, 0, 0]))
    # Counting slows the reader, so a reader that never yields makes fewer calls during the flood.
    assert flood.returncode == 124 and longest_s < (0.15 if timed else 0.03)


def test_a_name_that_is_rebound_to_the_cloud_is_another_site(cloud, server, stack):
    url, port = address(cloud.demo, server), urlsplit(cloud.url).port

    def by(name, scheme="http"):
        connection = socket.create_connection(("127.0.0.1", port))
        return status(url.replace("127.0.0.1", name), connection=connection, Origin=f"{scheme}://{name}:{port}")

    assert [by("evil.example"), by("127.0.0.1.evil.example")] == [403, 403]
    assert [by("localhost"), by("192.0.2.1"), by("[::1]"), by("proxy.example", "https")] == [101] * 4


def test_strangers_write_no_lines_of_their_own_into_the_log(cloud, server, caplog):
    caplog.set_level(logging.INFO, "nova0")
    url = address(cloud.demo, server)
    assert status(url + "0", Origin="https://stranger.example") == status(url, Origin="https://horizon.example") == 403
    assert "horizon.example" in caplog.text and "stranger.example" not in caplog.text


def test_a_member_learns_no_hosts_name(cloud, compute, stack):
    server = compute.boot("somewhere")
    url, picture = address(cloud.demo, server), f"/nova0/v1/servers/{server}/screenshot"

    def refusal():
        with pytest.raises(websocket.Refused) as refused:
            Viewer(url)
        return refused.value.body.decode()

    with Viewer(url) as viewer:
        compute.act(server, "os-stop")
        reasons = [viewer.why_it_ends()]
    compute.wait(server, "SHUTOFF")
    reasons += [refusal(), cloud.demo.get(picture).text]
    assert "lab1" in cloud.admin.get(picture).text
    compute.act(server, "os-start")
    compute.wait(server, "ACTIVE")
    with Viewer(url) as viewer, compute.away():
        reasons += [
            viewer.why_it_ends(),
            refusal(),
            cloud.demo.get(picture).text,
            ask(cloud.demo, server, "serial").text,
        ]
    assert all(reasons) and [one for one in reasons if "lab1" in one] == []


def test_what_a_host_gives_for_a_picture_is_one(cloud, server, monkeypatch):
    monkeypatch.setattr(screenshot, "take", lambda *_: b"<script>alert(1)</script>")
    answer = cloud.demo.get(f"/nova0/v1/servers/{server}/screenshot")
    assert answer.status_code == 503 and "alert" not in answer.text


@pytest.mark.parametrize("who_notices", [access, virt_consoles], ids=["controller", "host"])
def test_a_screen_that_takes_nothing_holds_no_session(cloud, server, stack, monkeypatch, who_notices):
    monkeypatch.setattr(fake_consoles, "_screen", lambda connection: done.wait())
    monkeypatch.setattr(who_notices, "TAKEN_WITHIN_S", 0.2)
    done = Event()
    stack.callback(done.set)
    with Viewer(address(cloud.demo, server, "novnc")) as viewer:
        for _ in range(3000):  # more than a stream has under way
            viewer.send(bytes(100))
        assert "the server is not accepting console input" in viewer.why_it_ends()


def test_a_token_of_another_project_leads_to_its_own_server_alone(cloud, compute, server, stack):
    theirs = address(cloud.stranger, compute.boot("the-strangers", cloud.stranger))
    mine = stack.enter_context(Viewer(address(cloud.demo, server)))
    with Viewer(f"{theirs}&server_id={server}") as stranger:
        for viewer, words in ((stranger, b"evil"), (mine, b"mine"), (stranger, b"more")):
            viewer.send(words)
            assert viewer.read(4) == words


@pytest.mark.parametrize("action", ["rebuild", "shelve", "delete"])
def test_sessions_that_open_while_a_guest_is_taken_away_end_with_it(cloud, compute, stack, action):
    server = compute.boot(f"to-{action}")
    url, viewers = address(cloud.demo, server), []

    def keep_opening():
        for _ in range(40):
            try:
                viewers.append(stack.enter_context(Viewer(url)))
            except websocket.Refused as refused:
                assert refused.status in (401, 404, 409)
                return

    first = stack.enter_context(Viewer(url))
    opening = gevent.spawn(keep_opening)
    if action == "delete":
        cloud.demo.delete(f"/v2.1/servers/{server}")
    else:
        image = cloud.demo.get(f"/v2.1/servers/{server}").json()["server"]["image"]["id"]
        compute.act(server, action, {"imageRef": image} if action == "rebuild" else None)
    compute.wait(server, {"rebuild": "ACTIVE", "shelve": "SHELVED_OFFLOADED", "delete": "gone"}[action])
    opening.get()
    assert "stopped or moved" in first.why_it_ends()
    if action != "rebuild":  # there the later ones are the new guest's
        assert all(viewer.why_it_ends() for viewer in viewers)
    assert status(url) == {"rebuild": 101, "shelve": 409, "delete": 401}[action]


@pytest.mark.covers("S323")
def test_rfb_is_the_same_however_messages_cut_it(cloud, server, stack):
    with Viewer(address(cloud.demo, server, "novnc")) as viewer:

        def bytewise(data):
            for at in range(len(data)):
                viewer.opened._say(websocket.BytesMessage(data[at : at + 1], message_finished=at % 3 == 0))
                viewer.opened._say(websocket.Ping(b"between"))

        viewer.send = bytewise
        assert viewer.handshake() == SIZE and viewer.picture(*SIZE) == BARS


@pytest.mark.covers("S315")
def test_sessions_that_have_ended_hold_no_memory(cloud, compute, server, stack):
    urls = [address(cloud.demo, server, wanted) for wanted in ("novnc", "serial")]

    def held_after(rounds):
        for _ in range(rounds):
            with Viewer(urls[0]) as screen, Viewer(urls[1]) as line:
                screen.ask_for_picture(*screen.handshake())
                line.send(bytes(100_000))
                assert screen.read(1) and line.read(1)
        wait_until(lambda: not compute.host.consoles.slots.taken)
        gc.collect()
        return tracemalloc.get_traced_memory()[0]

    held_after(1)
    tracemalloc.start()
    stack.callback(tracemalloc.stop)
    before = held_after(2)
    between = held_after(10)  # a table of the process may grow once; a leak shows both times
    assert min(between - before, held_after(10) - between) < 20 * 20_000
