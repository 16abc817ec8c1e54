"""Starts, adopts and reloads an unprivileged Knot DNS, and verifies its answers."""

from __future__ import annotations

import os
import re
import socket
import subprocess
import time
from contextlib import suppress
from pathlib import Path

import dns.exception
import dns.message
from msgspec.structs import replace

from nova0.host.dns import knot_config
from nova0.host.dns.name_server import NameServer, split
from nova0.host.dns.state import DnsState
from nova0.host.features.slots import Slot, make_directory
from nova0.host.network.requirements import ENVIRONMENT
from nova0.objects.errors import NetworkError
from nova0.objects.network.dns import DnsPlan, Zone, ZoneFile, ZoneVersion
from nova0.system import atomic_file, programs
from nova0.system.daemons import Daemon, wait_until

CONTROL_TIMEOUT_S, QUERY_TIMEOUT_S, RETRY_S = 30.0, 2.0, 30.0
MAX_NAMED_ZONES = 100  # If more zones have changed, Knot checks all files.


class Knot(NameServer):
    def __init__(self, state: DnsState) -> None:
        super().__init__()
        self._state, self._slot = state, state.slot()
        self._pid = next(iter(self._slot.daemon.pids()), 0) if self._slot else 0
        self._config = ""  # Knot is known to have loaded this configuration.
        self._results: dict[str, str] = {}  # Each zone whose file Knot has read has an error or an empty text.
        self._retry_at = 0.0
        self._ns_addresses: tuple[str, ...] = ()
        for path in state.zones.glob("*.zone"):
            with suppress(OSError, ValueError), path.open() as file:  # A damaged file is fetched again.
                _, name, serial, changed_at = file.readline().split()
                self.versions[name] = ZoneVersion(int(serial), float(changed_at))

    def store(self, name: str, file: ZoneFile) -> None:
        self._write(name, file.version, knot_config.records(file.compressed))

    def _write(self, name: str, version: ZoneVersion, records: bytes) -> None:
        header = f"; {name} {version.serial} {version.changed_at}\n".encode()
        make_directory(self._state.directory, 0o700)
        make_directory(self._state.zones, 0o755)
        atomic_file.write(self._path(name), header + records, 0o644)
        self._results.pop(name, None)
        self.versions[name] = version

    def serve(self, plan: DnsPlan, addresses: tuple[str, ...]) -> dict[str, str]:
        if plan.zones and plan.ns_name:
            plan = replace(plan, zones=(*plan.zones, self._own_zone(plan.ns_name, plan.ns_addresses)))
        for name in self.versions.keys() - {zone.name for zone in plan.zones}:
            self._path(name).unlink(missing_ok=True)
            self._results.pop(name, None)
        super().serve(plan, addresses)
        if not self.versions:
            self._state.remove_server()
            self._slot, self._pid = None, 0
            return {}
        slot = self._slot = self._slot or self._state.reserve_slot()
        try:
            self._configure(slot, plan, addresses)
            self._load_zones(slot, addresses[0])
        except subprocess.TimeoutExpired:
            slot.daemon.stop()
            raise NetworkError(f"Knot did not respond within {CONTROL_TIMEOUT_S:g} s, and is restarting.") from None
        return {name: error for name, error in self._results.items() if error}

    def _own_zone(self, name: str, addresses: tuple[str, ...]) -> Zone:
        """Store the zone that resolves the name in the NS records. A full disk must not stop the other zones."""
        version = self.versions.get(name, ZoneVersion(0, 0))
        if name not in self.versions or addresses != self._ns_addresses:
            version = ZoneVersion(max(version.serial + 1, int(time.time())), 0)
            with suppress(OSError):  # The next call tries again.
                self._write(name, version, knot_config.own_records(name, version.serial, addresses))
                self._ns_addresses = addresses
        return Zone("", name, "", version)

    def _path(self, name: str) -> Path:
        return self._state.zones / knot_config.file_name(name)

    def _configure(self, slot: Slot, plan: DnsPlan, addresses: tuple[str, ...]) -> None:
        path, server = slot.path / "knot.conf", knot_config.server(slot.path, addresses)
        config = server + knot_config.zones((zone for zone in plan.zones if zone.name in self.versions), plan.keys)
        can_reload = self._runs(slot) and (self._config or path.read_text()).startswith(server)
        if can_reload and config == self._config:
            return
        atomic_file.write(path, config, 0o640, sync=False)
        os.chown(path, 0, slot.uid)
        if not (can_reload and _control(slot, "reload")):
            self._pid, self._results = 0, {}
            self._pid = _start(slot, self._state.zones, addresses)
        self._config = config

    def _runs(self, slot: Slot) -> bool:
        return Daemon.with_argument(slot.path / "knot.conf").has(self._pid)

    def _load_zones(self, slot: Slot, address: str) -> None:
        """Load the changed zones. From time to time, also repeat the failed ones, and one to see that Knot responds."""
        if time.monotonic() > self._retry_at:
            self._retry_at = time.monotonic() + RETRY_S
            self._results = dict.fromkeys([name for name, error in self._results.items() if not error][1:], "")
        if not (names := sorted(self.versions.keys() - self._results.keys())):
            return
        os.truncate(slot.path / "log", 0)
        _control(slot, "--blocking", "--", "zone-reload", *(names if len(names) <= MAX_NAMED_ZONES else ()))
        for name in names:
            is_current = _query_serial(address, name) == self.versions[name].serial % 2**32
            self._results[name] = "" if is_current else f"Knot did not load the zone: {_logged(slot, f'[{name}] ')}"


def _start(slot: Slot, zones: Path, addresses: tuple[str, ...]) -> int:
    """Replace any running Knot, and return the new PID once it accepts commands."""
    slot.daemon.stop()
    for address in addresses:
        _check_free(address)
    make_directory(slot.path / "run", 0o770, slot.uid)
    (slot.path / "run" / "knot.pid").unlink(missing_ok=True)
    atomic_file.write(slot.path / "log", "", sync=False)
    os.chown(slot.path / "log", slot.uid, slot.uid)
    may_bind = [f"--{kind}=-all,+net_bind_service" for kind in ("inh-caps", "ambient-caps")]
    knotd = ["knotd", "--daemonize=.", "--config", str(slot.path / "knot.conf")]
    command = ["env", "-C", str(zones), *_as_user(slot), *may_bind, *knotd]
    done = programs.run(command, env=ENVIRONMENT, timeout_s=CONTROL_TIMEOUT_S)
    if not wait_until(lambda: _control(slot, "status") or not slot.daemon.pids(), CONTROL_TIMEOUT_S, 0.02):
        raise subprocess.TimeoutExpired(command, CONTROL_TIMEOUT_S)
    if (pid := slot.daemon.pid()) is None:
        raise NetworkError(f"Knot did not start: {done.stderr.strip() or _logged(slot)}")
    return pid


def _as_user(slot: Slot) -> list[str]:
    return ["setpriv", f"--reuid={slot.uid}", f"--regid={slot.uid}", "--clear-groups", "--no-new-privs"]


def _control(slot: Slot, *arguments: str) -> bool:
    command = [*_as_user(slot), "knotc", "--socket", str(slot.path / "run" / "knot.sock"), *arguments]
    return programs.run(command, env=ENVIRONMENT, timeout_s=CONTROL_TIMEOUT_S).returncode == 0


def _logged(slot: Slot, prefix: str = "") -> str:
    found = re.findall("(?:error|critical): (.*)", (slot.path / "log").read_text(errors="replace"))
    return next((line.removeprefix(prefix) for line in found if line.startswith(prefix)), "it logged no cause")


def _socket(address: str, kind: socket.SocketKind) -> socket.socket:
    return socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET, kind)


def _check_free(address: str) -> None:
    """Raise NetworkError unless Knot can have the address alone. It would otherwise take another server's queries."""
    for kind in (socket.SOCK_DGRAM, socket.SOCK_STREAM):
        try:
            with _socket(address, kind) as probe:
                probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, kind == socket.SOCK_STREAM)
                probe.bind(split(address))
        except OSError as error:
            raise NetworkError(
                f"Knot cannot listen on {address}: {error.strerror}. An administrator must free the port, or choose "
                "another address or port with the option dns_listen."
            ) from None


def _query_serial(address: str, name: str) -> int | None:
    """Return the serial with which the server answers for a zone, or None if it answers with an error."""
    try:
        with _socket(address, socket.SOCK_DGRAM) as link:
            link.settimeout(QUERY_TIMEOUT_S)
            link.connect(split(address))
            link.send(dns.message.make_query(name, "SOA", use_edns=0).to_wire())
            answer = dns.message.from_wire(link.recv(4096)).answer
    except (OSError, dns.exception.DNSException) as error:
        raise NetworkError(f"Knot does not answer at {address}: {error}") from None
    return getattr(answer[0][0], "serial", None) if answer else None
