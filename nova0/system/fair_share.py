"""The rule by which tenants or hosts share a limited number of slots."""

from __future__ import annotations

import math
import time
from collections import Counter, deque
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from gevent.event import Event

ON_WAIT_INTERVAL_S = 0.2


def admits(capacity: int, *, used: int, own: int) -> bool:
    """Return whether an owner that holds `own` of the `used` slots may take another one.

    An owner must hold fewer slots than remain free. It can therefore take at most half of the slots that the others
    leave, and a few owners cannot exhaust the capacity.
    """
    return own < capacity - used


class SlotsBusy(Exception):
    """No slot became available to an owner in time."""


class Slots:
    """A semaphore for the greenlets of one thread, in which `admits` limits each owner and owners take turns."""

    def __init__(self, capacity: int) -> None:
        self._capacity = capacity
        self._held = Counter[str]()
        self._waiting: dict[str, deque[Event]] = {}  # The first owner has the next turn.

    @contextmanager
    def take(
        self, owner: str, timeout_s: float = math.inf, on_wait: Callable[[], None] = lambda: None
    ) -> Iterator[None]:
        """Hold a slot, or raise SlotsBusy after `timeout_s`. `on_wait` is called regularly, and can end the wait."""
        granted, deadline = Event(), time.monotonic() + timeout_s
        self._waiting.setdefault(owner, deque()).append(granted)
        self._grant()
        try:
            while not granted.is_set():
                if (remaining_s := deadline - time.monotonic()) <= 0:
                    raise SlotsBusy
                on_wait()
                granted.wait(min(remaining_s, ON_WAIT_INTERVAL_S))
            yield
        finally:
            if granted.is_set():
                self._held -= Counter([owner])
                self._waiting[owner] = self._waiting.pop(owner, deque())  # This owner now has the last turn.
            else:
                self._waiting[owner].remove(granted)
            self._grant()

    def _grant(self) -> None:
        for owner, queue in list(self._waiting.items()):
            while queue and admits(self._capacity, used=self._held.total(), own=self._held[owner]):
                self._held[owner] += 1
                queue.popleft().set()
            if not queue:
                del self._waiting[owner]
