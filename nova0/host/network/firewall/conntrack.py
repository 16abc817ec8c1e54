"""Reads and creates the conntrack entries of a port, so that security groups recognize replies after a migration."""

from __future__ import annotations

import _socket
import errno
import logging
import os
import socket
import struct
from collections.abc import Iterator
from contextlib import closing
from ipaddress import ip_address
from itertools import islice
from typing import Literal

from nova0.host.network.requirements import ENVIRONMENT
from nova0.objects.errors import NetworkError
from nova0.objects.network.connections import MAX_CONNECTIONS, MAX_TIMEOUT_S, TrackedConnection
from nova0.objects.network.topology import Port
from nova0.system import programs
from nova0.system.threads import let_others

LOG = logging.getLogger(__name__)

# These values are from the kernel's netlink.h, nfnetlink_conntrack.h, nf_conntrack_common.h and nf_conntrack_tcp.h.
NETLINK_NETFILTER = 12
IPCTNL_MSG_CT_NEW, IPCTNL_MSG_CT_DELETE = 0x100, 0x102
REQUEST_ACK, REQUEST_ACK_EXCL_CREATE = 0x5, 0x605
NLA_F_NESTED = 0x8000
CTA_TUPLE_ORIG, CTA_TUPLE_REPLY, CTA_STATUS, CTA_PROTOINFO, CTA_TIMEOUT, CTA_ZONE = 1, 2, 3, 4, 7, 18
CTA_TUPLE_IP, CTA_TUPLE_PROTO = 1, 2
CTA_IP_V4_SRC, CTA_IP_V6_SRC = 1, 3  # Each destination attribute has the next number.
CTA_PROTO_NUM, CTA_PROTO_SRC_PORT, CTA_PROTO_DST_PORT = 1, 2, 3
CTA_PROTOINFO_TCP = 1
TCP_STATE, TCP_FLAGS_ORIGINAL, TCP_FLAGS_REPLY = 1, 4, 5
TCP_CONNTRACK_ESTABLISHED = 3
SEEN_REPLY_ASSURED_CONFIRMED = 0xE
SACK_PERM_BE_LIBERAL = 0xA

MAX_REPLACEMENTS = 5  # A packet can create the entry again between its deletion and its creation.


def read(zone: int, port: Port) -> list[TrackedConnection]:
    """Return at most MAX_CONNECTIONS of the port's established connections. Raise NetworkError or OSError."""
    return list(islice(established(zone, _addresses(port)), MAX_CONNECTIONS))


def established(zone: int, addresses: set[str]) -> Iterator[TrackedConnection]:
    """Yield the established connections from or to one of the addresses. Raise NetworkError or OSError."""
    found = (one for family in {"ipv6" if ":" in ip else "ipv4" for ip in addresses} for one in _list(zone, family))
    return (one for one in found if addresses & {one.source, one.destination})


def create(zone: int, port: Port, connections: list[TrackedConnection]) -> None:
    """Create the entries of a port that has moved here. Raise NetworkError for another port's connection, or OSError.

    An existing entry is replaced. A host that routed only the replies of a connection has tracked it in the wrong
    direction, and the security groups would drop those replies. The entries of allowed address pairs are kept,
    because another guest on this host may be using the address.

    conntrack(8) cannot do this: the window scale is unknown here, so each entry needs the "liberal" flag.
    """
    addresses = _addresses(port)
    for one in connections:
        if not addresses & {one.source, one.destination} or (":" in one.source) != (":" in one.destination):
            raise NetworkError(
                f"the connection from {one.source} to {one.destination} does not belong to port {port.id}"
            )
    fixed = {str(ip_address(ip)) for ip in (*port.ipv4, *port.ipv6)}
    with closing(_socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, NETLINK_NETFILTER)) as netlink:
        for one in connections:
            let_others()
            if _send(netlink, _creation(zone, one)) or not fixed & {one.source, one.destination}:
                continue
            if not any(_send(netlink, _deletion(zone, one), _creation(zone, one)) for _ in range(MAX_REPLACEMENTS)):
                LOG.warning("cannot replace the conntrack entry from %s to %s", one.source, one.destination)


def _send(netlink: _socket.socket, *requests: bytes) -> bool:
    """Send a creation after any deletions, in one system call. Return False if the entry exists already."""
    netlink.send(b"".join(requests))
    *_, code = [-struct.unpack_from("i", netlink.recv(4096, socket.MSG_DONTWAIT), 16)[0] for _ in requests]
    if code not in (0, errno.EEXIST):
        raise OSError(code, os.strerror(code))
    return not code


def _addresses(port: Port) -> set[str]:
    pairs = (one.address.removesuffix("/128" if ":" in one.address else "/32") for one in port.pairs)
    return {str(ip_address(ip)) for ip in (*port.ipv4, *port.ipv6, *pairs) if "/" not in ip}


def _list(zone: int, family: str) -> Iterator[TrackedConnection]:
    done = programs.run(["conntrack", "-L", "--family", family, "--zone", str(zone)], env=ENVIRONMENT)
    if done.returncode:
        raise NetworkError(f"conntrack cannot list connections: {done.stderr.strip()[:300]}")
    for line in done.stdout.splitlines():
        let_others()
        words = line.split()
        if words[0] == "udp" or (words[0], words[3]) == ("tcp", "ESTABLISHED"):
            protocol: Literal["tcp", "udp"] = "udp" if words[0] == "udp" else "tcp"
            source, destination, *ports = [word.partition("=")[2] for word in words if "=" in word][:4]
            timeout_s = min(int(words[2]), MAX_TIMEOUT_S)
            yield TrackedConnection(protocol, source, destination, int(ports[0]), int(ports[1]), timeout_s)


def _request(kind: int, flags: int, zone: int, one: TrackedConnection, attributes: bytes = b"") -> bytes:
    ends = (one.source, one.source_port), (one.destination, one.destination_port)
    protocol = socket.IPPROTO_TCP if one.protocol == "tcp" else socket.IPPROTO_UDP
    body = bytes([socket.AF_INET6 if ":" in one.source else socket.AF_INET, 0, 0, 0])
    body += _tuple(CTA_TUPLE_ORIG, protocol, *ends) + _tuple(CTA_TUPLE_REPLY, protocol, ends[1], ends[0])
    body += _attribute(CTA_ZONE, zone.to_bytes(2)) + attributes
    return struct.pack("IHHII", 16 + len(body), kind, flags, 0, 0) + body


def _deletion(zone: int, one: TrackedConnection) -> bytes:
    """Return the request that deletes the connection's entry, which the kernel finds in either direction."""
    return _request(IPCTNL_MSG_CT_DELETE, REQUEST_ACK, zone, one)


def _creation(zone: int, one: TrackedConnection) -> bytes:
    body = _attribute(CTA_STATUS, SEEN_REPLY_ASSURED_CONFIRMED.to_bytes(4))
    body += _attribute(CTA_TIMEOUT, one.timeout_s.to_bytes(4))
    if one.protocol == "tcp":
        flags_and_mask = bytes([SACK_PERM_BE_LIBERAL] * 2)
        state = _attribute(TCP_STATE, bytes([TCP_CONNTRACK_ESTABLISHED]))
        flags = _attribute(TCP_FLAGS_ORIGINAL, flags_and_mask) + _attribute(TCP_FLAGS_REPLY, flags_and_mask)
        body += _nested(CTA_PROTOINFO, _nested(CTA_PROTOINFO_TCP, state, flags))
    return _request(IPCTNL_MSG_CT_NEW, REQUEST_ACK_EXCL_CREATE, zone, one, body)


def _tuple(kind: int, protocol: int, source: tuple[str, int], destination: tuple[str, int]) -> bytes:
    first = CTA_IP_V6_SRC if ":" in source[0] else CTA_IP_V4_SRC
    ips = _attribute(first, ip_address(source[0]).packed), _attribute(first + 1, ip_address(destination[0]).packed)
    transport = (
        _attribute(CTA_PROTO_NUM, bytes([protocol])),
        _attribute(CTA_PROTO_SRC_PORT, source[1].to_bytes(2)),
        _attribute(CTA_PROTO_DST_PORT, destination[1].to_bytes(2)),
    )
    return _nested(kind, _nested(CTA_TUPLE_IP, *ips), _nested(CTA_TUPLE_PROTO, *transport))


def _nested(kind: int, *attributes: bytes) -> bytes:
    return _attribute(kind | NLA_F_NESTED, b"".join(attributes))


def _attribute(kind: int, value: bytes) -> bytes:
    return struct.pack("HH", 4 + len(value), kind) + value + bytes(-len(value) % 4)
