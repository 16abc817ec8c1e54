"""Tests the relay with real storage daemons: its journal, its local socket and its handling of bad input."""

from __future__ import annotations

import json
import os
import socket as sockets
import subprocess
from pathlib import Path
from types import SimpleNamespace

import pytest

from nova0.host.volumes import connectors, peer_sockets, serving
from nova0.host.volumes.relay import nbd, process
from nova0.host.volumes.relay.journal import Journal
from nova0.objects.errors import VolumeError
from tests.unit.volumes.storage_lab import an_export, does, new_id, qemu_io
from tests.unit.volumes.test_serving import listed, write  # noqa: F401 - `write` is a fixture.
from tests.waiting import wait_until

pytestmark = pytest.mark.once
RELAY, KIB = "endpoint=client", 1024


class Guest:
    """Sends one request at a time, and never flushes by itself, which qemu-io does when it exits."""

    def __init__(self, path: Path) -> None:
        self.socket = sockets.socket(sockets.AF_UNIX)
        self.socket.settimeout(60)
        self.socket.connect(str(path))
        self.peer = nbd.Peer(self.socket.recv, self.socket.sendall)
        nbd.begin(self.peer, tls=False)
        nbd.open_export(self.peer, [""])

    def request(self, command: int, offset: int = 0, length: int = 0, payload: bytes = b"") -> None:
        self.peer.send(nbd.REQUEST.pack(nbd.REQUEST_MAGIC, 0, command, 7, offset, length) + payload)
        assert self.peer.read(nbd.SIMPLE_REPLY.size) == nbd.SIMPLE_REPLY.pack(nbd.SIMPLE_MAGIC, 0, 7)

    def write(self, pattern: int, offset: int, length: int) -> None:
        self.request(nbd.WRITE, offset, length, bytes([pattern]) * length)


@pytest.fixture
def attached(lab, monkeypatch):
    """Attach a volume on lab1 through a relay that has a journal of 1 MiB and no periodic flush."""
    settings = "from nova0.host.volumes.relay import forwarder, journal; "
    settings += "forwarder.FLUSH_INTERVAL_S, journal.MAX_BYTES = 3600, 1 << 20; "
    monkeypatch.setattr(process, "_BOOTSTRAP", process._BOOTSTRAP.replace("from nova0", settings + "from nova0"))
    lab.host("lab1")
    volume = lab.create()
    [connection] = lab.export(volume, an_export("lab1"))
    socket = lab.connect(connection)
    guest = Guest(socket)
    with guest.socket:
        yield SimpleNamespace(volume=volume, connection=connection, socket=socket, guest=guest)


def is_in_file(lab, *reads: str) -> bool:
    """Return whether the volume's file has the data, which is all that a new storage daemon would see."""
    [disk] = lab.directory.rglob("disk.qcow2")
    return not subprocess.run(["qemu-io", "-rU", *(f"-c{one}" for one in reads), disk], capture_output=True).returncode


def test_unflushed_writes_are_replayed_in_order_until_a_flush_succeeds(lab, attached):
    guest = attached.guest
    for pattern in range(1, 41):
        guest.write(pattern, pattern * 4 * KIB, 8 * KIB)
    guest.write(9, 1024 * KIB, 256 * KIB)
    guest.request(nbd.WRITE_ZEROES, 1024 * KIB, 64 * KIB)
    guest.request(nbd.TRIM, 1088 * KIB, 64 * KIB)
    reads = [*(f"read -P {n} {n * 4}k 4k" for n in range(1, 41)), "read -P 0 1M 128k", "read -P 9 1152k 128k"]
    assert not is_in_file(lab, *reads), "the daemon flushed without a request"
    for _ in range(2):
        lab.kill_daemons()
        guest.write(1, 2048 * KIB, 512)
    assert process.has_unflushed_writes(attached.socket)
    guest.request(nbd.FLUSH)
    assert is_in_file(lab, *reads) and not process.has_unflushed_writes(attached.socket)


def test_the_journal_outlives_the_relay_its_agent_and_a_failed_start(lab, attached):
    attached.guest.write(1, 0, 4 * KIB)
    lab.kill("store")
    lab.kill_daemons("")
    assert not is_in_file(lab, "read -P 1 0 4k")
    lab.restart("lab1")
    with pytest.raises(VolumeError):
        lab.connect(attached.connection, attached.socket.name)
    lab.host("store")
    wait_until(lab.daemons)
    does(lab.connect(attached.connection, attached.socket.name), "read -P 1 0 4k")
    lab.machines["lab1"].connectors.disconnect(attached.socket.name)
    assert not process.journal_path(attached.socket).exists() and not attached.socket.exists()


@pytest.mark.parametrize("through", ["another export", pytest.param("another connector", marks=pytest.mark.full)])
def test_a_journal_is_not_replayed_over_the_writes_of_a_successor(lab, attached, through):
    connection, attachment_id = attached.connection, attached.socket.name
    attached.guest.write(1, 0, 4 * KIB)
    lab.kill_daemons(RELAY)
    if through == "another export":
        does(lab.attach(attached.volume, "lab2"), "write -P 2 0 4k")
        [connection] = lab.export(attached.volume, an_export("lab1"))
    else:  # An earlier release knows nothing of the journal.
        does(lab.connect(connection, attachment_id, multiattach=True), "write -P 2 0 4k")
        lab.kill_daemons(RELAY)
    assert process.has_unflushed_writes(attached.socket)
    does(lab.connect(connection, attachment_id), "read -P 2 0 4k")


def test_a_connector_that_is_exiting_is_replaced(lab, attached, monkeypatch):
    def refuse(within_s):
        raise ConnectionRefusedError  # A killed process closes its sockets before it is reported as ended.

    before, attachment_id = lab.daemons(RELAY), attached.socket.name
    monkeypatch.setattr(lab.machines["lab1"].connectors._daemons[attachment_id], "export_ids", refuse)
    does(lab.connect(attached.connection, attachment_id), "write -P 1 0 4k")
    assert set(lab.daemons(RELAY)).isdisjoint(before)


def test_a_connector_that_exits_during_the_query_is_replaced(lab, attached, monkeypatch):
    def closed_monitor(commands):
        near, far = sockets.socketpair()
        far.close()
        return near

    before, attachment_id = lab.daemons(RELAY), attached.socket.name
    daemon = lab.machines["lab1"].connectors._daemons[attachment_id]
    monkeypatch.setattr(daemon, "_send", closed_monitor)
    does(lab.connect(attached.connection, attachment_id), "write -P 1 0 4k")
    assert set(lab.daemons(RELAY)).isdisjoint(before)


def test_a_write_that_does_not_fit_into_the_journal_is_flushed_first(lab, attached):
    attached.guest.write(1, 0, 4 * KIB)
    attached.guest.write(2, 0, 2048 * KIB)
    assert is_in_file(lab, "read -P 2 0 2M")
    lab.kill_daemons()
    does(attached.socket, "read -P 2 0 2M", *(f"aio_write -P {n} {n * 512}k 512k" for n in range(32)), "aio_flush")
    does(attached.socket, "write -P 3 32M 32M", "read -P 3 32M 32M")
    assert is_in_file(lab, *(f"read -P {n} {n * 512}k 512k" for n in range(32)))


def test_a_flush_drops_only_the_entries_that_preceded_it(tmp_path):
    requests = [nbd.REQUEST.pack(nbd.REQUEST_MAGIC, 0, nbd.WRITE, n, 0, 1) + b"x" for n in range(3)]
    with open(tmp_path / "journal", "w+b") as file:
        journal, positions = Journal(file.fileno()), []
        for request in requests[:2]:
            assert journal.append(request)
            positions.append(journal.position)
        journal.discard_before(positions[0])
        assert list(Journal(file.fileno()).entries()) == requests[1:2]
        journal.discard_before(positions[1])
        assert not journal and journal.append(requests[2])
        for position in positions:  # These flushes were sent before the last write.
            journal.discard_before(position)
        journal.release_memory()
        assert list(Journal(file.fileno()).entries()) == requests[2:]


def test_a_local_volume_needs_no_tcp_except_while_another_host_has_an_export(lab, write, monkeypatch):  # noqa: F811
    monkeypatch.setattr(peer_sockets, "PROBE_INTERVAL_S", 0.02)
    volume, mine = lab.create(), an_export("store")
    [connection] = lab.export(volume, mine)
    writer = write(socket := lab.connect(connection))
    lab.host("lab1")
    for others in ([], [an_export("lab1")], []):
        lab.export(volume, mine, *others)
        writer.goes_on()
        lab.kill_daemons()
        writer.goes_on()
        assert ("Connection refused" in listed(lab, "lab1", connection.target).stderr) == (not others)
        wait_until(lambda: not lab.machines["store"].connectors.unreachable)
    daemons = lab.daemons("")
    lab.restart()
    assert lab.export(volume, mine) == [connection] and lab.daemons("") == daemons
    writer.end()
    writer.is_found_in(socket)
    wait_until(lambda: not process.has_unflushed_writes(socket))


def test_a_guest_sees_holes_and_an_invalid_request_ends_only_its_own_connection(lab, attached):
    attached.guest.write(1, 64 * KIB, 64 * KIB)
    words = ["qemu-img", "map", "--output=json", "-f", "raw", f"nbd+unix://?socket={attached.socket}"]
    assert [one["start"] for one in json.loads(subprocess.check_output(words)) if one["data"]] == [64 * KIB]
    read = nbd.REQUEST.pack(nbd.REQUEST_MAGIC, 0, nbd.READ, 0, 0, 512)
    too_long = nbd.REQUEST.pack(nbd.REQUEST_MAGIC, 0, nbd.WRITE, 0, 0, nbd.MAX_PAYLOAD + 1)
    for invalid in (bytes(len(read)), too_long, read[:6] + b"\0\x63" + read[8:], read * 1000):
        with (other := Guest(attached.socket)).socket:
            other.peer.send(invalid)
            assert other.socket.recv(1) == b""
    attached.guest.write(2, 0, 512)


@pytest.mark.parametrize("reason", ["old volume host", pytest.param("foreign journal", marks=pytest.mark.full)])
def test_every_write_is_flushed_if_the_relay_cannot_cache(lab, monkeypatch, reason):
    attachment_id = new_id()
    journal = process.journal_path(lab.machines["store"].connectors.socket(attachment_id))
    if reason == "old volume host":
        monkeypatch.setattr(serving, "CACHED_SUFFIX", "-unknown")
    else:
        journal.touch()
        os.chmod(journal, 0o644)
    guest = Guest(lab.connect(*lab.export(lab.create(), an_export("store")), attachment_id))
    with guest.socket:
        guest.write(1, 0, 4 * KIB)
        assert is_in_file(lab, "read -P 1 0 4k")
    assert reason == "old volume host" or journal.stat().st_size == 0


@pytest.mark.full
def test_requests_fail_after_the_reconnect_delay_and_succeed_when_the_host_is_back(lab, monkeypatch):
    monkeypatch.setattr(connectors, "CONF", SimpleNamespace(volume_reconnect_delay_s=1))
    socket = lab.attach(lab.create(), "lab1")
    guest = Guest(socket)
    with guest.socket:
        guest.write(1, 0, 4 * KIB)
        lab.kill("store")
        lab.kill_daemons()
        assert "Input/output error" in qemu_io(socket, "write -P 2 0 4k").stdout
        lab.host("store")
        wait_until(lambda: not qemu_io(socket, "read -P 1 0 4k").returncode)


def test_a_relay_stands_by_only_without_unflushed_writes_and_then_needs_no_daemon_for_a_flush(lab, attached):
    guest, stand_by = attached.guest, lab.machines["lab1"].connectors.stand_by
    guest.write(1, 0, 4 * KIB)
    assert not stand_by(attached.socket.name)
    guest.request(nbd.FLUSH)
    assert stand_by(attached.socket.name)
    lab.kill("store")
    lab.kill_daemons()
    guest.request(nbd.FLUSH)
    lab.host()
    guest.write(2, 4 * KIB, 4 * KIB)
    guest.request(nbd.FLUSH)
    assert is_in_file(lab, "read -P 1 0 4k", "read -P 2 4k 4k")
