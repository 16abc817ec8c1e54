"""A card of the machine goes into a bridge that takes its MAC, addresses and routes, and comes out again.

It may be the only way to the machine. So the way back is written down first, and a process that outlives this one
takes it unless the move is confirmed in time: by removing that file.

The NIC's other settings move too. systemd-networkd applies its configuration to the bridge. On other hosts, nova0
copies the NIC's name servers in systemd-resolved, and the kernel processes router advertisements on the bridge.
"""

from __future__ import annotations

import _socket
import contextlib
import logging
import os
import secrets
import shlex
import signal
import subprocess
import time
from collections.abc import Callable, Collection, Iterator
from pathlib import Path

from nova0.host.network import links
from nova0.host.network.namespace import settle
from nova0.host.network.physical import daemons, network_manager, networkd, resolved
from nova0.host.network.physical.addressing import Addressing
from nova0.host.network.requirements import ENVIRONMENT
from nova0.objects.errors import NetworkError
from nova0.system import atomic_file

LOG = logging.getLogger(__name__)
KIND = "physical"  # in the alias of such a bridge; its id is the card's name
ROLL_BACK_S = 30.0
ANSWER_S = 1.0  # for a neighbour to answer ARP
# The arguments are the delay, the file of `ip` commands, and the shell commands that return the other settings.
_GUARD = 'sleep "$1"; mv "$2" "$2.taken" || exit; ip -force -batch "$2.taken"; rm -f "$2.taken"; eval "$3"'
_SETTINGS = {  # that the bridge has as the card had them
    "ipv4": ("forwarding", "rp_filter", "arp_ignore", "arp_announce", "proxy_arp", "accept_redirects"),
    "ipv6": ("disable_ipv6", "accept_ra", "accept_ra_rt_info_max_plen", "autoconf", "use_tempaddr"),
}
Checks = dict[str, Callable[[], object]]  # Each key describes a failure, and is followed by "the bridge NAME".


def bridge_name(card: str) -> str:
    """Not "n0...", which rules and routers take for devices of guests: this one is the machine's."""
    return f"br-{card[-12:]}"


class Cards:
    """`directory` holds the ways back, and a mark for each card that had a leased address."""

    def __init__(self, host: str, cluster_id: str, directory: Path) -> None:
        self.host, self.cluster_id, self.directory = host, cluster_id, directory

    def take(self, card: links.Device, members: Collection[str], reaches_controller: Callable[[], bool]) -> None:
        """Confirmed is a move after which the gateway, one of the cluster's `members` and the controller answer, as far
        as they did before. Raises NetworkError; then the card is as it was."""
        bridge, had = bridge_name(card.name), Addressing.of(self.host, card.name)
        had.check_movable()
        near = {one for one in members if had.is_on_link(one)} - {one["local"] for one in had.addresses}
        answered = self._answering(card.name, had.gateways | near)
        network_file = networkd.network_file(card.name)
        checks = self._settings_checks(card.name, had, network_file)
        if gateways := answered & had.gateways:
            checks["the NIC could not reach its gateway from"] = lambda: self._answering(bridge, gateways)
        if others := answered - had.gateways:
            checks["the NIC could not reach the cluster's other machines from"] = lambda: self._answering(
                bridge, others
            )
        if reaches_controller():
            checks["the NIC could not reach the controller from"] = reaches_controller
        back = self._back(card.name, had, expiring=True)
        afterwards = networkd.undo_commands(card.name) if network_file else resolved.copy_commands(card.name, card.name)
        path = self.directory / f"{card.name}.{secrets.token_hex(4)}.back"
        atomic_file.write(path, "".join(f"{line}\n" for line in back))
        deadline = time.monotonic() + ROLL_BACK_S * 2 / 3
        guard = _guard(path, afterwards)
        try:
            self._move(card, had, network_file)
            self._move_settings(card.name, network_file)
            _confirm(checks, bridge, deadline)
            try:
                path.unlink()
            except FileNotFoundError:
                raise NetworkError(f"the NIC's move into {bridge} was not confirmed in time, and was undone") from None
        except Exception:
            self._undo(card.name, back)
            path.unlink(missing_ok=True)
            raise
        finally:
            if not path.exists():
                with contextlib.suppress(ProcessLookupError):
                    os.killpg(guard.pid, signal.SIGKILL)
                guard.wait()
        self._mark(card.name, bool(had.leased))
        LOG.info("%s: moved %s and its addresses and routes to the bridge %s", self.host, card.name, bridge)

    def complete(self, card: str) -> None:
        """Move the settings that an earlier release left with a NIC that it moved. Raise NetworkError."""
        if self._completed(card).exists():
            return
        bridge, network_file = bridge_name(card), networkd.network_file(card)
        if network_file and networkd.uses_dhcp(network_file):  # The bridge could get another address.
            return
        if not network_file and (advertised := Addressing.of(self.host, bridge).advertised).routes:
            links.change_where_possible(self.host, "ip", [*advertised.given_to(bridge), *advertised.taken_from(bridge)])
            _accept_advertisements(bridge)
        try:
            self._move_settings(card, network_file)
            if network_file:
                self._mark(card, False)
        except NetworkError:
            self._return_settings(card)
            raise

    def clean_up(self, card: str) -> None:
        """Return a NIC whose bridge no longer exists to the host's network daemons. Raise NetworkError."""
        self._undo(card, self._back(card, Addressing((), (), ())))

    def _return_settings(self, card: str) -> None:
        """Let the host's network daemons treat a NIC as they did before its move."""
        for undo in (networkd.hand_back, network_manager.watch_carrier):
            with self._logging_failure(card):
                undo(card)

    def take_again(self, card: str) -> None:
        """Others took it out of its bridge, or gave it addresses again. Raises NetworkError."""
        bridge, had = bridge_name(card), Addressing.of(self.host, card)
        LOG.warning(
            "%s: %s was changed outside nova0; returning it to the bridge %s, without addresses",
            self.host,
            card,
            bridge,
        )
        links.change(self.host, f"repairing {card}", "ip", [f"link set dev {card} master {bridge} up"])
        links.change_where_possible(self.host, "ip", [*had.taken_from(card), *had.given_to(bridge)])
        if had.addresses:
            self._mark(card, True)

    def give_back(self, card: str) -> None:
        """With what its bridge has now. Raises NetworkError."""
        self._undo(card, self._back(card, Addressing.of(self.host, bridge_name(card))))
        self._mark(card, False)

    def undo_unconfirmed(self, seen: links.Seen) -> None:
        """Moves of an earlier process that ended in the middle."""
        for path in self.directory.glob("*.back"):
            with contextlib.suppress(FileNotFoundError):  # its guard came first
                lines = path.read_text().splitlines()
                card = path.name.rsplit(".", 2)[0]
                if bridge_name(card) in seen.names:  # else the machine was restarted
                    self._undo(card, lines)
                path.unlink()

    def is_managed(self, card: str) -> bool:
        """Whether a DHCP client or a network manager was seen to look after it."""
        return (self.directory / f"{card}.managed").exists()

    def _mark(self, card: str, managed: bool) -> None:
        if managed:
            atomic_file.write(self.directory / f"{card}.managed", "")
        else:
            (self.directory / f"{card}.managed").unlink(missing_ok=True)

    def _settings_checks(self, card: str, had: Addressing, network_file: Path | None) -> Checks:
        """Return the checks that name resolution and autoconfiguration work on the bridge, if they work on the NIC."""
        bridge, checks = bridge_name(card), Checks()
        if network_file:
            checks["systemd-networkd did not take over"] = lambda: networkd.has_taken_over(card, bridge)
            if networkd.is_configured(card):
                checks["systemd-networkd could not configure"] = lambda: networkd.is_configured(bridge)
        if resolved.has_servers(card) and resolved.is_used_for_dns(card):
            checks["systemd-resolved had no name servers on"] = lambda: resolved.is_used_for_dns(bridge)
        if had.advertised.routes:
            checks["no IPv6 router advertisement arrived on"] = lambda: (
                Addressing.of(self.host, bridge).advertised.routes
            )
        return checks

    def _move_settings(self, card: str, network_file: Path | None) -> None:
        if network_file:
            networkd.hand_over(card, bridge_name(card), network_file)
        else:
            for command in resolved.copy_commands(card, bridge_name(card)):
                daemons.call(*command)
            if network_manager.manages(card):
                network_manager.ignore_carrier(card)
        atomic_file.write(self._completed(card), "")

    def _move(self, card: links.Device, had: Addressing, network_file: Path | None) -> None:
        bridge, step = bridge_name(card.name), f"moving {card.name} into {bridge_name(card.name)}"
        how = "type bridge stp_state 0 forward_delay 0 mcast_snooping 0"
        named = f'link set dev {bridge} alias "{links.alias(self.cluster_id, KIND, card.name)}"'
        links.change(self.host, step, "ip", [f"link add name {bridge} address {card.mac} mtu {card.mtu} {how}", named])
        for family, names in _SETTINGS.items():
            for name in names:
                with contextlib.suppress(FileNotFoundError):
                    settle({f"{family}/conf/{bridge}/{name}": _setting(family, card.name, name)})
        if had.advertised.routes and not network_file:
            _accept_advertisements(bridge)
        lines = [f"link set dev {bridge} up", f"link set dev {card.name} master {bridge} up"]
        links.change(self.host, step, "ip", [*lines, *had.taken_from(card.name), *had.given_to(bridge)])

    def _undo(self, card: str, lines: list[str]) -> None:
        """Run the `ip` commands of `_back`, and return the NIC's other settings."""
        dns: list[list[str]] = []
        with self._logging_failure(card):
            if not (networkd.is_handed_over(card) or networkd.network_file(card)):
                dns = resolved.copy_commands(card, card) or resolved.copy_commands(bridge_name(card), card)
        links.change_where_possible(self.host, "ip", lines)
        self._return_settings(card)
        for command in dns:
            with self._logging_failure(card):
                daemons.call(*command)
        self._completed(card).unlink(missing_ok=True)

    @contextlib.contextmanager
    def _logging_failure(self, card: str) -> Iterator[None]:
        """Log a NetworkError instead of raising it, so that the remaining steps of an undo still run."""
        try:
            yield
        except NetworkError as error:
            LOG.warning("%s: returning %s to the host's network configuration: %s", self.host, card, error)

    def _completed(self, card: str) -> Path:
        """Return the file that marks a move which needs no `complete`."""
        return self.directory / f"{card}.completed"

    def _back(self, card: str, addressing: Addressing, *, expiring: bool = False) -> list[str]:
        """Return the `ip` commands that delete the bridge and give the NIC these addresses and routes.

        systemd-networkd 252 forgets the addresses of a NIC that leaves a bridge, and solicits no router without a
        link-local one. Changing that address to itself makes the kernel announce it again.
        """
        listed = links.ask(self.host, "ip", "-j", "addr", "show")  # The NIC may have been unplugged.
        own = (one for link in listed if link["ifname"] == card for one in link.get("addr_info", []))
        link_local = [one for one in own if (one["family"], one["scope"]) == ("inet6", "link")]
        announce = [f"addr change {one['local']}/{one['prefixlen']} dev {card}" for one in link_local]
        return [f"link del dev {bridge_name(card)}", *addressing.given_to(card, expiring=expiring), *announce]

    def _answering(self, device: str, addresses: set[str]) -> set[str]:
        """Those that answer ARP or a neighbour solicitation there, which no firewall keeps them from."""
        links.change_where_possible(self.host, "ip", [f"neigh flush to {one} dev {device}" for one in addresses])
        for address in addresses:
            link = _socket.socket(_socket.AF_INET6 if ":" in address else _socket.AF_INET, _socket.SOCK_DGRAM)
            with contextlib.closing(link), contextlib.suppress(OSError):  # then it does not answer
                link.setsockopt(_socket.SOL_SOCKET, _socket.SO_BINDTODEVICE, device.encode())
                link.sendto(b"", _socket.MSG_DONTWAIT, (address, 9))
        deadline, found = time.monotonic() + ANSWER_S, set[str]()
        while found != addresses and time.monotonic() < deadline:
            time.sleep(0.02)  # for answers to reach the table of neighbours
            entries = links.ask(self.host, "ip", "-j", "neigh", "show", "nud", "reachable")
            found = addresses & {entry["dst"] for entry in entries if entry["dev"] == device}
        return found


def _setting(family: str, interface: str, name: str) -> int:
    return int(Path(f"/proc/sys/net/{family}/conf/{interface}/{name}").read_text())


def _accept_advertisements(bridge: str) -> None:
    """Have the kernel process router advertisements in place of the daemon that did so on the NIC."""
    if _setting("ipv6", bridge, "accept_ra"):
        return
    values = {"accept_ra": 2, "autoconf": 1, "accept_ra_rt_info_max_plen": 128}  # 2 also applies with forwarding.
    settle({f"ipv6/conf/{bridge}/{name}": value for name, value in values.items()})


def _confirm(checks: Checks, bridge: str, deadline: float) -> None:
    for failure, check in checks.items():
        while not check():
            if time.monotonic() > deadline:
                raise NetworkError(f"{failure} the bridge {bridge}, so the move was undone")
            time.sleep(0.1)  # a switch takes its time to learn the move


def _guard(way_back: Path, afterwards: list[list[str]]) -> subprocess.Popen[bytes]:
    script = "; ".join(map(shlex.join, afterwards))
    command = ["sh", "-c", _GUARD, "sh", f"{ROLL_BACK_S:g}", str(way_back.absolute()), script]
    nowhere = subprocess.DEVNULL
    return subprocess.Popen(
        command, stdin=nowhere, stdout=nowhere, stderr=nowhere, env=ENVIRONMENT, start_new_session=True, cwd="/"
    )
