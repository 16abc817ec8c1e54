"""The callee's side: shake hands, check who speaks, run, answer. Owns the RPC ROUTER.

Identity is ZAP's User-Id on each message; a routing id only says where an answer goes.
"""

from __future__ import annotations

import hashlib
import logging
import operator
import os
import time
from collections.abc import Callable, Iterable
from functools import partial
from itertools import groupby
from pathlib import Path
from typing import Any, Protocol

import gevent
import msgspec
import zmq

from nova0.mesh import legacy, wire
from nova0.mesh.calls import dispatcher as dispatch
from nova0.mesh.calls.dispatcher import Dispatcher, Handler
from nova0.mesh.calls.journal import Journal
from nova0.mesh.codec import decode, encode, wire_form
from nova0.mesh.errors import BadArguments, Busy, CallTimeout, JoinRefused, MeshError, StoreMismatch, Unreachable
from nova0.mesh.members import Caller
from nova0.mesh.membership.peer import Peer
from nova0.mesh.membership.roster import Roster
from nova0.mesh.membership.signals import Signals
from nova0.mesh.membership.this_node import ThisNode
from nova0.mesh.surface import Role
from nova0.mesh.transport.loop_socket import LINGER_MS, GreenletPool, LoopSocket
from nova0.mesh.transport.monitor import LiveConnections
from nova0.mesh.transport.zap import peer_address, source, user_id
from nova0.mesh.trust.keys import key_bytes, key_text
from nova0.mesh.trust.operators import Operators
from nova0.mesh.trust.stores import Stores
from nova0.system import fair_share
from nova0.system.clock import until_next
from nova0.system.crashpoints import crash_point

LOG = logging.getLogger(__name__)
LAST_WORD_S = 0.2  # the tombstone may be read by the one it concerns, then its connections are cut
WORKING_S = 1.0  # pause between "still working" messages


class Reply(Protocol):
    """Where an answer goes."""

    def answer(self, good: bool, body: bytes) -> None:
        """`body` is the encoded result, or the error's travelling form, encoded."""

    def progress(self, value: msgspec.Raw) -> None: ...


class RemoteReply(msgspec.Struct, eq=False):
    put: Callable[[Any, bytes], None]
    route: bytes
    number: int

    def answer(self, good: bool, body: bytes) -> None:
        if good:
            self.put(wire.Answer(self.number, msgspec.Raw(body)), self.route)
        else:
            self.put(wire.Failure(self.number, decode(body)), self.route)

    def progress(self, value: msgspec.Raw) -> None:
        self.put(wire.Progress(self.number, value), self.route)


class Job(msgspec.Struct, eq=False):
    """One request at work; `replies` are those who wait for its end."""

    call: wire.Call  # the first of those who asked
    replies: list[Reply]
    running: dispatch.RunningCall
    since: float

    def join(self, reply: Reply, call: wire.Call) -> None:
        self.replies.append(reply)
        self.running.deadline = max(self.running.deadline or 0, time.monotonic() + call.ms_left / 1000)


def _hash(call: wire.Call) -> bytes:
    """Of what is asked for."""
    about = f"{call.topic}\0{call.method}\0".encode() + bytes(call.arguments)
    return hashlib.blake2b(about, digest_size=8).digest()


def _progress(replies: list[Reply], value: Any) -> None:
    body = msgspec.Raw(encode(value))
    for waiting in replies:
        waiting.progress(body)


class CallServer:
    def __init__(
        self,
        this: ThisNode,
        socket: zmq.Socket[bytes],
        roster: Roster,
        dispatcher: Dispatcher,
        operators: Operators,
        stores: Stores,
        signals: Signals,
    ) -> None:
        self._settings, self._counts, self._refusals, self._here = this.settings, this.counts, this.refusals, this.node
        self._roster, self.dispatcher, self._operators, self._stores = roster, dispatcher, operators, stores
        self._signals, self._scope = signals, stores.epochs.scope
        self.is_replaced = stores.epochs.refusal
        self.journal = Journal(Path(this.settings.state_dir) / f"journal.{this.settings.process}", this.node)
        self._routes: dict[bytes, tuple[str, Peer]] = {}  # routing id -> (User-Id at its Hello, peer)
        self._route_of: dict[str, bytes] = {}
        self._connections: dict[int, tuple[int, bytes]] = {}  # descriptor -> (inode, routing id)
        self._jobs: dict[tuple[str, str], Job] = {}  # (caller, its request id)
        self.running = 0
        self._running_of: dict[str, int] = {}  # host -> those of its callers
        self.leaving = self._shut = False
        self._pool = GreenletPool(operator.call)
        self._loop_socket = LoopSocket(
            socket, self._received, routed=True, queue=this.settings.queue, traffic=this.counts.calls
        )
        self._live_connections = LiveConnections()
        self._keep_alive_loop = gevent.spawn(self._keep_alive)

    def drain(self, timeout_s: float) -> None:
        """Take nothing new; wait until what runs has ended, or the time is up."""
        self.leaving = True
        end = time.monotonic() + timeout_s
        while self._jobs and time.monotonic() < end:
            gevent.sleep(0.02)

    def send(self, peer: Peer, message: Any) -> bool:
        """Send over the connection that the peer dialled to here; False where there is none."""
        route = self._route_of.get(peer.node)
        if route is None:
            return False
        self._put(message, route)
        return True

    def gone(self, descriptor: int, inode: int) -> None:
        """A connection to the RPC socket is cut."""
        if descriptor in self._connections:
            # The monitor's event can overtake the connection's last frames, such as a goodbye, which need the session.
            self._loop_socket.read_now()
        known_inode, route = self._connections.get(descriptor, (0, b""))
        if not route or (inode and known_inode and inode != known_inode):
            return
        del self._connections[descriptor]
        _, peer = self._routes.pop(route, ("", None))
        if peer is not None and self._route_of.get(peer.node) == route:
            del self._route_of[peer.node]
            peer.connected = False
            self._signals.caller_cut(peer)

    def queued(self) -> int:
        return self._loop_socket.queued()

    def send_goodbye(self, goodbye: wire.Goodbye) -> None:
        for route in list(self._routes):
            self._put(goodbye, route)

    def send_to(self, message: Any, peers: Iterable[Peer]) -> None:
        """Say something to those with a session here."""
        for peer in peers:
            route = self._route_of.get(peer.node)
            if route is not None:
                self._put(message, route)

    def evict(self, peers: list[Peer], users: set[str]) -> None:
        """They are served no more from now on; the connections go once they could read why."""
        users = users | {key_text(peer.info.key) for peer in peers}
        for route, (user, peer) in list(self._routes.items()):
            if user in users:
                del self._routes[route]
                if self._route_of.get(peer.node) == route:
                    del self._route_of[peer.node]
        gevent.spawn_later(LAST_WORD_S, lambda: [self._live_connections.cut(user) for user in users])

    @property
    def connected_nodes(self) -> set[str]:
        """Nodes that have a connection to here."""
        return set(self._route_of)

    def check_events(self) -> None:
        """The socket was used past this object."""
        self._loop_socket.check_events()

    def shut(self) -> None:
        """This node itself was evicted: nobody is served."""
        self.leaving = self._shut = True
        self._routes.clear()
        self._route_of.clear()

    def close(self) -> None:
        self._keep_alive_loop.kill(block=False)
        self._loop_socket.close(LINGER_MS)

    # messages (in the hub)

    def _received(self, route: bytes, frame: zmq.Frame) -> None:
        user = user_id(frame)
        if route not in self._routes:  # a handshake, or one who was evicted and is to be cut
            if self._shut:
                return
            self._live_connections.note(user, frame)
            if not self._roster.admits(key_bytes(user)):
                self._live_connections.cut(user)
                return
        try:
            messages = wire.read_frame(frame.buffer)
        except wire.BadFrame as error:
            hello = None if route in self._routes else legacy.read_hello(frame.buffer)
            if hello is None:
                self._refusals.note(peer_address(frame), f"malformed frame: {error}")
                return
            messages = [hello]
        peer, pool = self._speaker(route, user), self._pool
        for message in messages:
            if peer is not None and type(message) is wire.Call:
                pool.add(self._call, route, peer, message)
                continue
            pool.run_added()  # in the order in which they came
            if isinstance(message, wire.Hello):
                pool.run(self._accept_hello, route, user, peer_address(frame), message, source(frame))
                peer = self._speaker(route, user)
            elif peer is None:
                self._put(wire.Refused(wire_form(Unreachable(f"{self._here}: a handshake is required first"))), route)
                return
            else:
                self._take(route, peer, message)
                peer = self._speaker(route, user)  # it may have been evicted by this
        pool.run_added()

    def _speaker(self, route: bytes, user: str) -> Peer | None:
        """Who speaks on that connection; None before its handshake, and when its key has been evicted."""
        known = self._routes.get(route)
        if known is None or known[0] != user or not self._roster.admits(known[1].info.key):
            return None
        self._roster.mark_alive(known[1], known[1].boot)
        return known[1]

    def _take(self, route: bytes, peer: Peer, message: wire.Message) -> None:
        if isinstance(message, wire.Ping):
            self._put(wire.Pong(message.nonce, message.node, self._roster.ping_age(message.node)), route)
        elif isinstance(message, wire.Acknowledge):
            for scope, ids in groupby(message.request_ids, partial(self._scope, peer.node)):
                self.journal.drop(scope, list(ids))
            self.journal.mark(peer.node, message.start, message.below)
            self.cancel(peer.node, message.cancelled)
        elif isinstance(message, wire.SignedTombstones):
            self._signals.tombstones_shown(peer, message, lambda said: self._put(said, route))
        elif isinstance(message, wire.Goodbye):
            self._roster.goodbye(peer, message.boot)
        elif isinstance(message, wire.Pong):
            self._signals.ponged(peer, message)

    def _accept_hello(self, route: bytes, user: str, address: str, hello: wire.Hello, descriptor: int) -> None:
        try:
            key = hello.info.key
            if key_text(key) != user:
                raise JoinRefused(f"{hello.info.node}: the key in the handshake does not match the connection's key")
            peer, welcome = self._signals.accept_hello(key, address, hello)
        except MeshError as error:
            self._refusals.note(address, error.message)
            self._put(wire.Refused(wire_form(error)), route)
            return
        if isinstance(welcome, wire.SignedTombstones):  # nothing is served before our tombstones agree
            self._put(welcome, route)
            return
        earlier = self._route_of.get(peer.node)
        if earlier is not None:
            self._routes.pop(earlier, None)
        self._routes[route] = (user, peer)
        self._route_of[peer.node] = route
        self._connections[descriptor] = (_inode(descriptor), route)
        peer.connected = True
        self._put(welcome, route)

    def _put(self, message: Any, route: bytes) -> None:
        try:
            self._loop_socket.put(message, route)
        except Busy as full:
            LOG.warning("%s: dropped a reply; the caller will retry: %s", self._here, full)

    def _answer(self, message: Any, route: bytes) -> None:
        if route in self._routes:  # else it began a new session and asks again, or was evicted
            self._put(message, route)

    # calls

    def _call(self, route: bytes, peer: Peer, call: wire.Call) -> None:
        if self.leaving or self._is_full(peer):
            key = self._scope(peer.node, call.request_id), call.request_id
            if key not in self._jobs and key not in self.journal:  # a copy of what was begun is not refused as new
                if self.leaving:
                    self._fail(route, call.id, Unreachable(f"{self._here} is stopping: not started"))
                else:
                    busy = f"{self._here}: {self.running} calls are in progress; try again later"
                    self._fail(route, call.id, Busy(busy))
                return
        if route not in self._routes:  # evicted meanwhile
            return
        self.execute(self.caller_of(peer, call), call, RemoteReply(self._answer, route, call.id))

    def _is_full(self, peer: Peer) -> bool:
        """A host holds no more places than it leaves free, so that no few of them take all. Controllers take what
        there is."""
        own = 0 if peer.is_certified_controller else self._running_of.get(peer.info.host, 0)
        return not fair_share.admits(self._settings.calls_running, used=self.running, own=own)

    def caller_of(self, peer: Peer, call: wire.Call) -> Caller:
        roles: tuple[str, ...] = (str(Role.MEMBER),) if call.plain else peer.roles
        caller = Caller(
            node=peer.node,
            host=peer.info.host,
            roles=dispatch.effective_roles(roles, peer.near, self._settings.host),
            request_id=call.request_id,
            context=call.context,
        )
        return dispatch.delegate(caller, call.delegated_roles, peer.roles) if call.delegated_roles else caller

    def execute(self, caller: Caller, call: wire.Call, reply: Reply) -> None:
        """Run, join or repeat one request in the current greenlet; `reply` is answered once."""
        now = time.monotonic()
        try:
            handler = self.dispatcher.find(call.topic, call.method, "call")
            if call.proof:
                caller = self._operators.admit(caller, call)
            dispatch.authorise(handler, caller, self._here)
            if len(call.request_id) > wire.MAX_REQUEST_ID:
                raise BadArguments(f"{self._here}: a request id must have at most {wire.MAX_REQUEST_ID} characters")
            if call.topic != dispatch.MESH and (replaced := self._stores.epochs.refusal(caller.node)):
                raise Unreachable(f"{self._here}: {call.method} was not started: {replaced}")
            doubt = self._stores.doubt(caller.node) if handler.row.destructive else ""
            if doubt:
                raise StoreMismatch(f"{self._here}: {call.method} refused: {doubt}")
            key = (self._scope(caller.node, call.request_id), call.request_id)
            job = self._jobs.get(key)
            if job is not None:
                if _hash(call) != _hash(job.call):
                    why = f"{self._here}: request id {call.request_id} was used with other arguments"
                    raise BadArguments(why, used=True)
                job.join(reply, call)
                return
            if call.ms_left <= 0:
                raise CallTimeout(f"{self._here}: {call.method} arrived after its deadline: not started")
        except MeshError as error:
            self._counts.refuse(error)
            reply.answer(False, encode(wire_form(error)))
            return
        repeatable, replies = handler.row.repeatable, [reply]
        running = dispatch.RunningCall(
            caller, partial(_progress, replies), now + call.ms_left / 1000, call.request_id[:1] != "~", repeatable
        )
        job = self._jobs[key] = Job(call, replies, running, now)
        self.running += 1
        host, of_host = caller.host, self._running_of
        of_host[host] = of_host.get(host, 0) + 1
        try:
            good, body = self._run(handler, job) if repeatable else self._once(handler, job)
        finally:
            self.running -= 1
            if of_host[host] == 1:
                del of_host[host]
            else:
                of_host[host] -= 1
            del self._jobs[key]
        crash_point("mesh.answer.before")
        for waiting in replies:
            waiting.answer(good, body)
        crash_point("mesh.answer.after")

    def cancel(self, caller: str, request_ids: list[str]) -> None:
        """Its caller waits for these no more."""
        for request_id in request_ids:
            job = self._jobs.get((self._scope(caller, request_id), request_id))
            if job is not None:
                job.running.cancel(f"{caller} cancelled the call")

    def _run(self, handler: Handler, job: Job) -> tuple[bool, bytes]:
        try:
            return True, dispatch.run(handler, job.running, job.call.arguments, lax=job.call.plain)
        except (Exception, gevent.Timeout) as failure:  # noqa: BLE001  (carried to the caller)
            return False, encode(wire_form(failure))

    def _once(self, handler: Handler, job: Job) -> tuple[bool, bytes]:
        """By the journal: run it, or repeat what was answered."""
        call, caller = job.call, self._scope(job.running.caller.node, job.call.request_id)
        try:
            record, fresh = self.journal.begin(caller, call.request_id, _hash(call), f"{call.topic}.{call.method}")
            if not fresh:
                return record.done.get()
            good, body = self._run(handler, job)
            self.journal.finish(record, good, body)
            return good, body
        except Exception as error:  # noqa: BLE001  (the journal's own: Busy, other arguments, a full disk)
            return False, encode(wire_form(error))

    def _fail(self, route: bytes, number: int, error: MeshError) -> None:
        self._counts.refuse(error)
        self._put(wire.Failure(number, wire_form(error)), route)

    def _keep_alive(self) -> None:
        """Long work keeps its callers waiting, as long as this loop turns."""
        while True:
            gevent.sleep(until_next(WORKING_S))
            waiting: dict[bytes, list[int]] = {}
            now = time.monotonic()
            for job in self._jobs.values():
                if now - job.since > WORKING_S:
                    for reply in job.replies:
                        if isinstance(reply, RemoteReply):
                            waiting.setdefault(reply.route, []).append(reply.number)
                if job.running.overdue(now):
                    job.running.cancel("the deadline passed", expired=True)
            for route, numbers in waiting.items():
                self._put(wire.Working(numbers), route)


def _inode(descriptor: int) -> int:
    """What an open descriptor is now; 0: nothing."""
    try:
        return os.fstat(descriptor).st_ino
    except OSError:
        return 0
