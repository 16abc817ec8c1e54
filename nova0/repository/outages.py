"""Lets a transfer wait for a destination that is unreachable for a while, as during the restart of a router."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable
from typing import Any, TypeVar

from nova0.repository.storage import DestinationError

MAX_OUTAGE_S = 720.0
FIRST_PAUSE_S, MAX_PAUSE_S = 1.0, 15.0
T = TypeVar("T")


class Outages:
    """Repeats calls of a storage. While `cancelled` is set, no call waits."""

    def __init__(self) -> None:
        self.cancelled = threading.Event()
        self._began_at: float | None = None

    @property
    def is_waiting(self) -> bool:
        return self._began_at is not None

    def call(self, function: Callable[..., T], *arguments: Any) -> T:
        """Raise a temporary error only if it has lasted for MAX_OUTAGE_S. Later calls then fail at once."""
        pause_s, began_at = FIRST_PAUSE_S, None
        while True:
            try:
                result = function(*arguments)
            except DestinationError as error:
                if not error.is_temporary:
                    raise
                self._began_at = began_at = began_at or self._began_at or time.monotonic()
                if time.monotonic() - began_at >= MAX_OUTAGE_S or self.cancelled.wait(pause_s):
                    raise
                pause_s = min(2 * pause_s, MAX_PAUSE_S)
            else:
                self._began_at = None
                return result
