"""Consoles of fake guests, from the API's address through the proxy and the host: who gets in, and what is left."""

import contextlib
import gc
import logging
import os
import re
import socket
import ssl
import time
from urllib.parse import urljoin, urlsplit

import gevent
import pytest
from served import Http

from nova0 import config, websocket
from nova0.config import CONF
from nova0.controller import tls
from nova0.controller.api.http.server import listen
from nova0.controller.compute.consoles import streams, tokens
from nova0.controller.db.compute_tables import InstanceRow
from nova0.host.consoles import serial
from nova0.host.virt import fake_consoles
from nova0.processes.api_ports import Place
from nova0.processes.api_workers.pool import Pool
from nova0.processes.api_workers.shared import Settings
from nova0.system.tasks import Tasks
from tests import stores
from tests.viewers import Viewer, read_png, target, token_of
from tests.waiting import wait_until

SIZE = (fake_consoles.WIDTH, fake_consoles.HEIGHT)
BARS = b"".join(bytes(255 * on for on in bar) * (SIZE[0] // 4) for bar in fake_consoles.BARS) * SIZE[1]
PROTOCOLS = {"novnc": "vnc", "serial": "serial"}


@pytest.fixture(scope="module")
def server(compute):
    return compute.boot("watched")


@pytest.fixture
def stack(compute):
    with contextlib.ExitStack() as stack:
        yield stack
    wait_until(lambda: not compute.host.consoles.slots.taken)


@pytest.fixture
def option(stack):
    def set_to(group, name, value):
        CONF.set_override(name, value, group=group)
        stack.callback(CONF.clear_override, name, group=group)

    return set_to


def ask(http, server, wanted, protocol=None, version="2.6"):
    body = {"remote_console": {"protocol": protocol or PROTOCOLS[wanted], "type": wanted}}
    return http.post(f"/v2.1/servers/{server}/remote-consoles", body, version=version)


def address(http, server, wanted="serial"):
    answer = ask(http, server, wanted)
    assert answer.status_code == 200, answer.text
    return answer.json()["remote_console"]["url"]


def status(url, **how):
    """Of the handshake; a console that opens must answer."""
    try:
        with Viewer(url, **how) as viewer:
            viewer.send(b"x")
            assert viewer.read(1) == b"x"
    except websocket.Refused as refused:
        return refused.status
    return 101


@pytest.mark.covers("S008", "S017", "S313", "S314", "S323", "S327", "S099", "S322")
def test_the_address_of_a_screen_leads_to_its_picture(cloud, compute, server, stack):
    old = compute.act(server, "os-getVNCConsole", {"type": "novnc"}, version="2.5").json()["console"]
    assert old["type"] == "novnc"
    for url in (old["url"], address(cloud.demo, server, "novnc")):
        assert url.startswith(cloud.url + "/")
        with Viewer(url) as viewer:
            assert viewer.handshake() == SIZE and viewer.picture(*SIZE) == BARS
    shot = cloud.demo.get(f"/nova0/v1/servers/{server}/screenshot")
    assert shot.headers["Content-Type"] == "image/png" and read_png(shot.content) == (*SIZE, BARS)


@pytest.mark.covers("S008")
def test_the_page_has_all_that_it_loads_and_no_script_of_its_own_text(cloud, server):
    url = address(cloud.demo, server, "novnc")
    page = cloud.nobody.session.get(url)
    policy = page.headers["Content-Security-Policy"]
    assert {"default-src 'none'", "script-src 'self'", "style-src 'self'"} <= set(policy.split("; "))
    assert page.headers["Referrer-Policy"] == "no-referrer" and token_of(url) not in page.text
    assert not re.search(r"<script[^>]*>[^<]|<style| style=| on\w+=", page.text)
    waiting, seen = [urljoin(url, name) for name in re.findall(r'(?:src|href)="([\w./]+)"', page.text)], set()
    while waiting:
        if (one := waiting.pop()) not in seen:
            seen.add(one)
            answer = cloud.nobody.session.get(one)
            assert answer.status_code == 200, one
            assert one.endswith(".js") == answer.headers["Content-Type"].startswith("text/javascript")
            waiting += [urljoin(one, name) for name in re.findall(r"""from ["'](\.[^"']+)["']""", answer.text)]
    assert len(seen) > 40
    assert cloud.nobody.session.get(url, headers={"If-None-Match": page.headers["ETag"]}).status_code == 304
    for name in ("%2e%2e/%2e%2e/nova0/consoles.py", "%2fetc/passwd", "novnc"):
        assert cloud.nobody.get(f"/nova0/v1/console/{name}").status_code == 404


@pytest.mark.covers("S016", "S311")
def test_all_viewers_of_a_serial_console_see_what_one_types(cloud, compute, server, stack):
    old = compute.act(server, "os-getSerialConsole", {"type": "serial"}, version="2.5").json()["console"]["url"]
    assert old.startswith("ws://")
    with Viewer(old) as first:
        second = stack.enter_context(Viewer(address(cloud.demo, server)))
        first.send(b"")
        first.send(b"one\r")
        assert first.read(5) == second.read(5) == b"one\r\n"
    second.opened._say(websocket.TextMessage("zwölf"))
    assert second.read(6) == "zwölf".encode()


@pytest.mark.covers("S009", "S010", "S320", "S326", "S169", "S322")
def test_other_types_are_refused_as_by_a_nova_without_them(cloud, server):
    for wanted, protocol in (("xvpvnc", "vnc"), ("spice-html5", "spice"), ("rdp-html5", "rdp"), ("webmks", "mks")):
        answer = ask(cloud.demo, server, wanted, protocol, "2.8")
        assert (answer.status_code, f"Unavailable console type {wanted}." in answer.text) == (400, True)
    assert ask(cloud.demo, server, "novnc", "serial").status_code == 400
    assert cloud.demo.get(f"/v2.1/servers/{server}/consoles").status_code == 410


@pytest.mark.covers("S007", "S008", "S314")
def test_wrong_and_expired_tokens_and_those_of_another_client_are_refused(cloud, server, stack, monkeypatch):
    url = address(cloud.demo, server)
    assert [status(url + "0"), status(url.partition("?")[0] + "?token=")] == [401, 401]
    assert [status(url, source="127.0.0.2"), status(url), status(url, source="127.0.0.2")] == [101, 403, 101]
    for later_s, wanted in ((590, 101), (601, 401)):
        monkeypatch.setattr(tokens, "now", lambda later_s=later_s: time.time() + later_s)
        assert status(url, source="127.0.0.2") == wanted


def test_a_refusal_has_no_body_that_could_be_taken_for_a_consoles_bytes(cloud):
    with socket.create_connection(("127.0.0.1", urlsplit(cloud.url).port)) as connection:
        with pytest.raises(websocket.Refused) as refused:
            websocket.connect(connection, "here", "/nova0/v1/console/websocket?token=none", {})
        assert (refused.value.status, refused.value.body, connection.recv(1)) == (401, b"", b"")


def test_another_project_and_a_reader_get_nothing(cloud, server):
    about = f"/v2.1/os-console-auth-tokens/{token_of(address(cloud.demo, server))}"
    for http, wanted in ((cloud.stranger, 404), (cloud.reader, 403), (cloud.nobody, 401)):
        assert ask(http, server, "serial").status_code == wanted
        assert http.get(f"/nova0/v1/servers/{server}/screenshot").status_code == wanted
    assert status(f"{cloud.url}/nova0/v1/console/websocket?token={cloud.stranger.token[:200]}") == 401
    assert cloud.demo.get(about, version="2.31").status_code == 403
    shown = {"instance_uuid": server, "host": "lab1", "port": 0, "internal_access_path": None}
    assert cloud.admin.get(about, version="2.31").json() == {"console": shown}
    assert cloud.admin.get(about, version="2.99").json() == {"console": shown | {"tls_port": None}}
    assert [cloud.admin.get(about).status_code, cloud.admin.get(about + "0", version="2.31").status_code] == [400, 404]


def test_pages_of_other_sites_are_refused_and_use_no_token_up(cloud, server, option):
    url = address(cloud.demo, server)
    for origin in ("https://horizon.example", "null", "http://127.0.0.1:1", cloud.url + ".example", ""):
        assert status(url, source="127.0.0.2", Origin=origin) == 403, origin
    assert status(url, Origin=cloud.url) == 101
    option("console", "allowed_origins", ["https://horizon.example", "other.example"])
    origins = ("https://horizon.example", "http://other.example:8080", "http://horizon.example")
    assert [status(url, Origin=origin) for origin in origins] == [101, 101, 403]


def test_of_those_who_come_at_once_with_a_token_for_one_use_one_gets_in(cloud, server, option):
    option("consoleauth", "one_use", True)
    url = address(cloud.demo, server)
    assert sorted(one.get() for one in [gevent.spawn(status, url) for _ in range(4)]) == [101, 401, 401, 401]


def test_a_session_outlives_its_token_unless_that_is_enforced(cloud, server, stack, option):
    option("consoleauth", "token_ttl", 1)
    stays = stack.enter_context(Viewer(address(cloud.demo, server)))
    stays.send(b"a")
    assert stays.read(1) == b"a"
    option("consoleauth", "enforce_session_timeout", True)
    with Viewer(address(cloud.demo, server)) as ends:
        assert "expired" in ends.why_it_ends()
    stays.send(b"b")
    assert stays.read(1) == b"b"


@pytest.mark.covers("S007")
def test_sessions_end_when_their_server_stops_and_tokens_when_it_is_deleted(cloud, compute, stack):
    server = compute.boot("short-lived")
    urls = [address(cloud.demo, server, wanted) for wanted in PROTOCOLS]
    viewers = [stack.enter_context(Viewer(url)) for url in urls]
    compute.act(server, "os-stop")
    assert all("stopped or moved" in viewer.why_it_ends() for viewer in viewers)
    compute.wait(server, "SHUTOFF")
    assert status(urls[1]) == cloud.demo.get(f"/nova0/v1/servers/{server}/screenshot").status_code == 409
    compute.act(server, "os-start")
    compute.wait(server, "ACTIVE")
    assert status(urls[1]) == 101
    cloud.store.write(lambda: InstanceRow.change({"uuid": server}, task_state="migrating"))
    assert ask(cloud.demo, server, "serial").status_code == 409
    cloud.store.write(lambda: InstanceRow.change({"uuid": server}, task_state=None))
    cloud.demo.delete(f"/v2.1/servers/{server}")
    compute.wait(server, "gone")
    assert status(urls[1]) == 401
    assert not cloud.store.read(lambda: tokens.ConsoleTokenRow.where("server_id = ?", server))


def test_a_server_has_only_so_many_tokens_and_none_is_in_the_log_or_the_store(cloud, server, monkeypatch, caplog):
    caplog.set_level(logging.INFO, "nova0")
    monkeypatch.setattr(tokens, "PER_SERVER_MOST", 3)
    urls = [address(cloud.demo, server, wanted) for wanted in ("serial", "serial", "serial", "novnc")]
    assert [status(url) for url in urls[:3]] == [401, 101, 101]
    cloud.nobody.session.get(urls[3])
    cloud.admin.get(f"/v2.1/os-console-auth-tokens/{token_of(urls[3])}", version="2.31")
    wait_until(lambda: "os-console-auth-tokens" in caplog.text)
    kept = caplog.text + str(cloud.store.read(lambda: list(tokens.ConsoleTokenRow.select().dicts())))
    assert "vnc.html" in kept and not any(token_of(url) in kept for url in urls)


@pytest.mark.covers("S316", "S317", "S318", "S319", "S320", "S321", "S322")
def test_novas_options_are_taken(cloud, server, stack, tmp_path):
    def configured(*lines):
        (tmp_path / "nova0.conf").write_text("\n".join(["[DEFAULT]", *lines]))
        config.load([str(tmp_path / "nova0.conf")])

    stack.callback(config.load, [])
    before = address(cloud.demo, server, "novnc")
    configured(
        "novncproxy_base_url = https://edge.example/cloud/vnc.html",
        *("vncserver_listen = 0.0.0.0", "vncserver_proxyclient_address = 192.0.2.7", "novncproxy_host = 0.0.0.0"),
        *("novncproxy_port = 6080", "xvpvncproxy_host = ::", "xvpvncproxy_port = 6081", "xvpvncproxy_base_url = x"),
        *("[serial_console]", "base_url = wss://edge.example/cloud/websocket"),
    )
    assert None not in dict(CONF.vnc).values()
    url = address(cloud.demo, server, "novnc")
    assert url.startswith("https://edge.example/cloud/vnc.html?") and target(url).startswith("/cloud/websocket?token=")
    assert address(cloud.demo, server).startswith("wss://edge.example/cloud/websocket?token=")
    configured("vnc_enabled = false")
    assert [ask(cloud.demo, server, wanted).status_code for wanted in PROTOCOLS] == [400, 200]
    assert status(before) == cloud.demo.get(f"/nova0/v1/servers/{server}/screenshot").status_code == 501


def test_a_viewer_that_reads_nothing_slows_nobody_and_is_not_kept_for(cloud, compute, server, stack):
    url, piece = address(cloud.demo, server), b"x" * (1 << 16)
    stalled, reading = (stack.enter_context(Viewer(url)) for _ in range(2))
    for _ in range(400):
        reading.send(piece)
        assert reading.read(len(piece)) == piece
    reading.send(b"end")
    assert reading.read(3) == b"end"
    assert len(stalled.until(b"end")) < 300 * len(piece)


def test_typing_that_the_guest_does_not_read_ends_its_session(cloud, server, stack, monkeypatch):
    monkeypatch.setattr(fake_consoles, "_echo", lambda connection: connection.recv(1) and gevent.sleep(1))
    monkeypatch.setattr(serial, "TAKEN_WITHIN_S", 0.1)
    with Viewer(address(cloud.demo, server)) as viewer:
        viewer.send(bytes(1 << 20))
        assert "does not read its serial console" in viewer.why_it_ends()


def test_a_viewer_that_reads_nothing_for_long_is_closed(cloud, compute, server, stack, monkeypatch):
    monkeypatch.setattr(websocket, "STALLED_S", 0.2)
    viewer = stack.enter_context(Viewer(address(cloud.demo, server, "novnc")))
    viewer.handshake()
    for _ in range(200):
        viewer.ask_for_picture(*SIZE)
    wait_until(lambda: not compute.host.consoles.slots.taken)


def held():
    gc.collect()
    greenlets = sum(isinstance(one, gevent.Greenlet) and not one.dead for one in gc.get_objects())
    return len(os.listdir("/proc/self/fd")), greenlets


@pytest.mark.covers("S315")
def test_a_hundred_sessions_are_shared_fairly_and_leave_nothing(cloud, compute, server, stack, monkeypatch):
    theirs = compute.boot("theirs", cloud.stranger)
    mine = [address(cloud.demo, server, wanted) for wanted in PROTOCOLS]
    other = address(cloud.stranger, theirs)
    third = address(cloud.admin, compute.boot("third", cloud.admin))
    before = held()
    viewers = [stack.enter_context(Viewer(mine[number % 2])) for number in range(64)]
    assert status(mine[1]) == 429
    viewers += [stack.enter_context(Viewer(other)) for _ in range(32)]
    assert status(other) == 429
    viewers += [stack.enter_context(Viewer(third)) for _ in range(4)]
    for viewer in viewers[:64:2]:
        assert viewer.handshake() == SIZE
    viewers[64].send(b"all")
    assert {viewer.read(3) for viewer in viewers[64:96]} == {b"all"}
    assert held()[0] > before[0] + 100
    for number, viewer in enumerate(viewers):
        if number % 3:  # the others go without a word
            viewer.opened.close()
        viewer.socket.close()
    wait_until(lambda: all(now <= then for now, then in zip(held(), before, strict=True)))
    monkeypatch.setattr(streams, "SESSIONS_MOST", 2)
    stack.enter_context(Viewer(mine[1]))
    assert [status(mine[1]), status(other)] == [429, 101]


@pytest.mark.covers("S325", "S321")
def test_through_an_api_worker_and_tls(cloud, compute, server, stack, tmp_path):
    config.load([])
    files, listener, folder = tls.ensure(tmp_path, ["127.0.0.1"]), listen("127.0.0.1", 0), cloud.services.state_dir
    url, store = f"https://127.0.0.1:{listener.getsockname()[1]}", stores.location(folder / "store.sqlite")
    places = [Place("", 0, (files.certificate, files.key))]
    pool = Pool(
        cloud.services,
        [listener],
        Settings(count=1, store=store, state_dir=folder, public_url=url, places=places),
        Tasks(),
    )
    stack.callback(pool.stop)
    pool.start()
    http = Http(url, cloud.demo.token)
    http.session.verify = str(tmp_path / "ca.pem")
    assert address(http, server).startswith("wss://")
    screen, context = address(http, server, "novnc"), ssl.create_default_context(cafile=tmp_path / "ca.pem")
    connection = context.wrap_socket(socket.create_connection(listener.getsockname()), server_hostname="127.0.0.1")
    with Viewer(screen, connection=connection) as viewer:
        assert viewer.handshake() == SIZE and viewer.picture(*SIZE) == BARS
    wait_until(lambda: not compute.host.consoles.slots.taken)
    assert status(screen.replace(url, cloud.url), source="127.0.0.2") == 403
    assert read_png(http.get(f"/nova0/v1/servers/{server}/screenshot").content) == (*SIZE, BARS)
