"""Holds the messages that one destination has not accepted yet, and decides which of them to send next.

While a destination is unreachable, its messages wait in order. A message that it refuses, or that reaches only some of
its recipients, is set aside and repeated ever more rarely, so that it holds back no other.
"""

from __future__ import annotations

import logging
import time

from msgspec import Struct

from nova0.alerting.message import Message
from nova0.alerting.transport import Outcome

LOG = logging.getLogger(__name__)
MAX_QUEUED = 20  # Beyond this number of waiting or of refused messages, two are merged.
REFUSED_KEPT_S = 3 * 86_400.0  # A refused message is then dropped, if the destination has accepted one since.


class Refused(Struct, kw_only=True):
    message: Message
    error: str
    served: list[str] = []  # These digests stand for the recipients that have the message.


class Delivery(Struct, kw_only=True):
    """The stored state of one destination. The times are Unix times."""

    queue: list[Message] = []
    refused: list[Refused] = []
    sent_at: float | None = None
    reminded_at: float = 0.0
    failing_since: float | None = None
    error: str = ""  # This is the outcome of the last new message or heartbeat.

    @property
    def waiting(self) -> int:
        return len(self.queue) + len(self.refused)

    @property
    def problem(self) -> str:
        return self.error or (self.refused[-1].error if self.refused else "")

    def add(self, message: Message, *, is_sending: bool, merges: bool) -> None:
        """Queue a message. With `merges`, or if the queue is full, it joins the last one that is not being sent."""
        if len(self.queue) > is_sending and (merges or len(self.queue) >= MAX_QUEUED):
            self.queue[-1:] = filter(None, [self.queue[-1].followed_by(message)])
        else:
            self.queue.append(message)

    def note_heartbeat(self, outcome: Outcome) -> None:
        self.error = outcome.error
        self._note_problem()

    def note_first(self, outcome: Outcome) -> None:
        """Record an attempt to send the first message of the queue."""
        self.error = outcome.error
        if not outcome.error or outcome.is_refusal or outcome.served:
            message = self.queue.pop(0)
            if not outcome.error or outcome.served:
                self._note_accepted(message, len(self.refused))
            if outcome.error:
                self.refused.append(Refused(message=message, error=outcome.error, served=outcome.served))
        if len(self.refused) > MAX_QUEUED:
            self._merge_oldest()
        self._note_problem()

    def note_repeat(self, entry: Refused, outcome: Outcome) -> None:
        """Record another attempt to send a refused message."""
        position, now = self.refused.index(entry), time.time()
        if not outcome.error:
            del self.refused[position]
            self.error = self.error if self.queue else ""
        elif now - entry.message.time > REFUSED_KEPT_S and (self.sent_at or 0) > entry.message.time:
            LOG.warning("the alert %s is dropped, because it is still refused: %s", entry.message.id, outcome.error)
            del self.refused[position]
        if not outcome.error or set(outcome.served) - set(entry.served):
            self._note_accepted(entry.message, position)
        entry.served = sorted({*entry.served, *outcome.served})
        self._note_problem()

    def _note_accepted(self, message: Message, earlier: int) -> None:
        """Remove a message's issues from the refused ones before it, which would otherwise arrive with stale news."""
        self.sent_at, kept = time.time(), []
        for entry in self.refused[:earlier]:
            if rest := entry.message.without(message.issue_ids):
                entry.message = rest
                kept.append(entry)
        self.refused[:earlier] = kept

    def _merge_oldest(self) -> None:
        first, second = self.refused[:2]
        merged = first.message.followed_by(second.message)
        if first.served != second.served:  # A merged message would repeat one of them.
            LOG.warning("the alert %s is dropped, because too many are refused: %s", first.message.id, first.error)
            merged = second.message
        self.refused[:2] = [Refused(message=merged, error=second.error, served=second.served)] if merged else []

    def _note_problem(self) -> None:
        self.failing_since = (self.failing_since or time.time()) if self.problem else None
