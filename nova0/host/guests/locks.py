"""One lock per instance, made on demand and forgotten with its last holder."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

from gevent.lock import RLock


class Locks:
    def __init__(self) -> None:
        self._wanted: dict[str, tuple[RLock, int]] = {}
        self._checked: set[str] = set()

    @contextmanager
    def hold(self, uuid: str) -> Iterator[None]:
        """Wait for the instance's lock and hold it; the same greenlet may hold it twice."""
        lock, count = self._wanted.get(uuid, (None, 0))
        lock = lock or RLock()
        self._wanted[uuid] = (lock, count + 1)
        try:
            with lock:
                yield
        finally:
            lock, count = self._wanted[uuid]
            if count == 1:
                del self._wanted[uuid]
            else:
                self._wanted[uuid] = (lock, count - 1)

    @contextmanager
    def hold_for_check(self, uuid: str) -> Iterator[None]:
        """Hold the lock for background work that never stops the guest and sends no reply to the controller."""
        with self.hold(uuid):
            self._checked.add(uuid)
            try:
                yield
            finally:
                self._checked.discard(uuid)

    def is_only_checked(self, uuid: str) -> bool:
        """Return whether `hold_for_check` has the lock, and no operation waits for it."""
        return uuid in self._checked and not self.is_contended(uuid)

    def held(self, uuid: str) -> bool:
        """Whether somebody works on the instance, or waits to."""
        return uuid in self._wanted

    def is_contended(self, uuid: str) -> bool:
        """Return whether another greenlet waits for a lock that the caller holds once."""
        return self._wanted[uuid][1] > 1
