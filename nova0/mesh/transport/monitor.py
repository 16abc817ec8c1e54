"""What libzmq tells of connections: on a bound socket who was turned away and who stays too long,
on a dialled one whether it is up, refused or cut.
"""

from __future__ import annotations

import _socket
import logging
import os
import re
import socket as sockets
import struct
import time
from collections.abc import Callable

import zmq

from nova0.mesh.transport.addresses import with_scope
from nova0.mesh.transport.loop_socket import LoopSocket
from nova0.mesh.transport.refusals import Refusals
from nova0.mesh.transport.zap import peer_address, plain_address, source

LOG = logging.getLogger(__name__)
FAILED = zmq.EVENT_HANDSHAKE_FAILED_NO_DETAIL | zmq.EVENT_HANDSHAKE_FAILED_PROTOCOL | zmq.EVENT_HANDSHAKE_FAILED_AUTH
SLOW_S = 1.0  # a peer with another key ends a handshake at once; who takes longer has much to do
_ENDPOINT = re.compile(r"tcp://(?:\[([0-9A-Fa-f:.%\w-]{2,80})\]|([0-9.]{7,15})):([0-9]{1,5})", re.ASCII)
GIVEN_UP_S = 2.5  # a closed port answers at once; a machine that is off is looked for, for three seconds or more
UNKNOWN_KEY = 400  # the ZAP status, as libzmq hands it to the client


def _watch(
    context: zmq.Context, watched: zmq.Socket[bytes], events: int, callback: Callable[[int, int], None]
) -> LoopSocket:
    """Drive the monitor of a socket: `callback(event, value)` runs in the hub."""
    name = f"inproc://monitor-{id(watched)}-{time.monotonic_ns()}"
    watched.monitor(name, events)
    pair = context.socket(zmq.PAIR)
    pair.connect(name)
    return _MonitorSocket(pair, callback)


class _MonitorSocket(LoopSocket):
    def __init__(self, socket: zmq.Socket[bytes], event: Callable[[int, int], None]) -> None:
        self._event = event
        super().__init__(socket, lambda to, frame: None)

    def _take_one(self) -> None:
        event, value = struct.unpack("=hi", self.socket.recv_multipart(zmq.NOBLOCK)[0])
        try:
            self._event(event & 0xFFFF, value)
        except Exception:  # a monitor that is read no more fills up, and then libzmq's own thread waits for it
            LOG.exception("a connection event could not be handled")


class ListenerMonitor:
    """Watches a bound socket. Logs who fails the handshake; at a door cuts who stays longer than
    `life_s` and who holds more than `most` connections from one address."""

    def __init__(
        self,
        context: zmq.Context,
        socket: zmq.Socket[bytes],
        refusals: Refusals,
        life_s: float | None = None,
        most: int | None = None,
        gone: Callable[[int, int], None] | None = None,
    ) -> None:
        """`gone(descriptor, inode)`: a connection that had been accepted is no more; the number may be taken
        by the next one already, the inode is not. 0: it went before it was seen."""
        self._refusals, self._life_s, self._most, self._gone = refusals, life_s, most, gone
        self._open: dict[int, tuple[str, float, int]] = {}  # descriptor -> (address, since, inode)
        self._failing = ""
        self._watched = socket
        self._loop_socket = _watch(context, socket, zmq.EVENT_ACCEPTED | zmq.EVENT_DISCONNECTED | FAILED, self._event)

    def close(self) -> None:
        self._watched.disable_monitor()
        self._loop_socket.close()

    def catch_up(self) -> None:
        """Hear now what has happened already."""
        self._loop_socket.drain()

    def sweep(self) -> None:
        """Cut connections that are older than their life; call now and then."""
        if self._life_s is not None:
            oldest = time.monotonic() - self._life_s
            for descriptor, (_, since, _) in list(self._open.items()):
                if since < oldest:
                    self._cut(descriptor)

    def _event(self, event: int, value: int) -> None:
        if event == zmq.EVENT_ACCEPTED:
            self._accepted(value)
        elif event & FAILED:
            # libzmq names no descriptor here; the disconnection of the same peer follows at once
            self._failing = "wrong key" if event == zmq.EVENT_HANDSHAKE_FAILED_AUTH else "no CURVE handshake"
        else:
            address, _, inode = self._open.pop(value, ("", 0.0, 0))
            if self._gone is not None:
                self._gone(value, inode)
            failing, self._failing = self._failing, ""
            if failing and address:
                self._refusals.note(address, f"{failing} (not a nova0 node of this cluster)")
            elif failing:  # gone before its address could be read: who tries again is mostly caught then
                self._refusals.count += 1

    def _accepted(self, descriptor: int) -> None:
        connection = _connection(descriptor)
        if connection is None:
            return
        try:
            address = plain_address(with_scope(connection.getpeername()))
            inode = os.fstat(connection.fileno()).st_ino
        except (OSError, IndexError):
            return
        finally:
            connection.close()
        self._open[descriptor] = (address, time.monotonic(), inode)
        if self._most is not None and sum(a == address for a, _, _ in self._open.values()) > self._most:
            self._refusals.note(address, f"more than {self._most} connections on the join port")
            self._cut(descriptor)

    def _cut(self, descriptor: int) -> None:
        """Shut one TCP connection without touching libzmq's hold on it."""
        _, _, inode = self._open.pop(descriptor)
        shut(descriptor, inode)


class LiveConnections:
    """The live connections of one bound socket by the key that spoke on them, so that they can be cut:
    ZAP is asked at the handshake only. As many entries as this process has descriptors, at most."""

    def __init__(self) -> None:
        self._of: dict[int, tuple[str, int]] = {}  # descriptor -> (User-Id, inode)

    def note(self, user: str, frame: zmq.Frame) -> None:
        """Record that the connection which delivered `frame` belongs to the key `user`.

        A frame can outlive its connection, and the descriptor may then belong to an unrelated socket. The descriptor
        is therefore recorded only if it is connected to the address that sent the frame.
        """
        descriptor = source(frame)
        connection = _connection(descriptor)
        if connection is None:
            return
        try:
            if connection.family not in (sockets.AF_INET, sockets.AF_INET6):
                return
            if plain_address(connection.getpeername()[0]).partition("%")[0] == peer_address(frame).partition("%")[0]:
                self._of[descriptor] = user, os.fstat(connection.fileno()).st_ino
        except OSError:
            return  # gone already
        finally:
            connection.close()

    def cut(self, user: str) -> int:
        """Cut all of that key; how many."""
        found = [(descriptor, inode) for descriptor, (whose, inode) in self._of.items() if whose == user]
        for descriptor, inode in found:
            del self._of[descriptor]
            shut(descriptor, inode)
        return len(found)


def shut(descriptor: int, inode: int) -> None:
    """Shut one TCP connection without touching libzmq's hold on it; nothing where it is another by now."""
    connection = _connection(descriptor)
    if connection is None:
        return
    try:
        if os.fstat(connection.fileno()).st_ino == inode:
            connection.shutdown(sockets.SHUT_RDWR)
    except OSError:
        return  # gone by itself
    finally:
        connection.close()


def _connection(descriptor: int) -> _socket.socket | None:
    """A socket object over a copy of a descriptor of libzmq's. None: closed meanwhile, and its number perhaps
    taken by something that is no socket. Not gevent's class, which would watch it."""
    try:
        copy = os.dup(descriptor)
    except OSError:
        return None
    try:
        return _socket.socket(fileno=copy)
    except OSError:
        os.close(copy)
        return None


class DialMonitor:
    """Watches one connecting socket: `cut(reason)` is called once, when it cannot be or is no more."""

    def __init__(self, context: zmq.Context, socket: zmq.Socket[bytes], cut: Callable[[str, bool], None]) -> None:
        self._cut, self._said = cut, False
        self.reached = self.up = False  # TCP stands; the handshake is done
        self._since = time.monotonic()  # not since TCP stood: of that a busy process hears late
        self._watched = socket
        self._loop_socket = _watch(
            context,
            socket,
            zmq.EVENT_CONNECTED | zmq.EVENT_DISCONNECTED | zmq.EVENT_CLOSED | zmq.EVENT_HANDSHAKE_SUCCEEDED | FAILED,
            self._event,
        )

    def close(self) -> None:
        self._said = True
        if not self._watched.closed:
            self._watched.disable_monitor()
        self._loop_socket.close()

    def _event(self, event: int, value: int) -> None:
        if event == zmq.EVENT_HANDSHAKE_SUCCEEDED:
            self.up = True
        elif event == zmq.EVENT_CONNECTED:
            self.reached = True
        elif not self._said:
            self._said = True
            if event == zmq.EVENT_HANDSHAKE_FAILED_AUTH:
                self._cut("the peer does not know this node's key", value == UNKNOWN_KEY)
            elif event & FAILED and time.monotonic() - self._since > SLOW_S:
                self._cut("the handshake timed out: the peer is busy or stopped", False)
            elif event & FAILED:
                self._cut("the handshake failed: the peer has a different key, or is not nova0", True)
            elif event == zmq.EVENT_CLOSED:
                self._cut(self._why_closed(), False)
            else:
                self._cut("connection lost" if self.up else "closed during the handshake", False)

    def _why_closed(self) -> str:
        """No connection was made: libzmq does not say why, but the kernel knows its routes, and a port that is closed
        answers at once."""
        endpoint = self._watched.getsockopt(zmq.LAST_ENDPOINT)
        found = _ENDPOINT.fullmatch(endpoint.rstrip(b"\0").decode() if isinstance(endpoint, bytes) else "")
        if found is not None:
            probe = _socket.socket(sockets.AF_INET6 if found[1] else sockets.AF_INET, sockets.SOCK_DGRAM)
            try:
                probe.connect((found[1] or found[2], int(found[3])))  # nothing is sent
            except OSError as error:
                return f"the peer cannot be reached from here: {os.strerror(error.errno or 0)}"
            finally:
                probe.close()
        if time.monotonic() - self._since > GIVEN_UP_S:
            return "the peer cannot be reached: its host or the network is down"
        return "nothing listens on the port: the process is not running"
