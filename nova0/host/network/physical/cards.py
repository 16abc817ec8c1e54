"""A card of the machine goes into a bridge that takes its MAC, addresses and routes, and comes out again.

It may be the only way to the machine. So the way back is written down first, and a process that outlives this one
takes it unless the move is confirmed in time: by removing that file.
"""

from __future__ import annotations

import _socket
import contextlib
import logging
import os
import secrets
import signal
import subprocess
import time
from collections.abc import Callable, Collection
from pathlib import Path

from nova0.host.network import links
from nova0.host.network.namespace import settle
from nova0.host.network.physical.addressing import Addressing
from nova0.host.network.requirements import ENVIRONMENT
from nova0.objects.errors import NetworkError
from nova0.system import atomic_file

LOG = logging.getLogger(__name__)
KIND = "physical"  # in the alias of such a bridge; its id is the card's name
ROLL_BACK_S = 30.0
ANSWER_S = 1.0  # for a neighbour to answer ARP
OWN_BRIDGE = "add the NIC to a bridge in the host's network configuration, and use that bridge in physical_networks"
_GUARD = 'sleep "$1"; mv "$2" "$2.taken" && ip -force -batch "$2.taken"; rm -f "$2.taken"'
_SETTINGS = {  # that the bridge has as the card had them
    "ipv4": ("forwarding", "rp_filter", "arp_ignore", "arp_announce", "proxy_arp", "accept_redirects"),
    "ipv6": ("disable_ipv6", "accept_ra", "autoconf", "use_tempaddr"),
}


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
        checks: dict[str, Callable[[], object]] = {}
        if gateways := answered & had.gateways:
            checks["its gateway"] = lambda: self._answering(bridge, gateways)
        if others := answered - had.gateways:
            checks["the cluster's other machines"] = lambda: self._answering(bridge, others)
        if reaches_controller():
            checks["the controller"] = reaches_controller
        back = _back(card.name, had, expiring=True)
        path = self.directory / f"{card.name}.{secrets.token_hex(4)}.back"
        atomic_file.write(path, "".join(f"{line}\n" for line in back))
        deadline, guard = time.monotonic() + ROLL_BACK_S * 2 / 3, _guard(path)
        try:
            self._move(card, had)
            for name, check in checks.items():
                while not check():
                    if time.monotonic() > deadline:
                        raise NetworkError(
                            f"the NIC could not reach {name} from the bridge {bridge}, so the move was undone"
                        )
                    time.sleep(0.1)  # a switch takes its time to learn the move
            try:
                path.unlink()
            except FileNotFoundError:
                raise NetworkError(f"the NIC's move into {bridge} was not confirmed in time, and was undone") from None
        except Exception:
            links.change_where_possible(self.host, "ip", back)
            path.unlink(missing_ok=True)
            raise
        finally:
            if not path.exists():
                with contextlib.suppress(ProcessLookupError):
                    os.killpg(guard.pid, signal.SIGKILL)
                guard.wait()
        self._mark(card.name, bool(had.leased))
        LOG.info("%s: moved %s and its addresses and routes to the bridge %s", self.host, card.name, bridge)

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
        links.change_where_possible(self.host, "ip", _back(card, Addressing.of(self.host, bridge_name(card))))
        self._mark(card, False)

    def undo_unconfirmed(self, seen: links.Seen) -> None:
        """Moves of an earlier process that ended in the middle."""
        for path in self.directory.glob("*.back"):
            with contextlib.suppress(FileNotFoundError):  # its guard came first
                lines = path.read_text().splitlines()
                if bridge_name(path.name.rsplit(".", 2)[0]) in seen.names:  # else the machine was restarted
                    links.change_where_possible(self.host, "ip", lines)
                path.unlink()

    def is_managed(self, card: str) -> bool:
        """Whether a DHCP client or a network manager was seen to look after it."""
        return (self.directory / f"{card}.managed").exists()

    def _mark(self, card: str, managed: bool) -> None:
        if managed:
            atomic_file.write(self.directory / f"{card}.managed", "")
        else:
            (self.directory / f"{card}.managed").unlink(missing_ok=True)

    def _move(self, card: links.Device, had: Addressing) -> None:
        bridge, step = bridge_name(card.name), f"moving {card.name} into {bridge_name(card.name)}"
        how = "type bridge stp_state 0 forward_delay 0 mcast_snooping 0"
        named = f'link set dev {bridge} alias "{links.alias(self.cluster_id, KIND, card.name)}"'
        links.change(self.host, step, "ip", [f"link add name {bridge} address {card.mac} mtu {card.mtu} {how}", named])
        for family, names in _SETTINGS.items():
            for name in names:
                with contextlib.suppress(FileNotFoundError):
                    value = int(Path(f"/proc/sys/net/{family}/conf/{card.name}/{name}").read_text())
                    settle({f"{family}/conf/{bridge}/{name}": value})
        lines = [f"link set dev {bridge} up", f"link set dev {card.name} master {bridge} up"]
        links.change(self.host, step, "ip", [*lines, *had.taken_from(card.name), *had.given_to(bridge)])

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


def _back(card: str, addressing: Addressing, *, expiring: bool = False) -> list[str]:
    return [f"link del dev {bridge_name(card)}", *addressing.given_to(card, expiring=expiring)]


def _guard(way_back: Path) -> subprocess.Popen[bytes]:
    command, nowhere = ["sh", "-c", _GUARD, "sh", f"{ROLL_BACK_S:g}", str(way_back.absolute())], subprocess.DEVNULL
    return subprocess.Popen(
        command, stdin=nowhere, stdout=nowhere, stderr=nowhere, env=ENVIRONMENT, start_new_session=True, cwd="/"
    )
