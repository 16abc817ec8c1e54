"""The caller's side: which node, how long to wait, and when nothing more will come."""

from __future__ import annotations

import logging
import random
import secrets
import time
from typing import Any

import gevent
import msgspec
from gevent.event import AsyncResult
from gevent.hub import Waiter
from gevent.pool import Pool

from nova0.mesh import wire
from nova0.mesh.calls import dispatcher as dispatch
from nova0.mesh.calls.balancer import Balancer
from nova0.mesh.calls.server import CallServer
from nova0.mesh.calls.stub import Stub
from nova0.mesh.codec import MethodCodec, codecs_of, decode, encode, fits, wire_form
from nova0.mesh.errors import (
    BadArguments,
    Busy,
    CallTimeout,
    Cancelled,
    Evicted,
    MeshError,
    ProtocolMismatch,
    UnknownMethod,
    Unreachable,
    from_wire,
    kind_of,
)
from nova0.mesh.follow import Snapshot
from nova0.mesh.members import Caller, Status
from nova0.mesh.membership.peer import Peer
from nova0.mesh.membership.peer_link import Links
from nova0.mesh.membership.roster import Roster
from nova0.mesh.membership.this_node import ThisNode
from nova0.mesh.mesh_api import MeshAPI
from nova0.mesh.surface import Role, Timeout
from nova0.mesh.transport.link import Link, Pending
from nova0.trace import propagation

LOG = logging.getLogger(__name__)
MOST_ASKED = 128  # nodes asked at once
SWEEP_S = 0.1  # how fine time-outs are
MOST_OWED = 10_000  # acknowledgements kept for one node
MOST_NAMED = 50_000  # ids given by the application of which we know whom we asked
BUSY_S = 0.2  # until the only one who answers a topic is asked again
DIAL_S = 4.0  # a call whose link does not come up within this was not started


class CallClient:
    def __init__(self, this: ThisNode, roster: Roster, links: Links, call_server: CallServer) -> None:
        self._this, self._roster, self._links, self._call_server = this, roster, links, call_server
        self._node = this.node
        self.balancer = Balancer(this, roster, call_server)
        self._choose = self.balancer.choose
        self._start = secrets.token_hex(4)
        self._made = 0  # ids made since
        self._open: dict[int, str] = {}  # number of an id made -> node that may be asked for it; "": any
        self._acknowledged: dict[str, list[str]] = {}
        self._cancelled: dict[str, list[str]] = {}
        self._asked: dict[Link, Peer] = {}  # links that calls may wait for
        self._targets: dict[str, set[str]] = {}  # request id -> nodes, for ids given by the caller
        self._local: dict[str, list[_LocalReply]] = {}  # those at work here, the same
        self._timer = gevent.get_hub().loop.timer(SWEEP_S, repeat=SWEEP_S)
        self._sweeping = False  # only while a call waits or something is owed: an idle node sleeps

    def close(self) -> None:
        self._timer.stop()
        self._timer.close()

    def call(self, stub: Stub, codec: MethodCodec, body: bytes) -> Any:
        """As `Bus.stub` promises."""
        row = codec.row
        answered_by: list[str] = []
        answer = self.ask(
            stub.topic,
            stub.host,
            row.name,
            body,
            row.timeout,
            total_s=stub.timeout_s,
            request_id=stub.request_id,
            context=stub.context,
            on_progress=stub.on_progress,
            acknowledge=not row.repeatable and stub.request_id is None,
            once=not row.repeatable,
            answered_by=answered_by,
        )
        result = codec.unpack_result(answer)
        if type(result) is Snapshot:
            result.check(answered_by[0])
        return result

    def ask_node(self, peer: Peer, method: str, **arguments: Any) -> Any:
        """The result of one method of the topic `mesh`, of that very node."""
        codec = codecs_of(MeshAPI)[method]
        body = codec.pack_arguments((), arguments)
        return codec.unpack_result(
            self.ask(MeshAPI.topic, None, method, body, timeout=codec.row.timeout, node=peer.node)
        )

    def ask_a_controller(self, method: str, **arguments: Any) -> Any:
        """The same of the first controller that answers. Raises Evicted where this machine was, else Unreachable with
        what each of them said."""
        problems = []
        for peer in list(self._roster.peers.values()):
            if peer.is_certified_controller and peer.status is Status.UP:
                try:
                    return self.ask_node(peer, method, **arguments)
                except Evicted:
                    raise
                except MeshError as error:
                    problems.append(error.message)
        raise Unreachable("; ".join(problems) or f"{self._node}: no controller is up")

    def ask_each(self, peers: list[Peer], method: str, **arguments: Any) -> dict[str, Any]:
        """The same of all of these, many at once: node -> its answer, or the MeshError in place of one."""

        def ask(peer: Peer) -> Any:
            try:
                return self.ask_node(peer, method, **arguments)
            except MeshError as error:
                LOG.info("%s: %s does not answer mesh.%s: %s", self._node, peer.node, method, error.message)
                return error

        return dict(zip([peer.node for peer in peers], Pool(MOST_ASKED).map(ask, peers), strict=True))

    def ask(
        self,
        topic: str,
        host: str | None,
        method: str,
        arguments: bytes,
        timeout: Timeout,
        *,
        total_s: float | None = None,
        request_id: str | None = None,
        context: dict[str, Any] | None = None,
        on_progress: Any = None,
        acknowledge: bool = False,
        once: bool = True,
        node: str | None = None,
        plain: bool = False,
        delegated_roles: tuple[str, ...] = (),
        proof: bytes = b"",
        answered_by: list[str] | None = None,
    ) -> msgspec.Raw | bytes:
        """The encoded result. `node` names one process; else the topic, at `host` if given. `plain` and
        `delegated_roles` as in wire.Call. Who answered is added to `answered_by`. Counted; each call is a span of its
        own of the trace it belongs to."""
        context = propagation.onward(context)
        tally, started = self._this.counts.calls_to(topic, method), time.monotonic()
        named = request_id is not None
        number = 0
        asked: list[str] = []  # nodes that may have started it
        answered = False
        try:
            fits(arguments, method)
            end = started + dispatch.time_for(timeout.total_s if total_s is None else total_s, topic, method)
            if request_id is None:
                number = self._made = self._made + 1
                request_id = wire.made_id(self._start, number)
            elif request_id.startswith("~") or len(request_id) > wire.MAX_REQUEST_ID:
                raise BadArguments(
                    f"a request id must have at most {wire.MAX_REQUEST_ID} characters and must not begin with ~"
                )
            message = wire.Call(
                0, request_id, topic, method, msgspec.Raw(arguments), 0, context, plain, delegated_roles, proof
            )
            outcome = self._ask_members(
                message, host, node, once, number if acknowledge else 0, timeout.idle_s, started, end, on_progress,
                asked, answered_by,
            )  # fmt: skip
            answered = True
            if isinstance(outcome, Exception):
                if isinstance(outcome, UnknownMethod) and outcome.data.get("unserved") and not (host or node):
                    raise Unreachable(outcome.message)  # The chosen node has restarted without the topic.
                raise outcome
            tally.took(time.monotonic() - started)
            return outcome
        except BaseException as error:
            tally.failed(kind_of(error), time.monotonic() - started)
            raise
        finally:
            if not named and (acknowledge or not answered):
                self._open.pop(number, None)
                for name in asked:
                    assert request_id is not None
                    if not answered:  # nobody can ask for it again: whoever works on it may leave off
                        self._cancel_at(name, request_id)
                    if acknowledge:
                        self._owe(name, request_id)

    def _ask_members(
        self,
        message: wire.Call,
        host: str | None,
        node: str | None,
        once: bool,
        number: int,
        idle_s: float,
        now: float,
        end: float,
        on_progress: Any,
        asked: list[str],
        answered_by: list[str] | None,
    ) -> msgspec.Raw | bytes | Exception:
        """One after the other, as long as each says that it has not started: the result, or the error that the method
        or its node answered with. Who may have started it is added to `asked`. `number` of an id made here that is to
        be acknowledged, else 0."""
        request_id, topic, method = message.request_id, message.topic, message.method
        named = request_id[:1] != "~"
        begun = self._begun(request_id) if named and once and host is None and node is None else None
        tried: tuple[str, ...] = ()
        while True:
            try:
                target = self._choose(topic, host, begun or node, tried)
            except Unreachable as gone:
                raise _nobody_knows(begun, topic, method, gone) if begun else gone from None
            name = self._node if target is None else target.node
            if name in tried:  # there is no other, and it was busy a moment ago
                gevent.sleep(random.uniform(BUSY_S / 2, BUSY_S))  # noqa: S311  (spread, not secrecy)
                now = time.monotonic()
            if named:
                self._remember(request_id, name)
            elif number:
                self._open[number] = name if host or node else ""
            try:
                if target is None:
                    asked.append(name)
                    good, answer = self._here(message, max(0.0, end - now), on_progress)
                else:
                    good, answer = self._there(target, message, idle_s, now, end, on_progress, asked)
            except CallTimeout:
                raise CallTimeout(f"{name}: no answer to {topic}.{method} within the time allowed") from None
            if good:
                if answered_by is not None:
                    answered_by.append(name)
                return answer
            error, now = from_wire(answer), time.monotonic()
            if begun and isinstance(error, Unreachable):
                raise _nobody_knows(begun, topic, method, error)
            may_move_on = isinstance(error, Busy | Unreachable) and not (begun or host or node) and now < end
            if not may_move_on or not self._another_may(request_id, topic, tried := (*tried, name), asked):
                return error

    def _another_may(self, request_id: str, topic: str, tried: tuple[str, ...], asked: list[str]) -> bool:
        """The last one tried says itself that it has not started: another member may, under the same id. False where
        there is none."""
        if tried[-1] in asked:
            asked.remove(tried[-1])
        self._targets.get(request_id, set()).discard(tried[-1])
        try:
            self._choose(topic, None, None, tried)
        except Unreachable:
            return False
        return True

    def _begun(self, request_id: str) -> str | None:
        """The node that may have begun this request when it was asked for before: nobody else may."""
        return next(iter(self._targets.get(request_id, ())), None)

    def acknowledge(self, request_ids: list[str]) -> None:
        for request_id in request_ids:
            for node in self._targets.pop(request_id, ()):
                self._owe(node, request_id)

    def cancel(self, request_ids: list[str]) -> None:
        """As `Bus.cancel`. Who waits here is told at once, who works there as soon as the link allows."""
        loop = gevent.get_hub().loop
        for request_id in request_ids:
            why = Cancelled(f"request {request_id} was cancelled")
            for local in self._local.get(request_id, ()):
                local.done.set((False, encode(wire_form(why))))
            for node in self._targets.get(request_id, ()):
                self._cancel_at(node, request_id)
                peer = self._roster.peers.get(node)
                if peer is not None and peer.link is not None:
                    for pending in list(peer.link.pending.values()):
                        if pending.message.request_id == request_id:
                            peer.link.forget(pending)
                            loop.run_callback(pending.end, False, why)

    def _owe(self, node: str, request_id: str) -> None:
        """To be acknowledged at the next sweep; what a long-gone node would have to hear is forgotten."""
        if node == self._node:
            self._call_server.journal.drop(node, [request_id])
            return
        owed = self._acknowledged.setdefault(node, [])
        self._sweep_on()
        owed.append(request_id)
        del owed[:-MOST_OWED]

    def _cancel_at(self, node: str, request_id: str) -> None:
        """Now, or at a sweep once the link is up again."""
        if node == self._node:
            self._call_server.cancel(node, [request_id])
            return
        peer = self._roster.peers.get(node)
        message = wire.Acknowledge([], cancelled=[request_id])
        if peer is None or peer.link is None or not peer.link.send(message):
            waiting = self._cancelled.setdefault(node, [])
            self._sweep_on()
            waiting.append(request_id)
            del waiting[:-MOST_OWED]

    def _remember(self, request_id: str, node: str) -> None:
        if len(self._targets) > MOST_NAMED:
            self._targets.pop(next(iter(self._targets)))
        self._targets.setdefault(request_id, set()).add(node)

    def _there(
        self,
        peer: Peer,
        message: wire.Call,
        idle_s: float,
        now: float,
        end: float,
        on_progress: Any,
        asked: list[str],
    ) -> tuple[bool, Any]:
        link = self._links.to(peer)
        pending = Pending(message, Waiter(), on_progress, idle_s, end, now, now)
        self._asked[link] = peer
        self._sweep_on()
        try:
            link.call(pending)
            good, body = pending.waiter.get()
        finally:
            link.forget(pending)
            if pending.sent:
                asked.append(peer.node)
        if good:
            return good, body
        if isinstance(body, MeshError):
            if isinstance(body, CallTimeout):
                raise body
            return False, wire_form(body)
        return good, body

    def _here(self, message: wire.Call, total_s: float, on_progress: Any) -> tuple[bool, Any]:
        this = self._this
        roles = (str(Role.MEMBER),) if message.plain else this.roles()
        caller = Caller(
            node=self._node,
            host=this.host,
            roles=dispatch.effective_roles(roles, this.host, this.host),
            request_id=message.request_id,
            context=message.context,
        )
        if message.delegated_roles:
            caller = dispatch.delegate(caller, message.delegated_roles, this.roles())
        message.ms_left = int(total_s * 1000)
        reply = _LocalReply(on_progress)
        waiting = self._local.setdefault(message.request_id, [])
        waiting.append(reply)
        gevent.spawn(self._call_server.execute, caller, message, reply)
        try:
            reply.done.wait(total_s)
        finally:
            waiting.remove(reply)
            if not waiting:
                self._local.pop(message.request_id, None)
        if not reply.done.ready():
            raise CallTimeout(self._node)
        good, body = reply.done.get()
        return good, body if good else decode(body)

    def remind(self) -> None:
        """Once a second: who was away may take by now what it is still to be told."""
        if self._acknowledged or self._cancelled:
            self._sweep_on()

    def _sweep_on(self) -> None:
        if not self._sweeping:
            self._sweeping = True
            self._timer.start(self._sweep)

    def _sweep(self) -> None:
        """Ten times a second while calls wait, in the hub: end what waits in vain, pass on acknowledgements."""
        now = time.monotonic()
        lowest: dict[str, int] = {}
        if self._acknowledged or self._cancelled:
            for number, node in self._open.items():  # in the order of their numbers
                lowest.setdefault(node, number)
        for link, peer in list(self._asked.items()):
            for pending in list(link.pending.values()):
                end = _verdict(peer, link, pending, now)
                if end is not None:
                    link.forget(pending)
                    pending.end(False, end)
            if not link.pending:
                del self._asked[link]
        for node in {*self._acknowledged, *self._cancelled}:
            known = self._roster.peers.get(node)
            if known is None:  # evicted
                self._acknowledged.pop(node, None)
                self._cancelled.pop(node, None)
                continue
            if known.link is None:
                continue
            waiting, cancelled = self._acknowledged.get(node, []), self._cancelled.get(node, [])
            below = min(lowest.get(node, self._made + 1), lowest.get("", self._made + 1))
            if known.link.send(wire.Acknowledge(waiting, self._start, below, cancelled)):
                self._acknowledged.pop(node, None)
                self._cancelled.pop(node, None)
        if not self._asked:  # who is away hears the rest by `remind`
            self._sweeping = False
            self._timer.stop()


def _nobody_knows(node: str, topic: str, method: str, why: MeshError) -> CallTimeout:
    return CallTimeout(
        f"{node} may have begun {topic}.{method} on an earlier attempt, and is unavailable now: {why.message}. Retry "
        "when the node is back, or check the resource's state"
    )


class _LocalReply:
    def __init__(self, on_progress: Any) -> None:
        self.done: AsyncResult = AsyncResult()
        self._on_progress = on_progress

    def answer(self, good: bool, body: bytes) -> None:
        if not self.done.ready():
            self.done.set((good, body))

    def progress(self, value: msgspec.Raw) -> None:
        if self._on_progress is not None:
            self._on_progress(decode(value))


def _verdict(peer: Peer, link: Link, pending: Pending, now: float) -> MeshError | None:
    if now >= pending.deadline:
        return CallTimeout(peer.node) if pending.sent else Unreachable(f"{peer.node}: {link.trouble}; not started")
    if not pending.sent:
        if peer.incompatible:
            return ProtocolMismatch(peer.detail)
        if link.fatal is not None:
            return link.fatal
        if peer.status in (Status.DOWN, Status.LEFT) or now - pending.started_at > DIAL_S:
            return Unreachable(f"{peer.node} {peer.status.phrase}: {peer.detail or link.trouble}; not started")
    elif now - pending.heard_at > pending.idle_s:
        return CallTimeout(peer.node)
    return None
