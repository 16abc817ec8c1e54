"""The way of a volume's bytes, with real daemons: what is acknowledged stays, and only who has an export gets in."""

from __future__ import annotations

import contextlib
import ctypes
import json
import os
import random
import re
import shutil
import signal
import subprocess
from pathlib import Path

import gevent
import pytest
from msgspec.structs import replace

from nova0.host.volumes import peer_sockets, removal, serving
from nova0.host.volumes.relay import process
from nova0.objects.errors import VolumeError
from nova0.objects.volume import Source
from tests.unit.volumes.storage_lab import an_export, does, new_id, qemu_io
from tests.waiting import wait_until

pytestmark = pytest.mark.once
BLOCK = 65536  # a cluster: each write changes qcow2's tables, too


class Writer:
    """A guest that writes block after block, reads between, and never flushes. `acknowledged` counts its writes."""

    def __init__(self, socket: Path) -> None:
        command = ["stdbuf", "-oL", "qemu-io", "-f", "raw", "-t", "writeback", f"nbd+unix://?socket={socket}"]
        self._process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        self.acknowledged, self.failure = 0, ""
        self._greenlet = gevent.spawn(self._write)

    def _write(self) -> None:
        while not self.failure:
            self.acknowledged += self._does(f"write {_block(self.acknowledged)}")
            self._does("read 0 256k")
            gevent.sleep(0.002)

    def _does(self, command: str) -> bool:
        self._process.stdin.write(command + "\n")
        self._process.stdin.flush()
        answer = self._process.stdout.readline()
        if "bytes at offset" in answer:
            self._process.stdout.readline()
        else:
            self.failure = answer or "it ended"
        return not self.failure

    def goes_on(self, writes: int = 3, within_s: float = 60) -> None:
        wanted = self.acknowledged + writes
        wait_until(lambda: self.acknowledged >= wanted or self.failure, timeout_s=within_s)
        assert not self.failure

    def end(self) -> None:
        self._greenlet.kill()
        with self._process:
            self._process.kill()

    def is_found_in(self, socket: Path) -> None:
        does(socket, *(f"read -q {_block(number)}" for number in range(self.acknowledged)))


def _block(number: int) -> str:
    return f"-P {number % 255 + 1} {number * BLOCK % (1020 * 16 * BLOCK)} 4k"


@pytest.fixture
def write():
    writers = []
    yield lambda socket: writers.append(Writer(socket)) or writers[-1]
    for writer in writers:
        writer.end()


def listed(lab, host: str, target) -> subprocess.CompletedProcess[str]:
    """What that host finds at the port, with its own good certificate."""
    credentials = lab.machines[host].volumes.machine.credentials
    if not credentials.folder.exists():
        credentials.certify()
    tls = ["--object", f"tls-creds-x509,id=t,endpoint=client,dir={credentials.folder}", "--tls-creds", "t"]
    where = ["--tls-hostname", lab.machines["store"].volumes.machine.credentials.name_of("store")]
    command = ["qemu-nbd", "--list", *tls, *where, "-b", target.address, "-p", str(target.port)]
    return subprocess.run(command, capture_output=True, text=True, timeout=30)


@pytest.mark.parametrize("multiattach", [False, True], ids=["relay", "qemu"])
@pytest.mark.parametrize("kills", [3, pytest.param(100, marks=pytest.mark.long)])
def test_every_acknowledged_write_is_found_after_its_daemon_was_killed(lab, write, kills, multiattach):
    seed = int(os.environ.get("NOVA0_SEED", random.randrange(1 << 32)))
    print(f"NOVA0_SEED={seed}")
    chance, volume = random.Random(seed), lab.create()
    lab.host("lab1")
    writer = write(lab.connect(*lab.export(volume, an_export("lab1")), multiattach=multiattach))
    for _ in range(kills):
        writer.goes_on(chance.randrange(1, 20), within_s=5)
        gevent.sleep(chance.random() / 200)
        lab.kill_daemons()
    writer.goes_on()
    writer.end()
    writer.is_found_in(lab.attach(volume, "lab2"))
    lab.export(volume)
    (disk,) = lab.directory.rglob("disk.qcow2")
    checked = json.loads(subprocess.run(["qemu-img", "check", "--output=json", disk], capture_output=True).stdout)
    assert not checked.get("corruptions") and not checked["check-errors"]


def test_writes_go_on_without_agents_and_after_a_reboot_of_the_volumes_host(lab, write):
    volume, attachment_id = lab.create(), new_id()
    lab.host("lab1")
    (connection,) = lab.export(volume, an_export("lab1"))
    socket = lab.connect(connection, attachment_id)
    writer, daemons = write(socket), set(lab.daemons(""))
    lab.kill("store")
    lab.kill("lab1")
    writer.goes_on()
    lab.host("store")
    assert lab.host("lab1").connectors.connected() == [attachment_id]
    assert lab.export(volume, connection.export) == [connection] and lab.connect(connection, attachment_id) == socket
    assert set(lab.daemons("")) == daemons and len(daemons) == 2

    lab.kill("store")
    lab.kill_daemons()
    lab.controller.stop()  # nobody is asked
    lab.host("store")
    writer.goes_on()
    writer.end()
    writer.is_found_in(socket)
    lab.kill_daemons("endpoint=client")
    wait_until(lambda: not lab.machines["lab1"].connectors.connected())


def test_snapshots_clones_and_other_exports_come_and_go_under_writes(lab, write):
    volume, mine = lab.create(), an_export("store")
    writer = write(socket := lab.connect(*lab.export(volume, mine)))
    for exports in ([mine, an_export("store")], [mine]):
        writer.goes_on()
        lab.export(volume, *exports)
        lab.api.snapshot(lab.next(volume), new_id())
    before = writer.acknowledged
    clone = lab.create(source=Source(volume_id=volume.id))
    writer.goes_on()
    writer.end()
    writer.is_found_in(socket)
    writer.acknowledged = before
    writer.is_found_in(lab.attach(clone))


@pytest.fixture
def cable():
    """Two namespaces, `store` at 10.0.0.1 and `lab1`, with a link between them. Gives their names."""
    names = {host: f"nova0-volumes-{os.getpid()}-{host}" for host in ("store", "lab1")}
    try:
        for name in names.values():
            _ip("netns", "add", name)
        _ip("-n", names["store"], "link", "add", "cable", "type", "veth", "peer", "cable", "netns", names["lab1"])
        for number, name in enumerate(names.values(), 1):
            _ip("-n", name, "address", "add", f"10.0.0.{number}/24", "dev", "cable")
            for link in ("lo", "cable"):
                _ip("-n", name, "link", "set", link, "up")
        yield names
    finally:
        for name in names.values():
            subprocess.run(["ip", "netns", "delete", name])


def _ip(*words: str) -> None:
    subprocess.run(["ip", *words], check=True)


@contextlib.contextmanager
def inside(namespace: str):
    """Sockets that are made meanwhile, and programs that are started, are of that namespace."""
    with open("/proc/thread-self/ns/net") as ours, open(f"/run/netns/{namespace}") as theirs:
        assert ctypes.CDLL(None).setns(theirs.fileno(), 0) == 0
        try:
            yield
        finally:
            assert ctypes.CDLL(None).setns(ours.fileno(), 0) == 0


def over(cable, lab):
    """A volume, and its socket at the other end of the cable."""
    lab.addresses["store"] = "10.0.0.1"
    lab.restart()
    lab.host("lab1")
    volume = lab.create()
    with inside(cable["store"]):
        (connection,) = lab.export(volume, an_export("lab1"))
    with inside(cable["lab1"]):
        return volume, lab.connect(connection)


def accepted(namespace: str) -> int:
    """TCP connections, so far."""
    with inside(namespace):
        lines = Path("/proc/thread-self/net/snmp").read_text().splitlines()
    names, values = (one.split() for one in lines if one.startswith("Tcp:"))
    return int(values[names.index("PassiveOpens")])


@pytest.mark.root
def test_a_host_that_was_cut_off_writes_nothing_more_when_it_comes_back(lab, write, cable):
    volume, socket = over(cable, lab)
    writer = write(socket)
    writer.goes_on()
    _ip("-n", cable["lab1"], "link", "set", "cable", "down")
    with inside(cable["store"]):
        socket = lab.attach(volume, "lab2")
    writer.is_found_in(socket)
    does(socket, "write -z 0 64M")
    acknowledged, before = writer.acknowledged, accepted(cable["store"])
    _ip("-n", cable["lab1"], "link", "set", "cable", "up")
    wait_until(
        lambda: accepted(cable["store"]) > before + 1 or writer.acknowledged > acknowledged + 1
    )  # it tried twice
    does(socket, "read -P 0 0 64M")
    assert writer.acknowledged <= acknowledged + 1  # one answer may have been on its way


@pytest.mark.root
@pytest.mark.long
def test_a_request_that_a_machine_took_before_it_lost_power_is_sent_again(lab, write, cable):
    _, socket = over(cable, lab)
    writer = write(socket)
    writer.goes_on()
    os.kill(*lab.daemons(), signal.SIGSTOP)
    gevent.sleep(0.5)  # its kernel acknowledges the next request: nothing is left to be sent again
    _ip("-n", cable["store"], "link", "set", "cable", "down")
    lab.kill_daemons()
    wait_until(lab.daemons)
    _ip("-n", cable["store"], "link", "set", "cable", "up")
    writer.goes_on(within_s=20)


@pytest.mark.root
@pytest.mark.parametrize("idle", [False, pytest.param(True, marks=pytest.mark.full)])
def test_an_unreachable_volume_host_is_noticed_and_no_write_is_lost(lab, write, cable, monkeypatch, idle):
    monkeypatch.setattr(peer_sockets, "PROBE_INTERVAL_S", 1)
    monkeypatch.setattr(peer_sockets, "MAX_SILENCE_S", 2)
    _, socket = over(cable, lab)
    connectors, writer = lab.machines["lab1"].connectors, write(socket)
    writer.goes_on()
    if idle:
        writer.end()
    assert not connectors.unreachable
    _ip("-n", cable["store"], "address", "flush", "dev", "cable")
    wait_until(lambda: connectors.unreachable == {socket.name}, timeout_s=60)
    _ip("-n", cable["store"], "address", "add", "10.0.0.1/24", "dev", "cable")
    wait_until(lambda: not connectors.unreachable, timeout_s=60)
    if not idle:
        writer.goes_on()
    writer.is_found_in(socket)


def test_a_close_that_was_cut_short_is_finished_by_the_next_start(lab, monkeypatch):
    volume = lab.create()
    lab.attach(volume)

    def dies(point):
        raise VolumeError("killed")

    monkeypatch.setattr(serving, "crash_point", dies)
    with pytest.raises(VolumeError):
        lab.export(volume)
    lab.kill("store")
    assert lab.daemons()
    lab.host("store")
    wait_until(lambda: not lab.daemons())


def test_no_close_is_acknowledged_while_a_program_we_do_not_know_may_write(lab):
    volume = lab.create()
    process.journal_path(lab.attach(volume)).unlink()  # The lab's cleanup would not find it after the move.
    lab.kill("store")
    moved = (lab.directory / "store").rename(lab.directory / "moved")  # its daemon is not known there
    lab.host("store", state_dir=moved)
    with pytest.raises(VolumeError, match="another program has the volume open for writing"):
        lab.export(volume)
    lab.kill_daemons("")
    lab.export(volume)


def test_a_host_with_a_good_certificate_gets_only_what_is_exported_to_it(lab):
    volume, its_own = lab.create(), lab.create()
    lab.host("lab1")
    lab.attach(its_own, "lab2")
    (connection,) = lab.export(volume, an_export("lab1"))
    assert connection.export.name in listed(lab, "lab1", connection.target).stdout
    found = listed(lab, "lab2", connection.target)
    assert found.returncode and connection.export.name not in found.stdout
    with pytest.raises(VolumeError, match=r"lab2: .* host is unreachable"):  # though it knows the name
        lab.connect(replace(connection, export=replace(connection.export, host="lab2")))
    plain = f"nbd://{connection.target.address}:{connection.target.port}/{connection.export.name}"
    assert subprocess.run(["qemu-io", "-f", "raw", "-c", "read 0 512", plain], capture_output=True).returncode
    with pytest.raises(VolumeError, match="host is unreachable"):  # nor is one host taken for another
        lab.connect(replace(connection, target=replace(connection.target, host="lab2")))
    assert lab.machines["lab1"].connectors.connected() == []


def test_the_certificate_of_an_evicted_host_is_of_no_use_when_another_has_its_name(lab):
    volume = lab.create()
    lab.attach(volume, "lab1")
    evicted = lab.machines["lab1"]
    lab.kill("lab1")
    lab.host("lab1", state_dir=lab.directory / "other")
    (connection,) = lab.export(volume, an_export("lab1"))
    assert listed(lab, "lab1", connection.target).returncode == 0
    newcomer, lab.machines["lab1"] = lab.machines["lab1"], evicted
    assert listed(lab, "lab1", connection.target).returncode
    lab.machines["lab1"] = newcomer


@pytest.mark.root
def test_daemons_are_unprivileged_and_a_guests_qemu_reaches_only_its_socket(lab):
    (connection,) = lab.export(lab.create(), an_export("store"))
    socket, owner = lab.connect(connection), lab.machines["store"].driver.owner()

    def as_a_guest(*command):
        return subprocess.run(command, user=owner.uid, group=owner.gid, extra_groups=[], capture_output=True).returncode

    assert (socket.stat().st_uid, socket.stat().st_mode & 0o777) == (owner.uid, 0o600)
    assert as_a_guest("qemu-io", "-f", "raw", "-c", "write 0 512", f"nbd+unix://?socket={socket}") == 0
    hidden = [path for path in (lab.directory / "store").glob("volume*/**/*") if not path.is_dir()]
    for pid in lab.daemons(""):
        assert re.search(rf"Uid:(\s{owner.uid}){{4}}", Path(f"/proc/{pid}/status").read_text())
        assert connection.export.name not in Path(f"/proc/{pid}/cmdline").read_text()
        hidden += Path(f"/proc/{pid}/fd").iterdir()
    assert as_a_guest("sh", "-c", 'for path; do test -r "$path" && exit 0; done; exit 1', "-", *hidden) == 1


@pytest.mark.root
def test_a_full_disk_is_enospc_for_the_guest_and_room_comes_back(lab):
    lab.kill("store")
    state = lab.directory / "store"
    shutil.rmtree(state)
    state.mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=24m,mode=755", "none", state], check=True)
    try:
        lab.host("store")
        volume = lab.create()
        socket = lab.attach(volume)
        assert "No space left on device" in qemu_io(socket, "write 0 30M").stdout
        does(socket, "discard 0 30M", "write -P 1 100M 16M", "discard 100M 16M", "write -P 2 200M 16M")
        subprocess.run(["dd", "if=/dev/zero", f"of={state}/filler", "bs=4k"], capture_output=True)
        lab.kill_daemons()
        does(socket, "read -P 2 200M 16M")
        lab.export(volume)
        lab.api.delete(lab.next(volume))
        assert shutil.disk_usage(state).free > 15 << 20
    finally:
        removal.stop_daemons(state)
        subprocess.run(["umount", "-l", state], check=True)


def test_a_port_that_was_taken_meanwhile_is_a_trouble_until_it_is_free(lab):
    (connection,) = lab.export(lab.create(), an_export("store"))
    lab.kill("store")
    lab.kill_daemons()
    with wait_until(lambda: _listening_at(connection.target)):
        lab.host("store")
        wait_until(lambda: any(str(connection.target.port) in one.what for one in lab.conductor.reports[-1].troubles))
    wait_until(lambda: not lab.conductor.reports[-1].troubles)
    does(lab.connect(connection), "write 0 512")


def _listening_at(target):
    try:
        return gevent.socket.create_server((target.address, target.port))
    except OSError:
        return None
