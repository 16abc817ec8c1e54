"""Merges a burst of events into one call."""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import Any

import gevent

from nova0.system.threads import Mailbox


class Debouncer:
    """Calls a function `quiet_s` after the last trigger, but at most `max_s` after the first one of a burst.

    The function runs in the event loop itself, so it must not block.
    """

    def __init__(self, function: Callable[[], object], *, quiet_s: float, max_s: float) -> None:
        self._function, self._quiet_s, self._max_s = function, quiet_s, max_s
        self._mailbox = Mailbox(self._begin)
        self._timer: Any = None
        self._first = self._last = 0.0

    def trigger(self) -> None:
        """Report an event. Any thread may call this, and only the first call of a burst wakes the loop."""
        self._last = time.monotonic()
        if self._timer is None:  # `_check` clears the timer before it calls the function, so no event is lost.
            self._mailbox.post(self._last)

    def close(self) -> None:
        """Cancel the pending call, if there is one."""
        self._mailbox.close()
        self._cancel_timer()

    def _begin(self, moment: float) -> None:
        if self._timer is None:
            self._first = moment
            self._check()

    def _check(self) -> None:
        self._cancel_timer()
        left_s = min(self._last + self._quiet_s, self._first + self._max_s) - time.monotonic()
        if left_s > 0:
            self._timer = gevent.get_hub().loop.timer(left_s)
            self._timer.start(self._check)
        else:
            self._function()

    def _cancel_timer(self) -> None:
        if self._timer is not None:
            self._timer.close()
            self._timer = None
