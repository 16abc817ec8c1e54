"""Updates the neighbour caches of local guests and routers when a deleted port's address is given to another port.

Tunnels carry no gratuitous ARP, so a stale cache would otherwise keep the new port unreachable for up to a minute.
"""

from __future__ import annotations

import _socket
import struct
from contextlib import closing, suppress
from ipaddress import ip_address

from nova0.objects.network.topology import NetworkView

MAX_DEPARTED = 1024  # Each network remembers this many addresses that are no longer in use.
_ALL_NODES = ip_address("ff02::1").packed
_ICMPV6, _NEIGHBOUR_ADVERTISEMENT, _OVERRIDE = 58, 136, 0x20


class ReusedAddresses:
    """The last MAC address of each IP address of one network."""

    def __init__(self) -> None:
        self._macs: dict[str, str] = {}

    def announce(self, view: NetworkView) -> None:
        """Announce the addresses that have another MAC address than in an earlier view."""
        current = {address: one.mac for one in view.neighbours for address in one.addresses}
        reused = [(address, mac) for address, mac in current.items() if self._macs.get(address, mac) != mac]
        departed = [item for item in self._macs.items() if item[0] not in current]
        self._macs = dict(departed[-MAX_DEPARTED:]) | current
        if reused:
            devices = {port.tap: port.mac for port in view.ports if port.admin_state_up}
            devices |= {port.door: port.mac for port in view.router_ports} | {view.door: view.gateway_mac}
            send([(device, address, mac) for address, mac in reused for device in devices if devices[device] != mac])


def send(announcements: list[tuple[str, str, str]]) -> None:
    """Send on each device that an IP address has a MAC address. Devices that are missing or down are skipped."""
    with closing(_socket.socket(_socket.AF_PACKET, _socket.SOCK_RAW | _socket.SOCK_NONBLOCK, 0)) as link:
        for device, address, mac in announcements:
            with suppress(OSError):
                link.sendto(_frame(ip_address(address).packed, bytes.fromhex(mac.replace(":", ""))), (device, 0))


def _frame(address: bytes, mac: bytes) -> bytes:
    """Return a gratuitous ARP request (RFC 5227) or an unsolicited neighbour advertisement (RFC 4861, 7.2.6)."""
    if len(address) == 4:
        return b"\xff" * 6 + mac + bytes.fromhex("0806 0001 0800 0604 0001") + mac + address + bytes(6) + address
    message = struct.pack("!B3xB3x16sBB6s", _NEIGHBOUR_ADVERTISEMENT, _OVERRIDE, address, 2, 1, mac)
    checksum = -(int.from_bytes(address + _ALL_NODES + message, "big") + len(message) + _ICMPV6) % 0xFFFF
    header = struct.pack("!HIHBB", 0x86DD, 6 << 28, len(message), _ICMPV6, 255) + address + _ALL_NODES
    return bytes.fromhex("3333 0000 0001") + mac + header + message[:2] + checksum.to_bytes(2, "big") + message[4:]
