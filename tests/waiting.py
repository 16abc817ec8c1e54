"""Provide the polling helper that all tests share."""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import TypeVar

import gevent

T = TypeVar("T")
MAX_PAUSE_S = 1.0
BACKOFF = 0.0  # A pause is at least this fraction of the time waited. In the simulation, only polls cost time.


def wait_until(
    condition: Callable[[], T | None],
    what: str | Callable[[], object] = "",
    timeout_s: float = 60,
    interval_s: float = 0.02,
) -> T:
    """Poll `condition` until it returns a truthy value, and return that value.

    Other greenlets run between polls. A pause is at least as long as the last poll took, up to a second, so that an
    expensive condition does not take the CPU from the work that it waits for. The timeout only bounds a hang, so it
    should be far longer than the expected wait. When it expires, an AssertionError is raised whose message includes
    `what`. If `what` is callable, it is evaluated at that moment, so it can report a log or the last state.
    """
    __tracebackhide__ = True
    deadline = (began := time.monotonic()) + timeout_s
    while True:
        # The clock is read first, so that a process that was stalled past the deadline still polls once more.
        polled_at = time.monotonic()
        if value := condition():
            return value
        if polled_at >= deadline:
            detail = what() if callable(what) else what
            raise AssertionError(f"Timed out after {timeout_s:g} s waiting for: {detail or condition}")
        gevent.sleep(max(interval_s, BACKOFF * (polled_at - began), min(time.monotonic() - polled_at, MAX_PAUSE_S)))
