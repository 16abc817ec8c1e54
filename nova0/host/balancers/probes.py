"""The PING and UDP-CONNECT health checks, which HAProxy lacks. They never block, and use at most four sockets."""

from __future__ import annotations

import _socket
import errno
import socket
import struct
import time
from contextlib import suppress
from dataclasses import dataclass
from ipaddress import ip_address

from nova0.host.network.namespace import Namespace
from nova0.objects.network.balancers import MAX_PARTS, BalancerView, HealthMonitor, Member, MemberPool

NEIGHBOUR_TIMEOUT_S = 4.0  # The kernel reports an unanswered ARP request only every three seconds.
_IP_RECVERR, _IPV6_RECVERR, _SO_SNDBUFFORCE, _SO_RCVBUFFORCE = 11, 25, 32, 33
_BUFFER_BYTES = 4 << 20
Target = tuple[str, int]  # The port of a ping is 0.


def is_probed(pool: MemberPool) -> bool:
    """Return whether the agent, instead of HAProxy, checks the members of a pool."""
    return pool.monitor is not None and pool.monitor.type in ("PING", "UDP-CONNECT")


def monitor_target(member: Member) -> Target:
    """Return the address and port at which a member is checked."""
    return str(ip_address(member.monitor_address or member.address)), member.monitor_port or member.protocol_port


@dataclass
class _Check:
    monitor: HealthMonitor
    target: Target
    sent_at: float = float("-inf")
    is_pending: bool = False
    contrary_results: int = 0


class Probes:
    """The checks of one load balancer. A ping passes if it is answered, and a datagram unless it causes an error."""

    def __init__(self, namespace: Namespace) -> None:
        self._namespace = namespace
        self._checks: dict[str, _Check] = {}
        self._sockets: dict[tuple[bool, bool], _socket.socket] = {}
        self._answered: dict[Target, float] = {}  # This has the time of the last echo reply or UDP error.

    def configure(self, view: BalancerView) -> None:
        """Check exactly the probed members of this view. Unchanged checks keep their progress."""
        before, self._checks = self._checks, {}
        for pool in filter(is_probed, view.pools):
            assert pool.monitor is not None
            for member in pool.members:
                address, port = monitor_target(member)
                new = _Check(pool.monitor, (address, 0 if pool.monitor.type == "PING" else port))
                old = before.get(member.id, new)
                self._checks[member.id] = old if (old.monitor, old.target) == (new.monitor, new.target) else new
        self._answered = {one.target: self._answered.get(one.target, 0.0) for one in self._checks.values()}

    def step(self, healthy: dict[str, bool]) -> None:
        """Record the finished checks in `healthy` and start those that are due. Call this every second."""
        for (_, is_ping), link in self._sockets.items():
            self._receive(link, is_ping)
        now = time.monotonic()
        for member_id, check in self._checks.items():
            monitor, answered = check.monitor, self._answered[check.target] >= check.sent_at
            if check.is_pending and (answered or now >= check.sent_at + (monitor.timeout or 1)):
                check.is_pending, passed = False, answered == (monitor.type == "PING")
                agrees = healthy.setdefault(member_id, passed) == passed
                check.contrary_results = 0 if agrees else check.contrary_results + 1
                if check.contrary_results >= (monitor.max_retries if passed else monitor.max_retries_down):
                    healthy[member_id], check.contrary_results = passed, 0
            if not check.is_pending and now >= check.sent_at + (monitor.delay or 1):
                check.is_pending, check.sent_at = True, now
                self._send(check.target)

    def close(self) -> None:
        while self._sockets:
            self._sockets.popitem()[1].close()

    def _send(self, target: Target) -> None:
        kind = is_ipv6, is_ping = ":" in target[0], target[1] == 0
        if kind not in self._sockets:
            self._sockets[kind] = self._namespace.run(lambda: _open(is_ipv6, is_ping))
        for _ in range(2):  # The first attempt can return the error of an earlier datagram to another member.
            with suppress(OSError):
                self._sockets[kind].sendto(struct.pack("B7x", 128 if is_ipv6 else 8) if is_ping else b"\n", target)
                return
        if not is_ping:
            self._answered[target] = time.monotonic()

    def _receive(self, link: _socket.socket, is_ping: bool) -> None:
        if not is_ping:
            for _ in range(2 * MAX_PARTS):  # Unread replies would fill the buffer that the errors need.
                try:
                    link.recv(1)
                except BlockingIOError:
                    break
                except OSError:
                    continue
        with suppress(BlockingIOError):
            for _ in range(4 * MAX_PARTS):
                _, details, _, sender = link.recvmsg(1, 256, 0 if is_ping else socket.MSG_ERRQUEUE)
                if sender and sender[:2] in self._answered:
                    is_absent = any(struct.unpack_from("I", one[2])[0] == errno.EHOSTUNREACH for one in details)
                    self._answered[sender[:2]] = time.monotonic() + NEIGHBOUR_TIMEOUT_S * is_absent


def _open(is_ipv6: bool, is_ping: bool) -> _socket.socket:
    family, icmp = (socket.AF_INET6, socket.IPPROTO_ICMPV6) if is_ipv6 else (socket.AF_INET, socket.IPPROTO_ICMP)
    link = _socket.socket(family, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK, icmp if is_ping else 0)
    if not is_ping:
        level, option = (socket.IPPROTO_IPV6, _IPV6_RECVERR) if is_ipv6 else (socket.IPPROTO_IP, _IP_RECVERR)
        link.setsockopt(level, option, 1)
    with suppress(PermissionError):  # A container may not exceed the machine's limit.
        for option in (_SO_SNDBUFFORCE, _SO_RCVBUFFORCE):
            link.setsockopt(socket.SOL_SOCKET, option, _BUFFER_BYTES)
    return link
