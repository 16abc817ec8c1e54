"""Spans: what was done for a request, by which part and when, kept in this process's memory.

A span is recorded only in a greenlet that is within one already, so all other work pays one look at a variable. Of an
error its class is kept, never its words. Times are of the monotonic clock, which all processes of a machine share.
"""

from __future__ import annotations

import functools
import os
from collections.abc import Callable, Mapping
from contextvars import ContextVar, Token
from time import monotonic
from typing import Any, ParamSpec, TypeVar

LANES = ("client", "api", "conductor", "scheduler", "mesh", "agent", "hypervisor")
KEY = "recorded_call"  # in the context of a call: the id under which its callee is to keep its part
MOST_TRACES = 1000
MOST_SPANS = 200  # of one request in one process; a boot has about 10 in each
P = ParamSpec("P")
T = TypeVar("T")


class Span:
    """`lane`: who works. `call`: the id by which a call and its callee's part find each other. `count`: how many alike,
    one after the other, it stands for. As a context manager it is the current one, and ends with the block."""

    __slots__ = ("_token", "call", "count", "end", "error", "host", "lane", "name", "parent", "start", "trace")
    _token: Token[Span | None]

    def __init__(self, trace: Trace, parent: Span | None, lane: str, name: str) -> None:
        self.trace, self.parent, self.lane, self.name = trace, parent, lane, name
        self.start, self.count = monotonic(), 1
        self.end: float | None = None
        self.error = self.host = self.call = ""

    def __enter__(self) -> Span:
        self.end, self._token = None, current.set(self)
        return self

    def __exit__(self, kind: type[BaseException] | None, *_: object) -> None:
        self.end = monotonic()
        current.reset(self._token)
        del self._token
        if kind is not None:
            self.error = kind.__name__


class Trace:
    """The spans of one request, each after its parent. `dropped`: how many more there were."""

    __slots__ = ("dropped", "operations", "project_id", "spans", "trace_id")

    def __init__(self, project_id: str) -> None:
        self.project_id, self.trace_id, self.dropped = project_id, "", 0
        self.spans: list[Span] = []
        self.operations: dict[str, Span] = {}  # by uuid; each is taken up any number of times

    def add(self, parent: Span | None, lane: str, name: str) -> Span:
        span = Span(self, parent, lane, name)
        if len(self.spans) < MOST_SPANS:
            self.spans.append(span)
        else:
            self.dropped += 1
        return span


class Kept:
    """The last traces by request id. Room is made at the cost of the project that has most, so a flood of requests
    pushes out its own."""

    def __init__(self) -> None:
        self._traces: dict[str, Trace] = {}
        self._of_project: dict[str, list[str]] = {}

    def get(self, request_id: str) -> Trace | None:
        return self._traces.get(request_id)

    def of(self, request_id: str, project_id: str) -> Trace:
        """Begun, if it is not there."""
        if request_id not in self._traces:
            if len(self._traces) >= MOST_TRACES:
                self._make_room()
            self._traces[request_id] = Trace(project_id)
            self._of_project.setdefault(project_id, []).append(request_id)
        return self._traces[request_id]

    def _make_room(self) -> None:
        most = max(self._of_project.values(), key=len)
        oldest = self._traces.pop(most.pop(0))
        if not most:
            del self._of_project[oldest.project_id]
        oldest.spans, oldest.operations = [], {}  # they point back: freed now, not by the collector


current: ContextVar[Span | None] = ContextVar("nova0_span", default=None)
answered = Kept()  # this process's part of calls whose callers record them


class _Nothing:
    def __enter__(self) -> None:
        return None

    def __exit__(self, *_: object) -> None:
        return None


NOTHING = _Nothing()


def span(lane: str, name: str) -> Span | _Nothing:
    """For `with`: within the current span, if there is one."""
    parent = current.get()
    return NOTHING if parent is None else parent.trace.add(parent, lane, name)


def failed(error: BaseException) -> None:
    """The current span has failed, though nothing is raised out of it."""
    if (span := current.get()) is not None:
        span.error = type(error).__name__


def recorded(lane: str) -> Callable[[Callable[P, T]], Callable[P, T]]:
    """Makes a function a span of its name. What it calls in its own lane is part of it; who asks it again and again, as
    one who waits does, leaves one span."""

    def decorate(function: Callable[P, T]) -> Callable[P, T]:
        @functools.wraps(function)
        def within(*args: P.args, **kwargs: P.kwargs) -> T:
            parent = current.get()
            if parent is None or parent.lane == lane:
                return function(*args, **kwargs)
            with _again(parent, function.__name__) or parent.trace.add(parent, lane, function.__name__):
                return function(*args, **kwargs)

        return within

    return decorate


def _again(parent: Span, name: str) -> Span | None:
    last = parent.trace.spans[-1] if parent.trace.spans else parent
    if parent.trace.dropped or last.parent is not parent or last.name != name or last.end is None or last.error:
        return None
    last.count += 1
    return last


def calling(parent: Span, name: str, host: str | None, context: dict[str, Any]) -> tuple[Span, dict[str, Any]]:
    """The span of a call over the mesh, and the context to send. An agent's call is one span, for nobody collects the
    part of its callee."""
    context = {key: value for key, value in context.items() if key != KEY}
    of_agent = parent.lane in ("agent", "hypervisor")
    made = parent.trace.add(parent, "conductor" if of_agent and not host else "mesh", name)
    if host and not of_agent and not parent.trace.dropped:
        made.host = host
        made.call = context[KEY] = os.urandom(8).hex()
    return made, context


def answering(name: str, context: Mapping[str, Any]) -> Span | _Nothing:
    """For `with`: the callee's span of a call that came with this context."""
    ids = [context.get(key) for key in (KEY, "request_id", "project_id")]
    if not all(isinstance(one, str) and len(one) <= 255 for one in ids):
        return NOTHING
    made = answered.of(context["request_id"], context["project_id"]).add(None, "agent", name)
    made.call = context[KEY]
    return made
