"""What joins a provider network's bridge to its physical network, in place of a tunnel: for a flat one a pair to the
bridge that the card is in, for a VLAN a device of that VLAN on the card."""

from __future__ import annotations

import _socket
import contextlib
import logging
import re
from collections.abc import Callable, Iterable, Mapping
from functools import cached_property
from pathlib import Path

import msgspec
from msgspec.structs import replace

from nova0.host.network import links
from nova0.host.network.physical import cards, kernel, networkd, obstacles
from nova0.host.network.physical.obstacles import Obstacle
from nova0.objects.errors import NetworkError
from nova0.objects.fields import one_line
from nova0.objects.host import DEFAULT_PHYSICAL_NETWORK, Carries, Trouble, lacking
from nova0.objects.network.topology import NetworkView, Subnet, kept_view

LOG = logging.getLogger(__name__)
_NAME, _INTERFACE = re.compile(r"[A-Za-z0-9_.-]{1,64}"), re.compile(r"[A-Za-z0-9_][A-Za-z0-9_.-]{0,14}")


def mapping(host: str, entries: Iterable[str]) -> dict[str, str]:
    """Physical network -> interface, of the option's entries. Raises NetworkError."""
    found: dict[str, str] = {}
    for entry in entries:
        name, _, interface = (part.strip() for part in entry.partition(":"))
        if not (_NAME.fullmatch(name) and _INTERFACE.fullmatch(interface)):
            raise NetworkError(
                f"{host}: physical_networks: {entry!r} is not NAME:INTERFACE: use a value such as lab:eth0"
            )
        if name in found or interface in found.values():
            raise NetworkError(
                f"{host}: physical_networks: {entry}: each network and each interface may appear only once"
            )
        found[name] = interface
    return found


def default_mapping(host: str, cluster_id: str, address: str) -> dict[str, str]:
    """Offer the Ethernet interface that has the host's address as the LAN. `Segments` decides if it can be bridged.

    Nothing is changed until an administrator creates a network on it and a server uses that network.
    """
    try:
        seen = links.look(host, cluster_id)
    except NetworkError as error:
        LOG.warning("%s: no interface is offered as the LAN: %s", host, error)
        return {}
    device = next((one for one in seen.others if address in {ip.partition("/")[0] for ip in one.addresses}), None)
    if device is None or device.name == "lo" or len(device.mac) != 17:
        return {}
    own = seen.devices.get(device.name)  # An earlier process may have moved the NIC into this bridge.
    return {DEFAULT_PHYSICAL_NETWORK: own.id if own and own.kind == cards.KIND else device.name}


def without_gateways(view: NetworkView) -> NetworkView:
    """A provider network as a host builds it. Its gateways are other machines: no namespace has their addresses, and
    to DHCP each is a route like any other."""
    subnets6 = tuple(replace(subnet, gateway=None) for subnet in view.subnets6)
    return replace(view, subnets=tuple(map(Subnet.with_foreign_gateway, view.subnets)), subnets6=subnets6)


class Segments:
    """`interfaces`: physical network -> this host's interface on it. A card is taken when the first flat network needs
    it. One whose move failed is left alone until this process is started again: each try may cut the machine off."""

    def __init__(self, host: str, cluster_id: str, directory: Path, interfaces: Mapping[str, str]) -> None:
        self.host, self.cluster_id, self.interfaces = host, cluster_id, interfaces
        self._cards = cards.Cards(host, cluster_id, directory)
        self._directory = directory
        self._failed: dict[str, Obstacle] = {}  # The keys of these three are the names of NICs.
        self._obstacles: dict[str, Obstacle] = {}
        self._inspected: dict[str, object] = {}  # This holds the state of each NIC when its obstacle was looked for.

    @cached_property
    def kernel_lacks(self) -> frozenset[str]:
        try:
            return kernel.lacks(self.host)
        except (NetworkError, OSError) as error:  # building a network will say what is wrong
            LOG.warning("%s: cannot detect the kernel's network features: %s", self.host, error)
            return frozenset()

    def carries(self, seen: links.Seen, *, tunnels: bool) -> Carries:
        usable = {name: card for name, card in self.interfaces.items() if not self._unusable(card, seen)}
        refused = {name: self._refusal(name, seen) for name in usable}
        failed = {name: self._failed.get(card) for name, card in self.interfaces.items() if card in self._failed}
        if obstacles.is_wireless(usable.get(DEFAULT_PHYSICAL_NETWORK, "lo")):  # It carries no VLANs either.
            del usable[DEFAULT_PHYSICAL_NETWORK]
        return Carries(
            physical_networks={name: seen.every[card].mtu for name, card in usable.items()},
            unbridgeable={
                name: _trouble(name, one.reason, one.remedy) for name, one in (refused | failed).items() if one
            },
            kernel_lacks=tuple(sorted(self.kernel_lacks - (set() if tunnels else {"vxlan"}))),
        )

    def troubles(self, seen: links.Seen) -> list[Trouble]:
        found = []
        for name, card in self.interfaces.items():
            if unusable := self._unusable(card, seen):
                found.append(_trouble(name, f"physical network {name}: {unusable[0]}", unusable[1]))
            elif cards.bridge_name(card) in seen.devices and (obstacle := self._obstacles.get(card)):
                found.append(_trouble(name, f"physical network {name}: {obstacle.reason}", obstacle.remedy))
        return found

    def open(self, seen: links.Seen) -> bool:
        """Undo moves that were not confirmed, and give back the cards that are not named any more. Returns whether
        `seen` may be out of date by that."""
        self._cards.undo_unconfirmed(seen)
        taken = any(device.kind == cards.KIND for device in seen.devices.values())
        if taken:
            self.give_back(keep=self.interfaces.values())
            seen = links.look(self.host, self.cluster_id)
        self._inspect(seen)
        return taken

    def give_back(self, keep: Iterable[str] = ()) -> list[str]:
        """Returns a line for each card. Raises NetworkError."""
        taken = {d.id for d in links.devices(self.host, self.cluster_id).values() if d.kind == cards.KIND}
        going = sorted(taken - set(keep))
        for card in going:
            self._cards.give_back(card)
        return [f"bridge {cards.bridge_name(card)} ({card} has its addresses and routes again)" for card in going]

    def tend(self, seen: links.Seen) -> None:
        """Cards that were taken stay in their bridges, without addresses. Raises NetworkError."""
        for bridge in seen.devices.values():
            card = seen.every.get(bridge.id) if bridge.kind == cards.KIND else None
            if card is not None and (not card.master or (card.master == bridge.name and card.addresses)):
                self._cards.take_again(card.name)
        self._inspect(seen)

    def prepare(
        self, view: NetworkView, seen: links.Seen, members: frozenset[str], reaches_controller: Callable[[], bool]
    ) -> None:
        """Take the card that a provider network needs. Raises NetworkError."""
        card = self._card(view, seen)
        if (view.segment and view.segment.vlan) or card.is_bridge or self._bridge(card) in seen.devices:
            return
        seen.check_free(self.host, self._bridge(card))
        self._inspected.pop(card.name, None)
        self._inspect(seen)
        assert view.segment is not None
        if refusal := self._refusal(view.segment.physical_network, seen):
            raise NetworkError(f"{self.host}: network {view.name}: {refusal.reason}: {refusal.remedy}")
        remedy = f"fix the cause and restart nova0 on this host, or {obstacles.own_bridge(card)}"
        try:
            self._cards.take(card, members, reaches_controller)
        except NetworkError as error:
            self._failed[card.name] = Obstacle(f"{card.name}: {error.message.removeprefix(f'{self.host}: ')}", remedy)
            self._card(view, seen)  # which now raises, with the remedy

    def lacks(self, view: NetworkView, seen: links.Seen) -> list[str]:
        """What `ip` is to do so that the network's bridge is on its physical network. Raises NetworkError."""
        if view.segment is None:
            return []
        card, name, vlan = self._card(view, seen), view.wire, view.segment.vlan
        far, known, lines = f"n0f{name[3:]}", seen.devices.get(name), []
        if known is None:
            seen.check_free(self.host, name)
        elif vlan and (known.parent != card.name or known.settings.get("id") != vlan):
            lines, known = [f"link del dev {name}"], None
        if known is None:
            # a bridge has the lowest MAC of its ports, unless it was given one
            pair = f"type veth peer name {far} address fe{view.gateway_mac.lower()[2:]}"
            lines.append(f"link add name {name} {f'link {card.name} type vlan id {vlan}' if vlan else pair}")
            for end in (name,) if vlan else (name, far):
                lines.append(f'link set dev {end} alias "{links.alias(self.cluster_id, "segment", view.id)}"')
                lines.append(f"link set dev {end} addrgenmode none")
        if vlan:
            lines += [] if card.up else [f"link set dev {card.name} up"]
        else:  # with the card's MTU, for a bridge has the lowest of its ports'
            lines += links.brought(seen.devices.get(far), far, mtu=card.mtu, master=self._bridge(card))
        return lines + links.brought(known, name, mtu=view.mtu, master=view.bridge)

    def announce(self, view: NetworkView, mac: str) -> None:
        """Switches learn that this MAC is here now, by a request of RARP as QEMU sends it: its own passes no port's
        rules."""
        own = bytes.fromhex(mac.replace(":", ""))
        frame = b"\xff" * 6 + own + bytes.fromhex("8035 0001 0800 0604 0003") + (own + bytes(4)) * 2
        try:
            with contextlib.closing(_socket.socket(_socket.AF_PACKET, _socket.SOCK_RAW, 0)) as link:
                link.sendto(frame.ljust(60, b"\0"), (view.wire, 0))
        except OSError as error:
            raise NetworkError(f"{self.host}: announcing {mac} on network {view.name}: {error}") from error

    def _inspect(self, seen: links.Seen) -> None:
        """Update the obstacles of the NICs that have changed, and complete or clean up the moves of those NICs."""
        for name in self.interfaces.values():
            card, is_moved = seen.every.get(name), cards.bridge_name(name) in seen.devices
            state = card and (card.index, card.master, card.addresses, is_moved, self._cards.is_managed(name))
            if card is None or card.is_bridge or self._inspected.get(name) == state:
                continue
            is_first, self._inspected[name] = name not in self._inspected, state
            self._obstacles.pop(name, None)
            if cards.bridge_name(name) not in seen.names and networkd.is_handed_over(name):
                self._cards.clean_up(name)  # A move was interrupted, or the bridge was deleted.
            obstacle = self._complete(card) if is_moved and is_first else None
            if obstacle := obstacle or obstacles.find(self.host, card) or self._lease_in_bridge(card, is_moved):
                self._obstacles[name] = obstacle

    def _complete(self, card: links.Device) -> Obstacle | None:
        try:
            self._cards.complete(card.name)
        except NetworkError as error:
            reason = f"the DNS and IPv6 settings of {card.name} could not be moved to its bridge: {error.message}"
            return Obstacle(reason, obstacles.own_bridge(card), is_risk=True)
        return None

    def _lease_in_bridge(self, card: links.Device, is_moved: bool) -> Obstacle | None:
        if not (is_moved and self._cards.is_managed(card.name)):
            return None
        reason = (
            f"a DHCP client or network manager controls {card.name}, and can't renew a lease while it is in a bridge"
        )
        return Obstacle(reason, obstacles.own_bridge(card), is_risk=True)

    def _refusal(self, name: str, seen: links.Seen) -> Obstacle | None:
        """Return why no flat network can be built on a physical network, or None.

        A risk does not stop a host that already has such a network, because its servers could not start after a reboot.
        """
        card = self.interfaces[name]
        obstacle = self._obstacles.get(card)
        if obstacle is None or cards.bridge_name(card) in seen.devices:
            return None
        return None if obstacle.is_risk and name in self._in_use else obstacle

    @cached_property
    def _in_use(self) -> set[str]:
        """Return the physical networks of the flat networks that this host has stored."""
        segments = []
        for path in self._directory.glob("*/view.json"):
            with contextlib.suppress(OSError, msgspec.DecodeError):
                segments.append(kept_view(path.read_bytes()).segment)
        return {segment.physical_network for segment in segments if segment and not segment.vlan}

    def _bridge(self, card: links.Device) -> str:
        return card.name if card.is_bridge else cards.bridge_name(card.name)

    def _card(self, view: NetworkView, seen: links.Seen) -> links.Device:
        """Raises NetworkError where this host can't carry the network."""
        assert view.segment is not None
        name, where = view.segment.physical_network, f"{self.host}: network {view.name}"
        if name not in self.interfaces:
            raise NetworkError(
                f"{where}: this host is not on the physical network {name}: add {name}:INTERFACE to physical_networks"
            )
        if unusable := self._unusable(self.interfaces[name], seen):
            raise NetworkError(f"{where}: {unusable[0]}: {unusable[1]}")
        if view.segment.vlan and "vlan" in self.kernel_lacks:
            raise NetworkError(f"{where}: {lacking(self.host, 'vlan')}")
        card = seen.every[self.interfaces[name]]
        if view.mtu > card.mtu:
            raise NetworkError(
                f"{where}: its MTU is {view.mtu}, but {card.name} has MTU {card.mtu}: make them the same"
            )
        return card

    def _unusable(self, name: str, seen: links.Seen) -> tuple[str, str] | None:
        """Why, and the remedy."""
        card = seen.every.get(name)
        if card is None:
            return f"there is no interface {name}", "use an interface from `ip link` in physical_networks"
        if len(card.mac) != 17 or name == "lo":
            return f"{name} is not an Ethernet interface", "use another interface in physical_networks"
        if card.master not in ("", cards.bridge_name(name)):
            return f"{name} is a port of {card.master}", f"use {card.master} in physical_networks"
        if name in self._failed:
            return self._failed[name].reason, self._failed[name].remedy
        return None


def _trouble(network: str, what: str, remedy: str) -> Trouble:
    return Trouble(what=one_line(what), remedy=one_line(remedy), key=one_line(f"physical network {network}"))
