"""The last seconds' changes: gathered in the controller while somebody asks, and read once for all of a process."""

from __future__ import annotations

import time
from collections import deque
from typing import Protocol

from gevent.lock import Semaphore

from nova0.controller.db.changes.batch import Batch
from nova0.controller.db.store import Store, Topic
from nova0.system.threads import Mailbox

KEPT = 32  # batches; who is further behind reads everything again
ASK_S = 0.1  # between two questions of one process
IDLE_S = 10.0  # without a question, until tables stop publishing


class Source(Protocol):
    def after(self, number: int | None) -> tuple[int, list[Batch]]:
        """The number of the newest batch, and those that follow that number; for None there are none."""


class _Recent:
    def __init__(self) -> None:
        self._batches: deque[Batch] = deque(maxlen=KEPT)
        self._newest = 0

    def add(self, batch: Batch) -> None:
        self._batches.append(batch)
        self._newest += 1

    def after(self, number: int | None) -> tuple[int, list[Batch]]:
        behind = 0 if number is None else self._newest - number
        if not 0 <= behind <= len(self._batches):
            return self._newest, [Batch.of_everything()]
        return self._newest, [self._batches[-back] for back in range(behind, 0, -1)]


class Changes:
    """The controller's `Source`. API workers send it what they have changed."""

    def __init__(self, store: Store) -> None:
        self._store, self._recent, self._open = store, _Recent(), Batch()
        self._until = 0.0
        self._mailbox = Mailbox(self._note)
        store.subscribe(Topic.CHANGES, lambda value: self._mailbox.post(value) if self._until else None)

    def after(self, number: int | None) -> tuple[int, list[Batch]]:
        was_publishing, self._until = self._until, time.monotonic() + IDLE_S
        if not was_publishing:
            self._store.publishes_changes = True
            self._store.maintain(lambda: None)  # Wait for a transaction that began without publishing.
            self._open.note(None)
        if self._open:
            self._recent.add(self._open)
            self._open = Batch()
        return self._recent.after(number)

    def take_in(self, batch: Batch) -> None:
        if self._is_wanted():
            self._open.take_in(batch)

    def _note(self, value: str | None) -> None:
        if self._is_wanted():
            self._open.note(value)

    def _is_wanted(self) -> bool:
        if self._until and time.monotonic() > self._until:
            self._until = 0.0
            self._store.publishes_changes = False
        return bool(self._until)


class Feed:
    """A `Source` for the listeners of one process: however many they are, it asks its own every ASK_S."""

    def __init__(self, source: Source) -> None:
        self._source, self._recent = source, _Recent()
        self._read: int | None = None
        self._asked_at = -ASK_S
        self._asking = Semaphore()

    def after(self, number: int | None) -> tuple[int, list[Batch]]:
        with self._asking:  # one who begins waits for the answer: from then on nothing is missed
            if time.monotonic() - self._asked_at >= ASK_S:
                self._read, batches = self._source.after(self._read)
                self._asked_at = time.monotonic()
                for batch in batches:
                    self._recent.add(batch)
        return self._recent.after(number)
