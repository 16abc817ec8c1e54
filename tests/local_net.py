"""Buses inside one process, for tests of what uses the mesh: no sockets, no keys, nothing on disk.

The mesh's own dispatcher finds, allows and runs the methods. What a bus promises is tested with `Node`, in tests/mesh.
"""

from __future__ import annotations

import logging
import time
import uuid
from collections.abc import Callable
from typing import Any

import gevent
from gevent.event import AsyncResult

import nova0
from nova0.mesh.bus import Bus
from nova0.mesh.calls import dispatcher as dispatch
from nova0.mesh.calls.stub import Stub
from nova0.mesh.codec import MethodCodec, fits, wire_form
from nova0.mesh.errors import CallTimeout, Cancelled, Unreachable, from_wire
from nova0.mesh.members import Caller, Member, Status
from nova0.mesh.streams.service import Service
from nova0.mesh.streams.stream import Stream, StreamHandler, pair
from nova0.mesh.streams.tickets import Ticket, check_roles
from nova0.mesh.surface import Role, Surface
from nova0.trace import propagation

LOG = logging.getLogger(__name__)


class LocalNet:
    """Who is there."""

    def __init__(self, *, timers: bool = True) -> None:
        self.buses: dict[str, LocalBus] = {}
        self.timers = timers

    def bus(self, host: str = "lab1", process: str = "host", roles: tuple[str, ...] = ("host",)) -> LocalBus:
        """A new bus, not started; an earlier one of that name is replaced."""
        made = self.buses[f"{host}/{process}"] = LocalBus(self, host, process, roles)
        return made

    def kill(self, bus: LocalBus) -> None:
        """As kill -9 would: no goodbye, and others see it down at once."""
        bus.end(Status.DOWN, "killed")


class Work:
    """One request at work, or answered: `done` has (good, what travels)."""

    def __init__(self, caller: Caller, total_s: float, *, named: bool, repeatable: bool) -> None:
        self.done: AsyncResult = AsyncResult()
        self.on_progress: list[Callable[[Any], None]] = []
        self.running = dispatch.RunningCall(caller, self._tell, time.monotonic() + total_s, named, repeatable)

    def _tell(self, value: Any) -> None:
        for callback in self.on_progress:
            callback(value)


class LocalBus(Bus):
    def __init__(self, net: LocalNet, host: str, process: str, roles: tuple[str, ...]) -> None:
        self.net, self.host, self.node, self.roles = net, host, f"{host}/{process}", roles
        self.status, self.detail = Status.UNKNOWN, ""
        self.dispatcher = dispatch.Dispatcher(self.node)
        self.tasks = self.dispatcher.watched
        self.streams = Service(self.node)
        self._member_callbacks: list[Callable[[Member, Status], None]] = []
        self._gap_callbacks: list[Callable[[str, str], None]] = []
        self.requests: dict[tuple[str, str], Work] = {}  # (caller, its request id)
        self._greenlets: dict[gevent.Greenlet, Work] = {}

    def serve(self, agent: Surface) -> None:
        self.dispatcher.add(agent)

    def start(self) -> None:
        if self.status is not Status.UP:
            self._become(Status.UP)
            if self.net.timers:
                self.dispatcher.start_timers()

    def stop(self) -> None:
        if self.status is Status.UP:
            gevent.joinall(list(self._greenlets), timeout=5)
            self.end(Status.LEFT, "shut down cleanly")

    def end(self, status: Status, detail: str) -> None:
        self.dispatcher.stop_timers()
        for bus in self.net.buses.values():
            if bus is not self:
                bus.streams.cut(lambda stream: stream.peer == self.node, f"{self.node} is {status}")
        self.streams.close()
        running = dict(self._greenlets)
        gevent.killall(list(running), block=False)
        self._become(status, detail)
        for work in (*running.values(), *self.requests.values()):
            if not work.done.ready():
                work.done.set((False, wire_form(CallTimeout(f"{self.node}: {detail} while working"))))

    def members(self) -> list[Member]:
        return [bus._member() for bus in self.net.buses.values() if bus.status is not Status.UNKNOWN]

    def on_member(self, callback: Callable[[Member, Status], None]) -> None:
        self._member_callbacks.append(callback)

    def on_gap(self, callback: Callable[[str, str], None]) -> None:
        self._gap_callbacks.append(callback)

    def gap(self, topic: str, publisher: str) -> None:
        """Casts were lost, says a test."""
        for callback in self._gap_callbacks:
            callback(topic, publisher)

    def acknowledge(self, request_ids: list[str]) -> None:
        for bus in self.net.buses.values():
            for request_id in request_ids:
                bus.requests.pop((self.node, request_id), None)

    def cancel(self, request_ids: list[str]) -> None:
        for bus in self.net.buses.values():
            for work in [bus.requests[key] for key in bus.requests if key[0] == self.node and key[1] in request_ids]:
                if not work.done.ready():
                    work.running.cancel(f"{self.node} cancelled the call")
                    work.done.set((False, wire_form(Cancelled("it was taken back"))))

    def evicted_hosts(self) -> dict[str, tuple[str, float]]:
        return {}

    def store_mismatch(self) -> str:
        return ""

    def offer_stream(
        self, purpose: str, handler: StreamHandler, *, peer: str | None = None, expires_s: float = 60.0, uses: int = 1
    ) -> Ticket:
        return self.streams.offer(purpose, handler, peer, expires_s, uses)

    def open_stream(
        self, ticket: Ticket, *, timeout_s: float = 10.0, of: str = "", roles: tuple[Role, ...] = ()
    ) -> Stream:
        ticket.check_of(of)
        other = self.net.buses.get(ticket.node)
        if other is None or Status.UP is not other.status or Status.UP is not self.status:
            raise Unreachable(f"{ticket.node}: no stream")
        check_roles(other.node, other.roles, roles)
        handler = other.streams.tickets.redeem(ticket.secret, ticket.purpose, self.node)

        def gone(stream: Stream) -> None:
            self.streams.gone(stream)
            other.streams.gone(stream)

        mine, theirs = pair(self.node, other.node, ticket.purpose, gone)
        self.streams.add(mine)
        other.streams.add(theirs)
        other.streams.serve(theirs, handler)
        return mine

    def _member(self) -> Member:
        return Member(
            node=self.node, host=self.host, roles=self.roles, topics=self.dispatcher.topics, address="local:0",
            version=nova0.__version__, status=self.status, beat_age_s=0.0 if self.status is Status.UP else None,
            load=len(self._greenlets), detail=self.detail,
        )  # fmt: skip

    def _become(self, status: Status, detail: str = "") -> None:
        old, self.status, self.detail = self.status, status, detail
        me = self._member()
        for bus in self.net.buses.values():
            if bus is not self:
                for callback in bus._member_callbacks:
                    callback(me, old)

    def _up(self, topic: str, host: str | None) -> list[LocalBus]:
        """Those that answer to it now."""
        if self.status is not Status.UP:
            raise Unreachable(f"{self.node}: not started")
        there = [bus for bus in self.net.buses.values() if host in (None, bus.host) and topic in bus.dispatcher.agents]
        return [bus for bus in there if bus.status is Status.UP]

    def _caller(self, stub: Stub, there: LocalBus) -> Caller:
        return Caller(
            node=self.node,
            host=self.host,
            roles=dispatch.effective_roles(self.roles, self.host, there.host),
            request_id=stub.request_id or uuid.uuid4().hex,
            context=propagation.onward(stub.context),
        )

    def _send_call(self, stub: Stub, codec: MethodCodec, body: bytes) -> Any:
        row, left = codec.row, dispatch.time_left()
        fits(body, row.name)
        total_s = row.timeout.total_s if stub.timeout_s is None else stub.timeout_s
        total_s = total_s if left is None else min(total_s, left)
        up = self._up(stub.topic, stub.host)
        if not up:
            raise Unreachable(f"{stub.topic}@{stub.host}: no such agent is up")
        there = min(up, key=lambda bus: len(bus._greenlets))
        work = there._begin(stub, row.name, self._caller(stub, there), body, total_s)
        try:
            if not work.done.wait(max(0.0, total_s)):
                raise CallTimeout(f"{there.node}: no answer to {row.name} within {total_s} s")
        finally:
            if stub.request_id is None and not work.done.ready():
                work.running.cancel(f"{self.node} cancelled the call")
        good, outcome = work.done.get()
        if not good:
            raise from_wire(outcome)
        return codec.unpack_result(outcome)

    def _begin(self, stub: Stub, method: str, caller: Caller, body: bytes, total_s: float) -> Work:
        """Run it, or join the one of that id."""
        handler = self.dispatcher.find(stub.topic, method, "call")
        dispatch.authorise(handler, caller, self.node)
        key = caller.node, caller.request_id
        work = self.requests.get(key)
        if work is None:
            named, repeatable = stub.request_id is not None, handler.row.repeatable
            work = self.requests[key] = Work(caller, total_s, named=named, repeatable=repeatable)
            greenlet = gevent.spawn(self._run, handler, body, work)
            self._greenlets[greenlet] = work
            greenlet.rawlink(self._greenlets.pop)
        if stub.on_progress is not None:
            work.on_progress.append(stub.on_progress)
        return work

    def _run(self, handler: dispatch.Handler, body: bytes, work: Work) -> None:
        try:
            outcome: tuple[bool, Any] = (True, dispatch.run(handler, work.running, body))
        except Exception as error:
            outcome = (False, wire_form(error))
        finally:
            if handler.row.repeatable or not work.running.named:  # nobody asks again
                self.requests.pop((work.running.caller.node, work.running.caller.request_id), None)
        if not work.done.ready():
            work.done.set(outcome)

    def _send_cast(self, stub: Stub, codec: MethodCodec, body: bytes) -> None:
        for bus in self._up(stub.topic, stub.host):
            gevent.spawn(bus._hear, stub.topic, codec.row.name, self._caller(stub, bus), body)

    def _hear(self, topic: str, method: str, caller: Caller, body: bytes) -> None:
        try:
            handler = self.dispatcher.find(topic, method, "cast")
            dispatch.authorise(handler, caller, self.node)
            dispatch.hear(handler, dispatch.RunningCall(caller, lambda value: None), body)
        except Exception as error:
            LOG.warning("%s: cast %s.%s from %s failed: %s", self.node, topic, method, caller.node, error)
