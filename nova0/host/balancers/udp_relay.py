"""A program that relays UDP flows to members of the other IP version, which the kernel's NAT cannot do.

nftables still chooses the member, and redirects the flow to a local address that stands for that member. A JSON file
maps these addresses to members. This module needs no third-party package.
"""

from __future__ import annotations

import json
import os
import selectors
import socket
import time
from collections import OrderedDict
from contextlib import suppress
from typing import NamedTuple

from nova0.host.balancers.confinement import confine

NAME = "nova0-udp-relay"
PORT = 1024
MAX_FLOWS = 4000  # A further flow replaces the one that has been idle the longest.
MAX_MEMORY = 128 << 20
IDLE_TIMEOUT_S = 120.0
_IP_PKTINFO, _IP_FREEBIND = 8, 15
_MAX_DATAGRAM = 65535


class _Flow(NamedTuple):
    listener: socket.socket
    client: tuple[str, int]
    source: tuple[int, int, bytes]  # This control message sets the source address of replies.
    member: tuple[str, int]


class _Relay:
    def __init__(self, members_file: str) -> None:
        self._file, self._version = members_file, (0, 0)
        self._members: dict[str, tuple[str, int]] = {}
        self._flows: OrderedDict[_Flow, tuple[socket.socket, float]] = OrderedDict()
        self._selector = selectors.DefaultSelector()
        for family in (socket.AF_INET, socket.AF_INET6):
            listener = socket.socket(family, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)
            listener.setsockopt(socket.IPPROTO_IP, _IP_FREEBIND, 1)
            if family == socket.AF_INET:
                listener.setsockopt(socket.IPPROTO_IP, _IP_PKTINFO, 1)
            else:
                listener.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
                listener.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_RECVPKTINFO, 1)
            listener.bind(("", PORT))
            self._selector.register(listener, selectors.EVENT_READ, listener)

    def run(self) -> None:
        while True:
            for key, _ in self._selector.select(IDLE_TIMEOUT_S):
                with suppress(OSError):  # The datagram is lost.
                    if isinstance(flow := key.data, _Flow):
                        flow.listener.sendmsg([self._use(flow).recv(_MAX_DATAGRAM)], [flow.source], 0, flow.client)
                    else:
                        self._forward(key.data)
            while self._flows:
                flow, (link, used_at) = next(iter(self._flows.items()))
                if len(self._flows) <= MAX_FLOWS and time.monotonic() < used_at + IDLE_TIMEOUT_S:
                    break
                del self._flows[flow]
                self._selector.unregister(link)
                link.close()

    def _forward(self, listener: socket.socket) -> None:
        datagram, ((level, kind, info),), _, client = listener.recvmsg(_MAX_DATAGRAM, 64)
        status = os.stat(self._file)
        if self._version != (status.st_ino, status.st_mtime_ns):
            with open(self._file, "rb") as file:
                self._members = {key: (address, port) for key, (address, port) in json.load(file).items()}
            self._version = status.st_ino, status.st_mtime_ns
        local = info[8:] if listener.family == socket.AF_INET else info[:16]
        if member := self._members.get(socket.inet_ntop(listener.family, local)):
            self._use(_Flow(listener, client, (level, kind, info), member)).send(datagram)

    def _use(self, flow: _Flow) -> socket.socket:
        """Return a flow's socket to its member, and record the activity."""
        if flow in self._flows:
            link = self._flows.pop(flow)[0]
        else:
            family = socket.AF_INET6 if ":" in flow.member[0] else socket.AF_INET
            link = socket.socket(family, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)
            link.connect(flow.member)
            self._selector.register(link, selectors.EVENT_READ, flow)
        self._flows[flow] = link, time.monotonic()
        return link


def main(uid: str, members_file: str) -> None:
    """Drop all privileges, listen, and continue in the background."""
    with open("/proc/self/comm", "w") as name:
        name.write(NAME)
    os.chdir("/")
    confine(int(uid), MAX_MEMORY, MAX_FLOWS + 96)
    relay = _Relay(members_file)
    if os.fork() == 0:
        os.setsid()
        relay.run()
