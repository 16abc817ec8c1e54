"""Addresses that a physical network's own DHCP server gives to guests here, read from its acknowledgements.

Only what arrives from the wire is read, and no guest's frame to a DHCP client is let onto a wire. A lease counts on
this host at once, and is kept until the store's view of the port has it, or the store refuses it.
"""

from __future__ import annotations

import ctypes
import logging
import struct
from collections.abc import Callable
from ipaddress import IPv4Address
from pathlib import Path

import gevent
import msgspec
from gevent import socket
from msgspec.structs import replace

from nova0.host.network import links
from nova0.objects.errors import NetworkError
from nova0.objects.fields import Ipv4, Uuid, one_line
from nova0.objects.host import Trouble
from nova0.objects.network.topology import FixedIpv4, NetworkView, Port
from nova0.system import atomic_file

LOG = logging.getLogger(__name__)
FILE = "leases.json"
_ALL, _ATTACH_FILTER = 3, 26  # ETH_P_ALL: a port of a bridge hands nothing to others; SO_ATTACH_FILTER
_PACKET_TYPE, _TAGGED = 0xFFFFF004, 0xFFFFF030  # what a filter can load beside the frame
_COOKIE, _ACK = bytes.fromhex("63825363"), b"\x05"
_FILTER = (  # classic BPF: (operation, operand); a jump goes on where it holds, else the frame is not taken
    *((0x20, _PACKET_TYPE), (0x35, socket.PACKET_OUTGOING)),  # not (type >= outgoing)
    *((0x20, _TAGGED), (0x15, 0)),
    *((0x28, 12), (0x15, 0x0800), (0x30, 23), (0x15, 17)),  # IPv4, UDP
    *((0x28, 20), (0x45, 0x3FFF)),  # not a fragment
    *((0xB1, 14), (0x40, 14), (0x15, 67 << 16 | 68)),  # from a server to a client
)


def acknowledged(frame: bytes) -> tuple[str, str] | None:
    """MAC and address in a frame with UDP, if that is a DHCPACK which gives one."""
    message = frame[14 + 4 * (frame[14] & 15) + 8 :] if len(frame) > 14 else b""
    if message[:3] != b"\x02\x01\x06" or message[236:240] != _COOKIE or not any(message[16:20]):
        return None
    at = 240
    while at + 2 < len(message) and message[at] != 255:
        if message[at] == 53:
            return (
                (message[28:34].hex(":"), str(IPv4Address(message[16:20])))
                if message[at + 2 : at + 3] == _ACK
                else None
            )
        at += 2 + message[at + 1] if message[at] else 1
    return None


class Leases:
    """`on_lease` is called when there is something to `take`; it must not block."""

    def __init__(self, host: str, directory: Path, on_lease: Callable[[], None]) -> None:
        self.host, self._file, self._on_lease = host, directory / FILE, on_lease
        self._kept: dict[str, dict[str, str]] = {}  # network -> port -> address
        self._arrived: dict[str, dict[str, str]] = {}  # the same, not yet looked at
        self._ports: dict[str, dict[str, str]] = {}  # network -> MAC -> port
        self._refused: dict[str, str] = {}  # port -> why
        self._listeners: dict[str, tuple[int, socket.socket, gevent.Greenlet]] = {}  # with the index of the device

    def open(self) -> None:
        try:
            self._kept = msgspec.json.decode(self._file.read_bytes(), type=dict[Uuid, dict[Uuid, Ipv4]])
        except FileNotFoundError:
            self._kept = {}
        except (OSError, msgspec.DecodeError) as error:
            LOG.warning("%s: %s cannot be read (%s); leases are learned when renewed", self.host, self._file, error)

    def unreported(self) -> dict[str, str]:
        """Port -> address."""
        return {port: ip for its in self._kept.values() for port, ip in its.items()}

    def troubles(self) -> list[Trouble]:
        remedy = "make the subnet cover the DHCP server's range, and keep its allocation pools outside that range"
        here = {port for its in self._ports.values() for port in its.values()}
        return [
            Trouble(what=one_line(why), remedy=remedy, key=f"lease {port}")
            for port, why in self._refused.items()
            if port in here
        ]

    def listen(self, view: NetworkView, seen: links.Seen) -> None:
        """On its wire as that is now, if its addresses are another's to give. Raises NetworkError."""
        wire = seen.devices.get(view.wire) if view.learns else None
        if view.id in self._listeners and (wire is None or wire.index != self._listeners[view.id][0]):
            self._stop(view.id)
        if wire is not None and view.id not in self._listeners:
            try:
                link = _listener(wire.name)
            except OSError as error:
                raise NetworkError(f"{self.host}: network {view.name}: listening for DHCP: {error}") from error
            self._listeners[view.id] = (wire.index, link, gevent.spawn(self._read, view.id, link))

    def stored(self, view: NetworkView) -> NetworkView:
        """The store's view, with the leases that it does not know yet."""
        kept = self._kept.get(view.id, {})
        left = {port.id: kept[port.id] for port in view.ports if kept.get(port.id, port.ip) not in ("", *port.ipv4)}
        self._keep(view.id, left if view.learns else {})
        return self.with_leases(view)

    def with_leases(self, view: NetworkView) -> NetworkView:
        """An address that another port has is for the store to settle."""
        self._ports[view.id] = {port.mac.lower(): port.id for port in view.ports if port.ip}
        if not (kept := self._kept.get(view.id)):
            return view
        taken = {ip for one in view.neighbours for ip in one.ipv4} | {ip for port in view.ports for ip in port.ipv4}
        ports = []
        for port in view.ports:
            ip = kept.get(port.id)
            ports.append(port if ip is None or ip in taken else _readdressed(port, ip, view))
            taken.update(ports[-1].ipv4)
        return replace(view, ports=tuple(ports))

    def take(self, view: NetworkView) -> bool:
        """Keep what has arrived for a network; whether there was something new."""
        arrived, kept = self._arrived.pop(view.id, {}), self._kept.get(view.id, {})
        new = {}
        for port in view.ports:
            if (ip := arrived.get(port.id)) is None:
                continue
            self._refused.pop(port.id, None)
            if not any(IPv4Address(ip) in subnet.range for subnet in view.subnets):
                self.refuse(
                    port.id, f"port {port.id}: the DHCP lease {ip} is outside the subnets of network {view.name}"
                )
            elif ip not in port.ipv4 or port.id in kept:
                new[port.id] = ip
        self._keep(view.id, self._kept.get(view.id, {}) | new)
        return bool(new)

    def refuse(self, port_id: str, why: str) -> None:
        LOG.warning("%s: %s", self.host, why)
        self._refused[port_id] = why
        for network_id, its in list(self._kept.items()):
            self._keep(network_id, {port: ip for port, ip in its.items() if port != port_id})

    def forget(self, network_id: str) -> None:
        self._stop(network_id)
        self._arrived.pop(network_id, None)
        for port_id in self._ports.pop(network_id, {}).values():
            self._refused.pop(port_id, None)
        self._keep(network_id, {})

    def close(self) -> None:
        for network_id in list(self._listeners):
            self._stop(network_id)

    def _keep(self, network_id: str, its: dict[str, str]) -> None:
        if its != self._kept.get(network_id, {}):
            self._kept = {id_: ports for id_, ports in (self._kept | {network_id: its}).items() if ports}
            atomic_file.write(self._file, msgspec.json.encode(self._kept))

    def _stop(self, network_id: str) -> None:
        if listener := self._listeners.pop(network_id, None):
            listener[2].kill()
            listener[1].close()

    def _read(self, network_id: str, link: socket.socket) -> None:
        while True:
            try:
                found = acknowledged(link.recv(2048))
            except OSError as error:  # once each time that its device goes down
                LOG.debug("%s: DHCP of network %s: %s", self.host, network_id, error)
                found = None
            if found and (port_id := self._ports.get(network_id, {}).get(found[0])):
                self._arrived.setdefault(network_id, {})[port_id] = found[1]
                self._on_lease()
            gevent.sleep(0.001)  # anybody on the wire can send without end


def _readdressed(port: Port, ip: str, view: NetworkView) -> Port:
    """A lease takes the place of its first IPv4 address."""
    length = next((one.range.prefixlen for one in view.subnets if IPv4Address(ip) in one.range), None)
    if length is None:
        return port
    leased = FixedIpv4(ip=ip, prefix_length=length, dhcp=True)
    return replace(port, addresses=tuple(leased if one.ip == port.ip else one for one in port.addresses))


def _listener(device: str) -> socket.socket:
    """Raises OSError."""
    program = b""
    for at, (operation, operand) in enumerate(_FILTER):
        to_end = len(_FILTER) - at
        holds, fails = {0x15: (0, to_end), 0x35: (to_end, 0), 0x45: (to_end, 0)}.get(operation, (0, 0))
        program += struct.pack("HBBI", operation, holds, fails, operand)
    code = ctypes.create_string_buffer(program + struct.pack("HBBIHBBI", 6, 0, 0, 2048, 6, 0, 0, 0))
    link = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, 0)
    try:
        link.setsockopt(socket.SOL_SOCKET, _ATTACH_FILTER, struct.pack("HP", len(_FILTER) + 2, ctypes.addressof(code)))
        link.bind((device, _ALL))
    except OSError:
        link.close()
        raise
    return link
