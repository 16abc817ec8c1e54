"""Netlink events of one network namespace: devices, addresses and rules that anybody changed.

Nothing runs here: the kernel keeps events until they are read.
"""

from __future__ import annotations

import _socket
import contextlib
import errno
import struct
from collections.abc import Iterator

from nova0.host.network.namespace import Namespace

_ROUTE, _NETFILTER = 0, 12  # protocols of netlink
_DEVICES, _SETTINGS = (1, 3, 5, 7, 8), 24  # groups: links, neighbours, addresses, routes, their rules; settings of IPv4
_IPV6 = (9, 11)  # addresses and routes
_RULES = (7,)
_NEIGHBOURS = (28, 29)  # kinds of messages: new, gone
_ENTERED = 0xC0  # states of a neighbour that somebody entered, which is not learned
_TRANSACTION = 10 << 8 | 15  # the message that ends a transaction of nft
_SET_ELEMENTS = (10 << 8 | 12, 10 << 8 | 14)  # added and deleted, which tools like fail2ban do constantly
_LOST = 0  # no kind of the kernel's: it had no room for more events
_KEPT_BYTES, _MOST = 1 << 20, 4096  # of events kept for us; datagrams read at once
_HEAD = struct.Struct("=IHHII")


class KernelEvents:
    """Of the host's namespace, or of a network's. `table`: the name of our nft tables there. Raises OSError."""

    def __init__(self, table: str, place: Namespace | None = None) -> None:
        self._table, self._whole = table.encode() + b"\0", place is not None
        self.foreign_changes = 0  # This counts the changes that `rules` has seen in other programs' tables.
        self._reported_changes = 0

        def listen() -> tuple[_socket.socket, _socket.socket]:
            groups = (
                (*_DEVICES, *_IPV6, _SETTINGS) if self._whole else _DEVICES
            )  # on the host these change all the time
            return _listener(_ROUTE, groups), _listener(_NETFILTER, _RULES)

        self._devices, self._rules = place.run(listen) if place is not None else listen()

    def devices(self) -> bool:
        """Whether devices, addresses, routes, entries or a network's own settings changed since this was asked last."""
        changed = False
        for kind, body in _messages(self._devices):
            if kind in _NEIGHBOURS:
                changed |= bool(struct.unpack_from("=H", body, 8)[0] & _ENTERED)
            else:
                changed = True
        return changed

    def rules(self) -> int:
        """How many transactions changed our tables since this was asked last."""
        found, ours = 0, False
        for kind, body in _messages(self._rules):
            if kind == _TRANSACTION:
                found, ours = found + ours, False
            else:
                ours |= kind == _LOST or self._table in body
                self.foreign_changes += kind not in _SET_ELEMENTS and b"nova0_" not in body
        return found + ours

    def foreign_rules(self) -> bool:
        """Return whether `rules` has seen a change in another program's tables since this method was last called."""
        before, self._reported_changes = self._reported_changes, self.foreign_changes
        return before != self.foreign_changes

    def close(self) -> None:
        self._devices.close()
        self._rules.close()


def _listener(protocol: int, groups: tuple[int, ...]) -> _socket.socket:
    made = _socket.socket(_socket.AF_NETLINK, _socket.SOCK_RAW | _socket.SOCK_CLOEXEC | _socket.SOCK_NONBLOCK, protocol)
    with contextlib.suppress(PermissionError):  # in a container: overflows are told, and then all is looked at
        made.setsockopt(_socket.SOL_SOCKET, 33, _KEPT_BYTES)  # SO_RCVBUFFORCE
    made.bind((0, 0))
    for group in groups:
        made.setsockopt(270, 1, group)  # SOL_NETLINK, NETLINK_ADD_MEMBERSHIP
    return made


def _messages(listener: _socket.socket) -> Iterator[tuple[int, bytes]]:
    """(kind, body) of what waits."""
    for _ in range(_MOST):
        try:
            data = listener.recv(1 << 17)
        except BlockingIOError:
            return
        except OSError as error:
            if error.errno != errno.ENOBUFS:
                raise
            yield _LOST, b""
            continue
        at = 0
        while at + _HEAD.size <= len(data):
            length, kind, *_ = _HEAD.unpack_from(data, at)
            yield kind, data[at + _HEAD.size : at + length]
            at += max(_HEAD.size, length + 3 & ~3)
