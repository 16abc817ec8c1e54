"""Starts, reloads, adopts and polls the HAProxy processes of one load balancer."""

from __future__ import annotations

import logging
import os
import re
import shutil
import subprocess
import time
from contextlib import suppress

from gevent.lock import Semaphore

from nova0.host.balancers import confinement, udp_relay
from nova0.host.balancers.admin_socket import AdminSocket
from nova0.host.balancers.config import ADMIN_SOCKET, FILE, SERVER_STATE, SOCKETS, Config
from nova0.host.balancers.counters import Counters
from nova0.host.balancers.driver import BalancerError
from nova0.host.features.slots import Slot, make_directory
from nova0.host.network import links
from nova0.host.network.requirements import PATH
from nova0.objects.fields import one_line
from nova0.system import atomic_file, programs
from nova0.system.daemons import Daemon

LOG = logging.getLogger(__name__)
MAX_OLD_PROCESSES = 32
RELOAD_WAIT_S = 60.0  # This exceeds the default timeout of idle connections.
START_TIMEOUT_S = 30.0
HUNG_AFTER_S = 30.0
BASE_MEMORY, MEMORY_PER_THREAD, MEMORY_PER_CONNECTION = 256 << 20, 16 << 20, 96 << 10
_STARTING = Semaphore(16)
_REASONS = {
    ("regex",): "a regular expression is invalid",
    ("cipher",): "the TLS cipher list has no usable cipher",
    ("memory",): "it needs more memory than a load balancer may use",
    ("certificate", "private key", "crt", "ca-file", "crl"): "a certificate, private key or CRL is invalid or too weak",
}


class Haproxy:
    """The current process, and the replaced ones that are finishing their connections."""

    def __init__(self, slot: Slot, counters: Counters) -> None:
        self._slot, self._counters, self._directory = slot, counters, slot.path / "haproxy"
        self._daemon = Daemon(lambda process: process.uid == slot.uid and process.name != udp_relay.NAME)
        self._current: AdminSocket | None = None
        self._old: list[AdminSocket] = []
        self._failing_since: float | None = None
        self._waiting_since: float | None = None

    def runs(self) -> bool:
        """Return whether a process accepts connections. One that has not answered for a long time is killed."""
        if self._current is None:
            try:
                self._current = AdminSocket(self._directory / ADMIN_SOCKET, self._slot.uid)
            except (FileNotFoundError, ConnectionRefusedError):
                return False
            except OSError as error:
                self._failing_since = self._failing_since or time.monotonic()
                if time.monotonic() < self._failing_since + HUNG_AFTER_S:
                    return True
                LOG.warning("killing the HAProxy in %s: %s", self._directory, error)
                if pid := self._daemon.pid():
                    self._daemon.stop(only=pid)
            self._failing_since = None
        return self._current is not None

    def may_reload(self) -> bool:
        """Return False, for a limited time, while a reload would lose stick tables or leave too many old processes."""
        pids = self._daemon.pids()
        if len(pids) > MAX_OLD_PROCESSES or self._would_lose_tables():
            self._waiting_since = self._waiting_since or time.monotonic()
            if time.monotonic() < self._waiting_since + RELOAD_WAIT_S:
                return False
        if len(pids) > MAX_OLD_PROCESSES:
            LOG.warning("too many HAProxy processes of %s have connections; ending the oldest", self._directory)
            self._daemon.stop(only=pids[0])
        self._waiting_since = None
        return True

    def start(self, config: Config, namespace: str) -> None:
        """Start a process, which takes over the sockets, health and stick tables of the current one.

        It validates the configuration first, so the current process is untouched if this raises BalancerError.
        """
        if (program := shutil.which("haproxy", path=PATH)) is None:
            raise BalancerError("HAProxy is missing on the host. An administrator must install the package haproxy.")
        command = [*self._confinement(config, namespace), program, "-D", "-f", FILE]
        command += ["-x", ADMIN_SOCKET] if self.runs() else []
        self._write(config.files | {SERVER_STATE: self._server_state(config)})
        if old := self._daemon.pids():
            command += ["-sf", *map(str, old)]
        try:
            with _STARTING:
                done = programs.run(command, env={"PATH": PATH}, timeout_s=START_TIMEOUT_S)
        except subprocess.TimeoutExpired:
            raise BalancerError(f"HAProxy did not load the configuration within {START_TIMEOUT_S:g} s.") from None
        if done.returncode:
            alerts = " ".join(line for line in done.stderr.splitlines() if line.startswith("[ALERT]"))
            raise BalancerError(_explain(alerts, config)) from OSError(alerts[:1000] or done.stderr[-1000:])
        if done.stdout and not old:
            LOG.warning("load balancer %s: %s", config.view.id, one_line(done.stdout))
        self._old += [self._current] if self._current else []
        self._current, deadline = None, time.monotonic() + START_TIMEOUT_S
        while self._current_pid() in old and time.monotonic() < deadline:  # It has not handled its signal yet.
            self._disconnect()
            time.sleep(0.005)

    def poll(self, config: Config, healthy: dict[str, bool]) -> None:
        """Update the counters and the checked members in `healthy`, and pass on the health of the probed members."""
        for old in list(self._old):
            with suppress(OSError):
                self._counters.update(str(old.pid), statistics := old.statistics())
                if any(one.active_connections for one in statistics.values()):
                    continue
            old.close()
            self._old.remove(old)
        try:
            if self.runs() and (current := self._current):
                self._counters.update(str(current.pid), current.statistics())
                for server in current.servers() if config.checked or config.probed else ():
                    backend, member = server.key
                    if server.key in config.checked and server.was_checked:
                        healthy[member] = server.is_up
                    elif server.key in config.probed and healthy.get(member, True) != server.is_up:
                        current.call(f"set server {backend}/{member} health {'down' if server.is_up else 'up'}")
        except OSError:
            self._disconnect()
        for source in list(self._counters.sources):
            if source.isdecimal() and not self._daemon.has(int(source)):
                self._counters.finish(source)

    def close(self) -> None:
        """Close the connections and leave the processes running."""
        self._disconnect()
        while self._old:
            self._old.pop().close()

    def _would_lose_tables(self) -> bool:
        try:
            return self.runs() and self._current is not None and self._current.has_unsynchronized_entries()
        except OSError:
            self._disconnect()
            return False

    def _current_pid(self) -> int | None:
        return self._current.pid if self.runs() and self._current else None

    def _disconnect(self) -> None:
        if self._current is not None:
            self._current.close()
            self._current = None

    def _server_state(self, config: Config) -> str:
        """Return the state file for the servers that are still monitored at the same address."""
        monitored = config.checked | config.probed
        try:
            servers = self._current.servers() if self._current and monitored else []
        except OSError:
            self._disconnect()
            raise
        return "1\n" + "".join(f"{one.line}\n" for one in servers if monitored.get(one.key) == one.target)

    def _write(self, files: dict[str, str]) -> None:
        """Replace the files, which HAProxy only reads when it starts. They inherit the directory's group."""
        make_directory(self._directory, 0o2750, self._slot.uid)
        make_directory(self._directory / SOCKETS, 0o770, self._slot.uid)
        for name in set(os.listdir(self._directory)) - {SOCKETS, *files}:
            (self._directory / name).unlink()
        for name, text in files.items():
            atomic_file.write(self._directory / name, text, 0o640, sync=False)

    def _confinement(self, config: Config, namespace: str) -> list[str]:
        """Return the command prefix that enters the namespace, sets the limits and drops every privilege."""
        view, uid = config.view, self._slot.uid
        memory = BASE_MEMORY + view.threads * MEMORY_PER_THREAD + view.max_connections * MEMORY_PER_CONNECTION
        files = 2 * view.max_connections + len(config.checked) + len(view.listeners) * len(view.vips) + 500
        arguments = map(str, (uid, memory, files, self._directory))
        return [*links.entering(namespace), *programs.python_module(confinement.__name__), *arguments]


def _explain(alerts: str, config: Config) -> str:
    """Return a message for the project, which names the listener or pool and repeats nothing of HAProxy's output."""
    reason = next((text for words, text in _REASONS.items() if any(word in alerts.lower() for word in words)), "")
    subject = "the configuration"
    if line := re.search(r"\.cfg:(\d{1,9})", alerts):
        before = "\n".join(config.files[FILE].splitlines()[: int(line[1])])
        for kind, part_id in re.findall(r"^(frontend|backend) (\S{36})", before, re.MULTILINE)[-1:]:
            subject = f"{'listener' if kind == 'frontend' else 'pool'} {part_id}"
    return f"HAProxy cannot load {subject}: {reason or 'an administrator can find the reason in the log of the host'}."
