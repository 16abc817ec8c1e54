"""Our way to one peer: a DEALER that is dialled again when it breaks, and the calls that wait for an answer over it.

Every connection is a fresh socket; what had no answer is asked again under the same request id. libzmq's own
reconnecting is off: it would go on with a key that was evicted. How one is dialled, and what else is said over it, is
in membership/peer_link.py.
"""

from __future__ import annotations

import logging
import random
import time
from abc import ABC, abstractmethod
from collections.abc import Callable
from typing import Any

import gevent
import msgspec
import zmq
from gevent.event import AsyncResult, Event
from gevent.hub import Waiter

from nova0.mesh import wire
from nova0.mesh.errors import (
    Busy,
    CallTimeout,
    Evicted,
    Incompatible,
    JoinRefused,
    MeshError,
    OutcomeUnknown,
    ProtocolMismatch,
    Unreachable,
)
from nova0.mesh.settings import MeshSettings
from nova0.mesh.transport.loop_socket import LINGER_MS, LoopSocket
from nova0.mesh.transport.monitor import DialMonitor

LOG = logging.getLogger(__name__)


class Pending(msgspec.Struct, eq=False):
    """One call of ours without an answer yet."""

    message: wire.Call
    waiter: Waiter  # of (good, body)
    on_progress: Callable[[Any], None] | None
    idle_s: float
    deadline: float
    started_at: float
    heard_at: float
    sent: bool = False

    def end(self, good: bool, body: Any) -> None:
        """Hub only."""
        self.waiter.switch((good, body))


class Link(ABC):
    """A connection to the node `to`, kept up from `ensure` to `stop`; `close` ends it for good."""

    def __init__(self, to: str, settings: MeshSettings) -> None:
        self._to, self._settings = to, settings
        self.pending: dict[int, Pending] = {}
        self.up = self.closed = False
        self.trouble = "not connected yet"
        self.fatal: MeshError | None = None  # a refusal that dialling again will not change
        self._been_up = self._reached = False
        self._number = 0
        self._loop_socket: LoopSocket | None = None
        self._monitor: DialMonitor | None = None
        self._state: AsyncResult = AsyncResult()
        self._cut = Event()
        self._bell = Event()
        self._locked_out = False
        self._turned_away = 0  # handshakes in turn
        self._hurried = self._renewing = False
        self._logged = ""  # of its last refusal
        self._keeper: gevent.Greenlet | None = None

    @property
    def wanted(self) -> bool:
        """Up, or being dialled; not resting."""
        return self._keeper is not None

    @property
    def reached(self) -> bool:
        """The last dial met a machine that takes the connection, whether or not its process answers."""
        return self._reached if self._monitor is None else self._monitor.reached

    def ensure(self) -> None:
        """Be up, now or as soon as the peer can be reached."""
        if self._keeper is None and not self.closed:
            self._keeper = gevent.spawn(self._keep)

    def hurry(self) -> None:
        """There is reason to believe that it can be reached now."""
        self._hurried = True
        self._bell.set()
        self.ensure()

    def renew(self) -> None:
        """Dial anew under the keys as they are now; what is unanswered is asked again under its id."""
        if self.up:
            self._renewing = True
            self._hurried = True
            self._cut.set()
        elif self._keeper is not None:
            self.hurry()

    def wait_up(self, most_s: float) -> None:
        """Until its handshake is done, or so long. Raises the error of a refusal that dialling again will not
        change."""
        end = time.monotonic() + most_s
        while not self.up and time.monotonic() < end:
            if self.fatal is not None:
                raise self.fatal
            self.ensure()
            gevent.sleep(0.005)

    def close(self) -> None:
        """For good; who waits for an answer is told that there will be none."""
        self.closed = True
        self.stop()
        loop = gevent.get_hub().loop
        for pending in list(self.pending.values()):
            loop.run_callback(pending.end, False, CallTimeout(f"{self._to}: this node stopped"))
        self.pending.clear()

    def evict(self, why: str) -> None:
        """The peer is no member any more. What was sent may have run there: nobody will know."""
        self.closed = True
        loop = gevent.get_hub().loop
        for pending in list(self.pending.values()):
            error: MeshError
            if pending.sent:
                error = OutcomeUnknown(
                    f"{why}, while it was running {pending.message.method}: check the resource's state"
                )
            else:
                error = Unreachable(f"{why}; not started")
            loop.run_callback(pending.end, False, error)
        self.pending.clear()
        self.stop()

    def stop(self) -> None:
        """Until something needs it again."""
        if self._keeper is not None:
            self._keeper.kill(block=False)
            self._keeper = None
        self._drop("stopped", linger_ms=LINGER_MS if self.up else 0)  # else nobody is there to hear it

    def rest(self) -> None:
        """Stop because nobody uses it: it is not cut, and nobody is to be missed for that."""
        self._renewing = self.up
        self.stop()

    def queued(self) -> int:
        """Frames that wait because the peer does not read."""
        return self._loop_socket.queued() if self._loop_socket is not None else 0

    def send(self, message: Any) -> bool:
        """Send what needs no answer; False where the link is not up or the peer too slow."""
        if not self.up or self._loop_socket is None:
            return False
        try:
            self._loop_socket.put(message)
        except Busy:
            return False
        return True

    def call(self, pending: Pending) -> None:
        """Send now or when up. Raises Busy over the bound."""
        if len(self.pending) >= self._settings.calls_waiting:
            raise Busy(f"{self._to}: {len(self.pending)} calls are already pending; try again later")
        self._number += 1
        pending.message.id = self._number
        self.pending[self._number] = pending
        if self.up:
            try:
                self._send(pending, pending.started_at)
            except Busy:
                del self.pending[self._number]
                raise
        else:
            self.ensure()

    def forget(self, pending: Pending) -> None:
        self.pending.pop(pending.message.id, None)

    def _send(self, pending: Pending, now: float) -> None:
        pending.message.ms_left = int((pending.deadline - now) * 1000) if pending.deadline > now else 0
        assert self._loop_socket is not None
        self._loop_socket.put(pending.message)
        pending.sent = True

    def _not_sent(self, pending: Pending, why: str) -> None:
        self.forget(pending)
        error = OutcomeUnknown(f"{why}, after the call was sent") if pending.sent else Unreachable(why)
        gevent.get_hub().loop.run_callback(pending.end, False, error)

    # what the kind of link decides

    @abstractmethod
    def _dial(self, attempt: int) -> None:
        """Up, or an error saying why not. `attempt`: how many failed since it was up."""

    @abstractmethod
    def _evicted(self, error: Evicted) -> None:
        """The other side says that this machine, or it, was evicted."""

    @abstractmethod
    def _lost(self, why: str) -> None:
        """It was up, and nobody here wanted it to end."""

    @abstractmethod
    def _hear(self, message: wire.Message) -> None:
        """What is no answer to a call (in the hub)."""

    # the life of the connection

    def _keep(self) -> None:
        shortest, longest = self._settings.reconnect_s
        pause = shortest
        attempt = 0
        while not self.closed:
            self._hurried = False
            try:
                self._dial(attempt)
                pause, attempt = shortest, 0
                self._cut.wait()
            except MeshError as error:
                self.trouble = error.message
                # A ProtocolMismatch is this node's own finding, which the roster has logged already.
                is_refusal = isinstance(error, Incompatible) and not isinstance(error, ProtocolMismatch)
                if is_refusal and (self.fatal is None or str(self.fatal) != str(error)):
                    LOG.error("%s refused this node: %s", self._to, error.message)
                self.fatal = error if isinstance(error, Incompatible) else None
                if isinstance(error, JoinRefused) and error.message != self._logged:
                    self._logged = error.message
                    LOG.error("%s refused this node: %s", self._to, error.message)
                if isinstance(error, JoinRefused):  # a proof does not hold any more: show and see the present ones
                    self._locked_out = True
                if isinstance(error, Evicted):
                    self._evicted(error)
            except zmq.ZMQError as error:
                self.trouble = f"{self._to}: cannot connect: {error} (is the limit on open files too low?)"
                LOG.warning("%s", self.trouble)
            except Exception:  # a link goes on, whatever one dial met
                LOG.exception("connecting to %s failed", self._to)
            attempt += 1
            self._drop(self.trouble)
            if not self._hurried:
                self._bell.clear()
                self._bell.wait(random.uniform(pause / 2, pause))  # noqa: S311  (spread, not secrecy)
            self._bell.clear()
            pause = min(longest, pause * 2)

    def _drop(self, why: str, linger_ms: int = 0) -> None:
        was_up, self.up = self.up, False
        if self._monitor is not None:
            self._reached = self._monitor.reached
            self._monitor.close()
            self._monitor = None
        if self._loop_socket is not None:
            self._loop_socket.close(linger_ms)
            self._loop_socket = None
        if was_up:
            if not self._renewing:
                self._lost(why)
            self._renewing = False

    def _broken(self, why: str, locked_out: bool) -> None:
        self.trouble = f"{self._to}: {why}"
        self._turned_away = self._turned_away + 1 if locked_out else 0
        self._locked_out = self._locked_out or self._turned_away > 1  # once may be chance: a peer among thousands
        # also when the handshake ended in this very turn, and the greenlet that dials does not know yet
        self._cut.set()
        if not self.up and not self._state.ready():
            self._state.set_exception(Unreachable(self.trouble))

    # what comes over it (in the hub)

    def _take(self, message: wire.Message) -> None:
        pending: Pending | None
        if type(message) is wire.Answer:
            pending = self.pending.pop(message.id, None)
            if pending is not None:
                pending.waiter.switch((True, message.result))
        elif isinstance(message, wire.Failure):
            pending = self.pending.pop(message.id, None)
            if pending is not None:
                pending.end(False, message.error)
        elif isinstance(message, wire.Working):
            now = time.monotonic()
            for number in message.ids:
                pending = self.pending.get(number)
                if pending is not None:
                    pending.heard_at = now
        elif isinstance(message, wire.Progress):
            pending = self.pending.get(message.id)
            if pending is not None:
                pending.heard_at = time.monotonic()
                self._report_progress(pending, message.value)
        else:
            self._hear(message)

    def _report_progress(self, pending: Pending, value: msgspec.Raw) -> None:
        if pending.on_progress is not None:
            try:
                pending.on_progress(msgspec.msgpack.decode(value))
            except Exception:  # the caller's own function; the call goes on
                LOG.exception("on_progress of %s failed", pending.message.method)
