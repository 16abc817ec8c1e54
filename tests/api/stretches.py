"""TEST ONLY: how long the loop's thread, and the store's, are kept at a stretch, in processor time."""

from __future__ import annotations

import time
from dataclasses import dataclass, field
from functools import partial
from typing import Any

import greenlet

from nova0.controller.db.store import Store
from tests.slowness import slowness


@dataclass
class Stretches:
    """The longest stretch of this thread between two switches of greenlets, and of a store's thread in one batch.
    Seconds of processor time of that thread: what others take meanwhile, of this machine or this process, is not in;
    as long as they would be on the machine of SPECIFICATION.md's figures."""

    _loop_s: float = field(default=0.0, repr=False)
    _store_s: float = field(default=0.0, repr=False)
    _since: float = field(default=0.0, repr=False)

    @property
    def loop_s(self) -> float:
        return self._loop_s / slowness()

    @property
    def store_s(self) -> float:
        return self._store_s / slowness()

    def _switched(self, event: str, args: Any) -> None:
        now = time.thread_time()
        self._loop_s = max(self._loop_s, now - self._since)
        self._since = now

    def __enter__(self) -> Stretches:
        self._since = time.thread_time()
        greenlet.settrace(self._switched)
        return self

    def __exit__(self, *exc: object) -> None:
        self._switched("", ())
        greenlet.settrace(None)

    def watch(self, store: Store) -> None:
        """Also the batches of this store: before the first is given to it, since they run on its own thread."""

        def measured(run: Any, jobs: list[Any]) -> None:
            since = time.thread_time()
            try:
                run(jobs)
            finally:
                self._store_s = max(self._store_s, time.thread_time() - since)

        for worker in (store._writer, *store._readers):
            worker._run_batch = partial(measured, worker._run_batch)

    def reset(self) -> None:
        self._loop_s = self._store_s = 0.0
        self._since = time.thread_time()
