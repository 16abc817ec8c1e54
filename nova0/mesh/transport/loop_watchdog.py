"""Who blocked the event loop: a real thread looks at the loop's own stack when it has work and has not turned for a
while.

An event loop that is blocked looks dead to every peer and stops every call, and the log of a blocked event loop is
silent; so the stack is taken while it is blocked, and logged when it turns again.
"""

from __future__ import annotations

import logging
import os
import sys
import time
import traceback
from collections.abc import Callable
from types import FrameType
from typing import Any

import gevent
from gevent import monkey

from nova0.system.threads import Mailbox, thread

LOG = logging.getLogger(__name__)
_get_ident = monkey.get_original("_thread", "get_ident")
_allocate_lock = monkey.get_original("_thread", "allocate_lock")
FRAMES = 12  # innermost frames told
SAID_S = 1.0  # at most one line in so long; more are counted in the next
HANGING_S = 10.0  # after so long it is told without waiting for an end
CALM, CALM_TURNS = 4, 10  # a loop that turned at most 10 times since the last look is looked at a quarter as often
OWN = ("gevent/", "greenlet", "threading.py")


class LoopWatchdog:
    """Make and `start` on the loop's own thread. The loop itself does nothing for it until it was blocked."""

    def __init__(self, node: str, stall_ms: int, counted: Callable[[float], None]) -> None:
        """`counted(seconds)` hears of each stall. `stall_ms` 0: does nothing."""
        self._node, self._stall_s, self._counted = node, stall_ms / 1000, counted
        self._period = self._stall_s
        self._main = _get_ident()
        self._not_logged = 0
        self._logged_at = -SAID_S
        self._end, self._closing = _allocate_lock(), _allocate_lock()
        self._ended: Mailbox | None = None

    def start(self) -> None:
        if not self._stall_s:
            return
        self._end.acquire()
        self._ended = Mailbox(self._turned_again)
        hub = gevent.get_hub()
        thread(lambda: self._look(hub))

    def stop(self) -> None:
        if self._ended is not None:
            with self._closing:
                self._ended.close()
                self._ended = None
            self._end.release()

    # on the loop

    def _turned_again(self, blocked_s: float, stack: list[str], stopped: bool) -> None:
        """It turns again, after so many seconds."""
        self._counted(blocked_s)
        now = time.monotonic()
        if now - self._logged_at < SAID_S:
            self._not_logged += 1
            return
        self._logged_at = now
        more, self._not_logged = self._not_logged, 0
        gevent.spawn(self._log, blocked_s, stack, stopped, more)  # a handler may wait, the hub may not

    def _log(self, blocked_s: float, stack: list[str], stopped: bool, more: int) -> None:
        besides = f" ({more} more since the last line)" if more else ""
        if stopped:
            LOG.warning(
                "%s: this process was not scheduled for %d ms: it was stopped, or the host is overloaded%s",
                self._node, blocked_s * 1000, besides,
            )  # fmt: skip
        elif stack:
            LOG.warning(
                "%s: the event loop was blocked for %d ms%s by:\n%s",
                self._node,
                blocked_s * 1000,
                besides,
                "".join(stack).rstrip(),
            )
        else:
            LOG.warning(
                "%s: the event loop was blocked for %d ms%s, by C code that held the interpreter's lock",
                self._node, blocked_s * 1000, besides,
            )  # fmt: skip

    # on the thread: nothing of gevent, no lock of logging's

    def _look(self, hub: Any) -> None:
        """The loop is well when it has turned since the last look, or waits for something to do."""
        waits_in = type(hub).run.__code__
        turn, well_at, burnt = hub.loop.iteration, time.monotonic(), time.process_time()
        looked, late = well_at, 0.0  # late: how long this thread itself was not run meanwhile
        stack: list[str] = []
        hanging, pause = False, self._period
        while not self._end.acquire(True, pause):
            now = time.monotonic()
            overslept, looked = now - looked - pause, now
            well_at, pause = well_at + pause - self._period, self._period
            if overslept > self._stall_s:
                late += overslept
            turns = hub.loop.iteration - turn
            frame = sys._current_frames().get(self._main) if turns <= CALM_TURNS else None
            calm = frame is not None and frame.f_code is waits_in
            blocked_s = now - well_at - self._period
            if calm or turns or frame is None:
                used = time.process_time()
                if stack or late or blocked_s > self._stall_s + self._period:  # seen at work once is no stall
                    self._report(blocked_s, stack, late > blocked_s / 2 and used - burnt < blocked_s / 2)
                if calm:  # else what it is at now may be the beginning of a stall
                    pause *= CALM
                turn, well_at, burnt = hub.loop.iteration, now, used
                late, stack, hanging = 0.0, [], False
            elif overslept <= self._stall_s and blocked_s > self._stall_s and not stack:
                stack = stack_of(self._main)
            elif blocked_s > HANGING_S and not hanging:
                hanging = True
                text = f"{self._node}: the event loop has been blocked for {blocked_s:.0f} s and still is, by:\n"
                os.write(2, (text + "".join(stack_of(self._main))).encode(errors="replace"))

    def _report(self, blocked_s: float, stack: list[str], stopped: bool) -> None:
        with self._closing:
            if self._ended is not None:
                self._ended.post(blocked_s, stack, stopped)


def stack_of(ident: int) -> list[str]:
    """The innermost frames of a thread, outermost first, without those of the loop itself."""
    frame: FrameType | None = sys._current_frames().get(ident)
    lines: list[str] = []
    for about in traceback.extract_stack(frame)[-FRAMES:] if frame is not None else ():
        if not any(part in about.filename for part in OWN):
            lines += traceback.format_list([about])
    return lines
