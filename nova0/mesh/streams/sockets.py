"""Streams over sockets: one ROUTER for those who come, a DEALER for each stream opened from here.

A stream has a connection of its own, on an I/O thread that calls do not use, so a full or slow stream
delays no call. Who may speak was settled at the handshake of the link; here the key must be the same.
"""

from __future__ import annotations

import logging

import gevent
import zmq
from gevent.event import AsyncResult

from nova0.mesh import wire
from nova0.mesh.codec import wire_form
from nova0.mesh.errors import MeshError, StreamBroken, StreamRefused, Unreachable, from_wire
from nova0.mesh.members import Status
from nova0.mesh.membership.peer import Peer
from nova0.mesh.membership.peer_link import Links
from nova0.mesh.membership.roster import Roster
from nova0.mesh.membership.this_node import ThisNode
from nova0.mesh.streams.flow import CHUNK, LARGEST, OVERHEAD
from nova0.mesh.streams.service import Service
from nova0.mesh.streams.stream import Stream, StreamHandler, pair
from nova0.mesh.streams.tickets import Ticket, check_roles
from nova0.mesh.surface import Role
from nova0.mesh.transport.door import dial
from nova0.mesh.transport.loop_socket import LoopSocket
from nova0.mesh.transport.monitor import DialMonitor, ListenerMonitor, LiveConnections
from nova0.mesh.transport.zap import STREAM_THREAD, dial_curve, limit, peer_address, user_id
from nova0.mesh.trust.keys import key_text

LOG = logging.getLogger(__name__)
MOST_BYTES = CHUNK + 4096  # of one frame
LAST_WORDS_MS = 30_000  # a closed connection keeps what a slow network has not taken yet
PAUSE_S = 0.1  # between two attempts to open one stream
READ_AT_ONCE = 16  # messages per turn: four megabytes, then others run


def prepare(socket: zmq.Socket[bytes], handshake_s: float) -> None:
    """Credit bounds what lies in these queues; a mark reached by honest peers would stop the heartbeats."""
    limit(socket, most_bytes=MOST_BYTES, handshake_s=handshake_s, heartbeat_s=1, thread=STREAM_THREAD)
    socket.setsockopt(zmq.SNDHWM, 0)
    socket.setsockopt(zmq.RCVHWM, 2 * LARGEST // OVERHEAD)


class StreamSockets:
    def __init__(self, this: ThisNode, roster: Roster, links: Links, router: zmq.Socket[bytes]) -> None:
        self._this, self._roster, self._links = this, roster, links
        self.service = Service(this.node)
        self._routes: dict[bytes, _Accepted] = {}
        self._descriptors: dict[int, _Accepted] = {}
        self._live_connections = LiveConnections()
        self._monitor = ListenerMonitor(this.context, router, this.refusals, gone=self._hung_up)
        self._loop_socket = LoopSocket(
            router, self._received, routed=True, budget=READ_AT_ONCE, traffic=this.counts.streams
        )

    def close(self) -> None:
        self.service.close()
        self._monitor.close()
        self._loop_socket.close(1000)

    def check_events(self) -> None:
        """The socket was used past this object."""
        self._loop_socket.check_events()

    def peer_changed(self, peer: Peer) -> None:
        """Its status is another: with one that is down or has left, nothing is open any more."""
        if peer.status in (Status.DOWN, Status.LEFT):
            self.cut(peer.node, f"{peer.node} {peer.status.phrase}{': ' if peer.detail else ''}{peer.detail}")

    def evict(self, peers: list[Peer], users: set[str]) -> None:
        """Their streams ended when they left; cut what connections they, or those keys, still hold."""
        for user in users | {key_text(peer.info.key) for peer in peers}:
            self._live_connections.cut(user)

    def cut(self, node: str, why: str) -> None:
        """End every stream with that node, and its connections."""
        self.service.cut(lambda stream: stream.peer == node, why)

    # opened from here

    def open(self, ticket: Ticket, timeout_s: float, roles: tuple[Role, ...] = ()) -> Stream:
        """As `Bus.open_stream`."""
        self.service.check_room()
        this = self._this
        if ticket.node == this.node:
            check_roles(this.node, this.identity.certificate.roles, roles)
            return self._open_here(ticket)
        peer = self._roster.peers.get(ticket.node)
        if peer is None:
            raise Unreachable(f"{ticket.node}: no such node is known here; see `nova0 agents`")
        try:
            with gevent.Timeout(timeout_s):
                while True:
                    _alive(peer)
                    link = self._links.to(peer)
                    if not link.up:
                        link.wait_up(PAUSE_S)
                        continue
                    certified = peer.certificate.roles if peer.certificate is not None else ()
                    check_roles(peer.node, certified, roles)
                    try:
                        return self._dial(peer, ticket)
                    except Unreachable as error:
                        LOG.info("%s: %s", this.node, error)
                        gevent.sleep(PAUSE_S)
        except gevent.Timeout:
            why = peer.detail or (peer.link.trouble if peer.link is not None else "") or "no answer"
            raise Unreachable(f"{ticket.node}: cannot open a stream within {timeout_s:g} s: {why}") from None

    def _dial(self, peer: Peer, ticket: Ticket) -> Stream:
        this = self._this
        dialled = _Opening(this, peer, ticket.purpose, self.service)
        try:
            dialled.put(wire.Open(this.node, this.boot, ticket.purpose, ticket.secret, dialled.stream.window))
            dialled.answered.get()
        except BaseException:
            dialled.drop(False)
            raise
        return dialled.stream

    def _open_here(self, ticket: Ticket) -> Stream:
        handler = self.service.tickets.redeem(ticket.secret, ticket.purpose, self._this.node)
        mine, theirs = pair(self._this.node, self._this.node, ticket.purpose, self.service.gone)
        for stream in (mine, theirs):
            self.service.add(stream)
        self.service.serve(theirs, handler)
        return mine

    # opened by others (in the hub)

    def _received(self, route: bytes, frame: zmq.Frame) -> None:
        accepted = self._routes.get(route)
        user = user_id(frame)
        if accepted is None:
            self._live_connections.note(user, frame)
        try:
            message = wire.read_streamed(frame.buffer)
        except wire.BadFrame as error:
            self._this.refusals.note(peer_address(frame), f"malformed stream message: {error}")
            if accepted is not None:
                accepted.stream.broken(StreamBroken(f"{accepted.stream}: received a malformed message"))
            return
        if accepted is None:
            if isinstance(message, wire.Open):
                self._open(route, user, frame, message)
            return  # a late word on a stream that is over
        if accepted.user != user or not self._roster.admits(accepted.key):
            accepted.stream.broken(StreamBroken(f"{accepted.stream}: the peer's key no longer belongs to a member"))
        else:
            accepted.stream.received(message)

    def _open(self, route: bytes, user: str, frame: zmq.Frame, ask: wire.Open) -> None:
        try:
            peer, handler = self._admit(user, ask)
        except MeshError as error:
            self._this.refusals.note(peer_address(frame), error.message)
            self._put(route, wire.Broken(wire_form(error)))
            return
        self._monitor.catch_up()  # what an earlier connection of this descriptor did is over
        accepted = _Accepted(self, route, user, peer, ask.purpose, int(frame.get(zmq.SRCFD)))
        self._routes[route] = self._descriptors[accepted.descriptor] = accepted
        stream = accepted.stream
        self.service.add(stream)
        try:
            stream.opened(ask.window)
        except ValueError as error:
            stream.close(StreamBroken(f"{self._this.node}: {error}"))
            return
        self._put(route, wire.Opened(stream.window))
        self.service.serve(stream, handler)

    def _admit(self, user: str, ask: wire.Open) -> tuple[Peer, StreamHandler]:
        here, peer = self._this.node, self._roster.peers.get(ask.node)
        if peer is None or peer.chain is None or key_text(peer.info.key) != user or peer.boot != ask.boot:
            raise StreamRefused(f"{here}: {ask.node} opened a stream before its handshake")
        if not self._roster.admits(peer.info.key):
            raise StreamRefused(f"{here}: {ask.node} is no longer a member")
        self.service.check_room("" if peer.is_certified_controller else peer.info.host)
        return peer, self.service.tickets.redeem(ask.secret, ask.purpose, ask.node)

    def _put(self, route: bytes, message: wire.Streamed) -> None:
        self._loop_socket.post(wire.encode(message), route)

    def _hung_up(self, descriptor: int, inode: int) -> None:
        accepted = self._descriptors.pop(descriptor, None)
        if accepted is not None and not accepted.stream.closed:
            self._loop_socket.drain()  # its last words may lie here unread
            accepted.stream.broken(StreamBroken(f"{accepted.stream}: connection lost"))


def _alive(peer: Peer) -> None:
    if peer.status in (Status.DOWN, Status.LEFT):
        raise Unreachable(
            f"{peer.node} {peer.status.phrase}: {peer.detail or 'shut down cleanly'}: cannot open a stream"
        )


class _Accepted:
    """The offering side's carrier: one route of the ROUTER."""

    def __init__(
        self, links: StreamSockets, route: bytes, user: str, peer: Peer, purpose: str, descriptor: int
    ) -> None:
        self._links, self._route, self.user, self.key, self.descriptor = links, route, user, peer.info.key, descriptor
        self.stream = Stream(self, links.service.node, peer.node, purpose, links.service.gone)

    def put(self, message: wire.Streamed) -> None:
        self._links._put(self._route, message)

    def drop(self, last_words: bool) -> None:
        self._links._routes.pop(self._route, None)


class _Opening:
    """The opening side's carrier: a DEALER of its own."""

    def __init__(self, this: ThisNode, peer: Peer, purpose: str, service: Service) -> None:
        self.answered: AsyncResult = AsyncResult()
        self._peer, self._service, self._dropped = peer, service, False
        self.stream = Stream(self, this.node, peer.node, purpose, service.gone)
        socket = this.context.socket(zmq.DEALER)
        dial_curve(socket, this.identity.pair, peer.info.key)
        prepare(socket, this.settings.handshake_s)
        socket.setsockopt(zmq.RECONNECT_IVL, -1)
        self._monitor = DialMonitor(this.context, socket, self._cut)
        self._loop_socket = LoopSocket(
            socket, self._received, framed=True, budget=READ_AT_ONCE, traffic=this.counts.streams
        )
        dial(socket, peer.info.address, peer.info.stream_port)

    def put(self, message: wire.Streamed) -> None:
        self._loop_socket.post(wire.encode(message))

    def drop(self, last_words: bool) -> None:
        if not self._dropped:
            self._dropped = True
            self._monitor.close()
            self._loop_socket.close(LAST_WORDS_MS if last_words else 0)

    def _received(self, _: bytes, frame: zmq.Frame) -> None:
        try:
            message = wire.read_streamed(frame.buffer)
        except wire.BadFrame as error:
            LOG.warning("%s: malformed stream message: %s", self._peer.node, error)
            return
        if self.answered.ready():
            self.stream.received(message)
        elif isinstance(message, wire.Opened):
            try:
                self.stream.opened(message.window)
            except ValueError as error:
                self.answered.set_exception(StreamBroken(f"{self.stream}: {error}"))
                return
            self._service.add(self.stream)
            self.answered.set(None)
        elif isinstance(message, wire.Broken):
            told = from_wire(message.error)
            self.answered.set_exception(told if isinstance(told, MeshError) else StreamRefused(str(told)))

    def _cut(self, why: str, locked_out: bool) -> None:
        self._loop_socket.drain()  # its last words may lie here unread
        if not self.answered.ready():
            self.answered.set_exception(Unreachable(f"{self._peer.node}: stream {self.stream.purpose}: {why}"))
        elif not self.stream.closed:
            self.stream.broken(StreamBroken(f"{self.stream}: {why}"))
