"""Runs on the leader, and records in the database which controllers have all of its data files.

The election prefers those controllers. A controller leaves the list before an upload that it lacks is acknowledged.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterable

from gevent.lock import RLock

from nova0.system.clock import ticks

UNCOMMITTED_S = 3600.0  # After this time, a file has its row or never gets one, so a comparison is enough to find it.


class Completeness:
    """`save` durably stores the names of the complete followers. `initial` has those that the last leader stored."""

    def __init__(self, initial: Iterable[str], save: Callable[[set[str]], None]) -> None:
        self._compared, self._save, self._lock = set(initial), save, RLock()
        self._unsent: dict[str, dict[str, float]] = defaultdict(dict)
        self._saved: set[str] | None = None

    def has_all(self, host: str) -> bool:
        return host in self._compared and not self._unsent[host]

    def unsent(self, host: str) -> list[str]:
        """Return the recent uploads that have not reached a follower. The database may not name them yet."""
        recent = {name: at for name, at in self._unsent[host].items() if ticks() - at < UNCOMMITTED_S}
        if len(recent) < len(self._unsent[host]):
            self._compared.discard(host)
        self._unsent[host] = recent
        return list(recent)

    def lacks(self, host: str, name: str) -> None:
        self._unsent[host][name] = ticks()

    def received(self, host: str, names: Iterable[str]) -> None:
        for name in names:
            self._unsent[host].pop(name, None)

    def compared(self, host: str, *, is_equal: bool) -> None:
        (self._compared.add if is_equal else self._compared.discard)(host)

    def publish(self) -> None:
        """Store the list if it has changed. Raises StoreUnavailable."""
        with self._lock:
            if (hosts := set(filter(self.has_all, self._compared))) != self._saved:
                self._saved = None
                self._save(hosts)
                self._saved = hosts
