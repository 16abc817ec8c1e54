"""`nova0 tunnel` into a guest: from a program's pipes through the API and the guest's host to a port that listens."""

import contextlib
import hashlib
import json
import os
import socket
import ssl
import subprocess
import sys
from types import SimpleNamespace

import gevent
import pytest
from gevent.event import Event
from served import PASSWORD

from nova0 import config, websocket
from nova0.cli.cloud import clouds
from nova0.controller import tls
from nova0.controller.api.application import make_app
from nova0.controller.api.http.server import listen, serve
from nova0.host.exposure import tunnels
from nova0.processes.api_ports import Place
from nova0.processes.api_workers.pool import Pool
from nova0.processes.api_workers.shared import Settings
from nova0.system.tasks import Tasks
from tests import stores
from tests.waiting import wait_until

MIB = 1 << 20


class Near(socket.socket):
    """Whatever address is named, the guest listens on loopback."""

    def connect(self, where):
        super().connect(("127.0.0.1", where[1]))


class Tunnel:
    """`nova0 tunnel` under way: `sends` and `reads` are its two pipes."""

    def __init__(self, words, environment):
        self.process = subprocess.Popen(
            words, env=environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE
        )

    def sends(self, data, last=False):
        self.process.stdin.write(data)
        self.process.stdin.flush()
        if last:
            self.process.stdin.close()

    def reads(self, count=-1):
        return self.process.stdout.read(count)

    def ends(self):
        """Its exit code and what it errors of it."""
        with gevent.Timeout(20, AssertionError("nova0 tunnel does not end")):
            errors = self.process.stderr.read().decode()
            return self.process.wait(), errors


@pytest.fixture
def server(compute, monkeypatch):
    """A server whose ports are those of this machine."""
    reach = SimpleNamespace(socket=lambda: Near(socket.AF_INET, socket.SOCK_STREAM))
    monkeypatch.setattr(compute.host.networks.driver, "namespace", lambda network_id: reach)
    made = compute.boot("guest", networks=[{"uuid": compute.network_id}])
    yield made
    assert compute.cloud.demo.delete(f"/v2.1/servers/{made}").status_code == 204
    compute.wait(made, "gone")


@pytest.fixture
def stack():
    with contextlib.ExitStack() as stack:
        yield stack


@pytest.fixture
def guest(stack):
    """guest(says) listens; `says(connection)` runs for each that comes. Returns the port."""

    def listening(says):
        listener = stack.enter_context(socket.create_server(("127.0.0.1", 0)))

        def accept():
            while True:
                connection, _ = listener.accept()
                serving.append(gevent.spawn(run, connection))

        def run(connection):
            with connection, contextlib.suppress(OSError):
                says(connection)

        serving = [gevent.spawn(accept)]
        stack.callback(gevent.killall, serving)
        return listener.getsockname()[1]

    return listening


@pytest.fixture
def tunnel(cloud, server, stack, tmp_path):
    """tunnel(port): the command, as the user demo types it."""

    def begun(port, url=cloud.url, ca_file=None):
        entry = clouds.entry(url, "demo", PASSWORD, ca_file)
        (tmp_path / "clouds.yaml").write_text(json.dumps({"clouds": {"nova0": entry}}))
        kept = {key: value for key, value in os.environ.items() if not key.startswith(("NOVA0_", "OS_", "XDG_"))}
        settings = {"OS_CLIENT_CONFIG_FILE": str(tmp_path / "clouds.yaml"), "NOVA0_STATE_PATH": str(tmp_path / "state")}
        words = [sys.executable, "-m", "nova0.cli.main", "tunnel", server, str(port)]
        made = Tunnel(words, kept | settings | {"HOME": str(tmp_path)})
        stack.callback(made.process.wait)
        stack.callback(made.process.kill)
        return made

    return begun


def echo(connection):
    while piece := connection.recv(65536):
        connection.sendall(piece)


def hashing(connection):
    """Answers when its client has ended, and not before."""
    seen = hashlib.sha256()
    while piece := connection.recv(65536):
        seen.update(piece)
    connection.sendall(seen.digest())


def test_twenty_megabytes_go_there_and_back_unchanged(guest, tunnel):
    data = os.urandom(20_000_000)
    made = tunnel(guest(echo))
    writing = gevent.spawn(made.sends, data, last=True)
    assert made.reads() == data
    writing.get()
    assert made.ends() == (0, "")


def test_so_they_do_through_an_api_worker(cloud, guest, tunnel, stack, tmp_path):
    config.load([])
    files, listener, folder = (
        tls.ensure(tmp_path / "tls", ["127.0.0.1"]),
        listen("127.0.0.1", 0),
        cloud.services.state_dir,
    )
    url, store = f"https://127.0.0.1:{listener.getsockname()[1]}", stores.location(folder / "store.sqlite")
    pool = Pool(
        cloud.services,
        [listener],
        Settings(
            count=1,
            store=store,
            state_dir=folder,
            public_url=url,
            places=[Place("", 0, (files.certificate, files.key))],
        ),
        Tasks(),
    )
    stack.callback(pool.stop)
    pool.start()
    data = os.urandom(5_000_000)
    made = tunnel(guest(echo), url, tmp_path / "tls" / "ca.pem")
    gevent.spawn(made.sends, data, last=True)
    assert made.reads() == data and made.ends() == (0, "")


def test_so_they_do_through_tls(cloud, guest, tunnel, stack, monkeypatch, tmp_path):
    files = tls.ensure(tmp_path / "tls", ["127.0.0.1"])
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(files.certificate, files.key)
    handle = serve(make_app(cloud.services), "127.0.0.1", 0, tls=context)
    stack.callback(handle.stop, within_s=0)
    url = f"https://127.0.0.1:{handle.port}"
    monkeypatch.setattr(cloud.services, "public_url", url)
    data = os.urandom(20_000_000)
    made = tunnel(guest(echo), url, tmp_path / "tls" / "ca.pem")
    writing = gevent.spawn(made.sends, data, last=True)
    assert made.reads() == data
    writing.get()
    assert made.ends() == (0, "")


def test_each_side_may_end_while_the_other_goes_on(guest, tunnel):
    data, received = os.urandom(3_000_000), []
    made = tunnel(guest(hashing))
    made.sends(data, last=True)
    assert made.reads() == hashlib.sha256(data).digest()
    assert made.ends() == (0, "")

    def ends_first(connection):
        connection.sendall(b"that is all")
        connection.shutdown(socket.SHUT_WR)
        while piece := connection.recv(65536):
            received.append(piece)

    made = tunnel(guest(ends_first))
    assert made.reads() == b"that is all"
    made.sends(data, last=True)
    assert made.ends() == (0, "")
    assert b"".join(received) == data


def test_a_client_that_reads_nothing_holds_its_guest_back_and_loses_nothing(guest, tunnel):
    sent, whole = [0], 100 * MIB

    def talks(connection):
        piece = b"x" * MIB
        for _ in range(whole // MIB):
            connection.sendall(piece)
            sent[0] += MIB

    made = tunnel(guest(talks))
    assert made.reads(1) == b"x"
    before = -1
    while before != sent[0]:
        before = sent[0]
        gevent.sleep(1)
    assert sent[0] < 50 * MIB
    made.process.stdin.close()
    assert len(made.reads()) == whole - 1
    assert made.ends() == (0, "")


def test_it_ends_when_nobody_reads_any_more(guest, tunnel):
    made = tunnel(guest(lambda connection: connection.sendall(b"x" * 100 * MIB)))
    assert made.reads(1) == b"x"
    made.process.stdout.close()
    assert made.ends() == (0, "")


def test_a_dead_host_a_stopped_server_and_a_stopped_controller_end_it_at_once_with_a_reason(
    cloud, compute, server, guest, tunnel, stack, monkeypatch
):
    port = guest(echo)

    def talking(**more):
        made = tunnel(port, **more)
        made.sends(b"x")
        assert made.reads(1) == b"x"
        return made

    made = talking()
    assert compute.act(server, "os-stop").status_code == 202
    code, errors = made.ends()
    assert code == 1 and "is no longer running" in errors
    compute.wait(server, "SHUTOFF")
    assert compute.act(server, "os-start").status_code == 202
    compute.wait(server, "ACTIVE")

    handle = serve(make_app(cloud.services), "127.0.0.1", 0)
    stack.callback(handle.stop, within_s=0)
    url = f"http://127.0.0.1:{handle.port}"
    with monkeypatch.context() as patch:
        patch.setattr(cloud.services, "public_url", url)
        made = talking(url=url)
    handle.stop(within_s=0)
    code, errors = made.ends()
    assert code == 1 and "nova0 is shutting down" in errors

    made = talking()
    with compute.away():
        code, errors = made.ends()
        assert code == 1 and "lab1/host is down" in errors


def test_a_port_that_does_not_answer_and_a_simulated_network_are_named(compute, tunnel, stack, monkeypatch):
    with socket.create_server(("127.0.0.1", 0)) as listener:
        port = listener.getsockname()[1]
    code, errors = tunnel(port).ends()
    assert code == 1 and f"port {port} does not answer" in errors
    monkeypatch.undo()
    code, errors = tunnel(port).ends()
    assert code == 1 and "simulated" in errors


def test_a_port_that_a_firewall_keeps_silent_is_not_blamed_on_the_controller(tunnel, stack, monkeypatch):
    monkeypatch.setattr(tunnels, "CONNECT_S", tunnels.CONNECT_S + 1)  # as on a host that is a little late
    full = stack.enter_context(socket.create_server(("127.0.0.1", 0), backlog=0))
    stack.enter_context(socket.create_connection(full.getsockname()))  # further ones get no answer
    code, errors = tunnel(full.getsockname()[1]).ends()
    assert code == 1 and "its security groups allow the connection" in errors


def opened(cloud, server, port, stack, http=None):
    """A WebSocket as another client would open one."""
    host = cloud.url.removeprefix("http://")
    connection = stack.enter_context(socket.create_connection(host.split(":"), timeout=20))
    path, token = f"/nova0/v1/tunnel/{server}/{port}", (http or cloud.demo).token
    return websocket.connect(connection, host, path, {"X-Auth-Token": token})


def test_a_project_has_no_more_than_it_leaves_to_others_and_what_ends_counts_no_more(
    cloud, server, guest, stack, monkeypatch
):
    monkeypatch.setattr(tunnels, "TUNNELS_MOST", 4)
    port = guest(echo)
    first, _ = (opened(cloud, server, port, stack) for _ in range(2))
    with pytest.raises(websocket.Refused) as refused:
        opened(cloud, server, port, stack)
    assert refused.value.status == 502 and b"close some of yours" in refused.value.body
    admin = opened(cloud, server, port, stack, cloud.admin)
    admin.send(b"hello")
    assert admin.recv() == b"hello"
    first.close()

    def again():
        with contextlib.suppress(websocket.Refused):
            return opened(cloud, server, port, stack)

    wait_until(again)


def test_nobody_gets_into_a_server_of_others(cloud, server, guest, stack):
    came = Event()
    port = guest(lambda connection: came.set())
    for http, status in ((cloud.stranger, 404), (cloud.reader, 403)):
        with pytest.raises(websocket.Refused) as refused:
            opened(cloud, server, port, stack, http)
        assert refused.value.status == status
    assert not came.is_set()


def test_who_asks_without_a_websocket_learns_how(cloud, server):
    for headers, told in (
        ({}, "A WebSocket is required"),
        ({"Upgrade": "nova0-tunnel"}, "upgrade nova0 on the client"),
    ):
        answer = cloud.demo.get(f"/nova0/v1/tunnel/{server}/22", headers=headers)
        assert answer.status_code == 426 and told in answer.text
        assert answer.headers["Upgrade"] == "websocket"


def test_a_connection_without_a_byte_ends(cloud, server, guest, stack, monkeypatch):
    monkeypatch.setattr(tunnels, "IDLE_S", 0.3)
    made = opened(cloud, server, guest(echo), stack)
    with pytest.raises(websocket.Closed, match="the connection was idle"):
        made.recv()
