"""Finds the host's name servers, to which each network's dnsmasq forwards, and runs the relay to them."""

from __future__ import annotations

import contextlib
import sys
from ipaddress import ip_address
from pathlib import Path
from typing import NamedTuple

from nova0.host.network import dns_relay
from nova0.objects.errors import NetworkError
from nova0.system import programs
from nova0.system.daemons import Daemon

RESOLV_CONF, RESOLVED_UPSTREAM = Path("/etc/resolv.conf"), Path("/run/systemd/resolve/resolv.conf")
MAX_RELAYED = 3  # The C library also uses only the first three.


class Upstream(NamedTuple):
    """A network's namespace reaches the `direct` servers through its uplink, and the others through the relay."""

    direct: tuple[str, ...] = ()
    relayed: tuple[str, ...] = ()

    def dnsmasq_lines(self) -> list[str]:
        lines = [f"server={server}" for server in self.direct]
        for port, server in enumerate(self.relayed, dns_relay.FIRST_PORT):
            lines += [f"# relayed to {server}", f"server={dns_relay.ADDRESS}#{port}"]
        return lines


def upstream() -> Upstream:
    """Return the host's IPv4 name servers on other machines or, if it has none, its loopback and IPv6 servers."""
    for path in (RESOLVED_UPSTREAM, RESOLV_CONF):
        if direct := tuple(one for one in _name_servers(path) if _is_direct(one)):
            return Upstream(direct=direct)
    return Upstream(relayed=tuple(_name_servers(RESOLV_CONF)[:MAX_RELAYED]))


def _is_direct(server: str) -> bool:
    address = ip_address(server)
    return address.version == 4 and not (address.is_loopback or address.is_unspecified)


def _name_servers(path: Path) -> list[str]:
    found = []
    with contextlib.suppress(OSError):
        for words in map(str.split, path.read_text(errors="replace").splitlines()):
            with contextlib.suppress(ValueError):  # The C library also skips an invalid address.
                if len(words) > 1 and words[0] == "nameserver":
                    found.append(str(ip_address(words[1])))
    return found


class Relay:
    """The process of dns_relay.py for one network. Its PID file exists for as long as the process should run."""

    def __init__(
        self, host: str, directory: Path, name: str = "dns-relay", first_port: int = dns_relay.FIRST_PORT
    ) -> None:
        self._host, self._pid_file, self._first_port = host, directory / f"{name}.pid", first_port
        self._daemon = Daemon.with_argument(self._pid_file, self._pid_file)

    def pid(self) -> int | None:
        return self._daemon.pid()

    def has_exited(self) -> bool:
        return self._pid_file.exists() and self.pid() is None

    def start(self, namespace: str, dnsmasq_pid: int, servers: tuple[str, ...]) -> None:
        """Start the relay unless it runs for this dnsmasq and these servers. Raise NetworkError."""
        words = [str(dnsmasq_pid), str(self._pid_file), str(self._first_port), *servers]
        if Daemon(lambda process: process.arguments[-len(words) :] == words, self._pid_file).pid() is None:
            self.stop()
            done = programs.run([sys.executable, "-I", "-S", dns_relay.__file__, namespace, *words], env={})
            if done.returncode:
                reason = done.stderr.strip().rpartition("\n")[2]
                raise NetworkError(f"{self._host}: starting the DNS relay to {', '.join(servers)}: {reason}")

    def stop(self) -> None:
        """End the relay, and wait until its ports are free."""
        self._daemon.stop()
        self._pid_file.unlink(missing_ok=True)
