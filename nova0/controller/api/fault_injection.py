"""The WSGI filter in front of an ephemeral cloud's APIs: it deals out faults, and holds requests during a reset."""

from __future__ import annotations

import math
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from typing import Any
from weakref import WeakSet

import gevent
import msgspec
from gevent.event import Event
from gevent.pool import Group

from nova0.controller.api.error_bodies import shape_of
from nova0.controller.api.http import connections, request_ids
from nova0.controller.errors import ApiError
from nova0.controller.specs import registry
from nova0.controller.testing.faults import BY_ORDER, Faults

OWN_CALLS = "/nova0/v1/testing/"  # which get no fault
EVENTS = "/nova0/v1/events"
GRACE_S = 0.2  # for requests under way when a reset comes
OVER_QUOTA = {"network": 409, "image": 413}  # others: 403


class Gate:
    """Each request is answered in a greenlet of its own, which a reset can end."""

    def __init__(self, application: Callable[..., Iterable[bytes]], faults: Faults) -> None:
        self._application, self._faults = application, faults
        self._open, self._under_way = Event(), Group()
        self._listening: WeakSet[connections.Connection] = WeakSet()  # to events
        self._open.set()

    def __call__(self, environ: dict[str, Any], start_response: Callable[..., Any]) -> Iterable[bytes]:
        path, connection = environ["PATH_INFO"].rstrip("/"), connections.of(environ)
        first = path[1:].partition("/")[0]
        service = first if first in registry.apis() else "compute"
        environ["nova0.request_id"] = request_ids.new()
        self._listening.discard(connection)
        while not self._open.is_set():
            self._open.wait()
        if path == EVENTS:
            self._listening.add(connection)
        answer = self._under_way.spawn(self._answer, environ, start_response, service, path).get()
        if isinstance(answer, gevent.GreenletExit):
            answer = ApiError(503, "The cloud was reset while this request was in progress.")
        if isinstance(answer, connections.GaveWay):
            raise answer
        if not isinstance(answer, ApiError):
            return answer
        body = msgspec.json.encode(shape_of(service)(answer))
        headers = {"Content-Type": "application/json", "Content-Length": str(len(body))} | answer.headers
        ids = request_ids.headers(service, environ["nova0.request_id"])
        start_response(f"{answer.code} {answer.title}", [*headers.items(), *ids])
        return [] if environ["REQUEST_METHOD"] == "HEAD" else [body]

    def step_aside(self) -> None:
        """The request that calls this is not ended by `closed`."""
        self._under_way.discard(gevent.getcurrent())

    @contextmanager
    def closed(self) -> Iterator[None]:
        """No request is under way; those that come wait."""
        self._open.clear()
        try:
            self._under_way.join(GRACE_S)
            self._under_way.kill()
            while self._listening:  # ids of events begin again
                self._listening.pop().give_way()
            yield
        finally:
            self._open.set()

    def _answer(
        self, environ: dict[str, Any], start_response: Callable[..., Any], service: str, path: str
    ) -> Iterable[bytes] | ApiError | connections.GaveWay:
        """Errors are returned: gevent would print those that end a greenlet."""
        try:
            if not path.startswith(OWN_CALLS):
                self._strike(environ, service, path)
            return self._application(environ, start_response)
        except (ApiError, connections.GaveWay) as error:
            return error

    def _strike(self, environ: dict[str, Any], service: str, path: str) -> None:
        """Returns where the request is to be answered as ever."""
        header, connection = environ.get("HTTP_X_NOVA0_FAULT"), connections.of(environ)
        fault = self._faults.take(environ["nova0.request_id"], environ["REQUEST_METHOD"], path, header)
        if fault is None:
            return
        if fault.kind == "slow":
            connection.wait(None, fault.seconds)
        elif fault.kind == "quota":
            raise ApiError(OVER_QUOTA.get(service, 403), f"Quota exceeded for resources, {BY_ORDER}.", kind="OverQuota")
        elif fault.kind == "unavailable":
            again = {"Retry-After": str(math.ceil(fault.seconds))}
            raise ApiError(503, f"The service is unavailable, {BY_ORDER}.", headers=again)
        elif fault.kind in ("lost-request", "lost-answer"):
            if fault.kind == "lost-answer":
                unsent = self._application(environ, lambda *head: None)
                if hasattr(unsent, "close"):
                    unsent.close()
            connection.give_way()
            raise connections.GaveWay(BY_ORDER)
