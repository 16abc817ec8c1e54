"""Runs the function that makes a host follow the controller, whenever it is requested and until it succeeds."""

from __future__ import annotations

import logging
import time
from collections.abc import Callable

import gevent
from gevent.event import AsyncResult, Event

from nova0.mesh.errors import MeshError, StoreMismatch, UnknownMethod
from nova0.system.tasks import Tasks

LOG = logging.getLogger(__name__)
FIRST_RETRY_S, MAX_RETRY_S = 1.0, 30.0


class Reconciler:
    """Merges requests, retries at growing intervals, and turns a lasting failure into a health issue.

    `poll_interval_s` says how long the function may rest without a request. While it returns None, the reconciler keeps
    no greenlet after a successful run.
    """

    def __init__(
        self,
        host: str,
        noun: str,
        function: Callable[[], None],
        tasks: Tasks,
        *,
        poll_interval_s: Callable[[], float | None] = lambda: None,
        min_interval_s: float = 0.0,
    ) -> None:
        self._host, self._noun, self._function, self._tasks = host, noun, function, tasks
        self._poll_interval_s, self._min_interval_s = poll_interval_s, min_interval_s
        self._requested, self._next = Event(), AsyncResult()
        self._greenlet: gevent.Greenlet | None = None
        self._not_before, self._logged, self._is_closed = 0.0, "", False

    @property
    def is_active(self) -> bool:
        return self._greenlet is not None

    def request(self) -> AsyncResult:
        """Run the function soon. The result is the error message of a run that begins after this call, or empty."""
        self._requested.set()
        if not (self._greenlet or self._is_closed):
            self._greenlet = gevent.spawn(self._loop)
        return self._next

    def close(self) -> None:
        """End the current run, unless that run is the caller, and ignore further requests."""
        self._is_closed = True
        self._next.set(f"{self._host} is stopping")
        if self._greenlet and self._greenlet is not gevent.getcurrent():
            self._greenlet.kill()

    def _loop(self) -> None:
        retry_s = 0.0
        try:
            while True:
                if (early_s := self._not_before - time.monotonic()) > 0:
                    gevent.sleep(early_s)
                retry_s = FIRST_RETRY_S if self._requested.is_set() or not retry_s else min(2 * retry_s, MAX_RETRY_S)
                self._requested.clear()
                if not self._run():
                    retry_s = 0.0
                if self._is_closed:
                    break
                if waits := [one for one in (retry_s, self._poll_interval_s()) if one]:
                    self._requested.wait(min(waits))
                elif not self._requested.is_set():
                    break
        finally:
            self._greenlet = None

    def _run(self) -> str:
        """Run the function once, and return why it has failed."""
        result, self._next, failure = self._next, AsyncResult(), "see the host's log"
        try:
            with self._tasks.run(f"update {self._noun}"):
                try:
                    self._function()
                    failure = self._logged = ""
                except (StoreMismatch, UnknownMethod) as error:  # Each has a health check of its own.
                    failure = error.message
                    LOG.debug("%s: postponing the update of %s: %s", self._host, self._noun, error)
        except Exception as error:
            failure = error.message if isinstance(error, MeshError) else failure
            is_news = self._logged != repr(error) and not getattr(error, "is_outage", False)
            level, self._logged = logging.WARNING if is_news else logging.DEBUG, repr(error)
            is_bug = is_news and not isinstance(error, MeshError | OSError)
            LOG.log(level, "%s: updating %s failed: %s; retrying", self._host, self._noun, error, exc_info=is_bug)
        finally:
            self._not_before = time.monotonic() + self._min_interval_s
            result.set(failure)
        return failure
