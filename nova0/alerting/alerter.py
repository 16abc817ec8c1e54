"""Keeps a queue of messages for each destination, and delivers them or the heartbeats in the background."""

from __future__ import annotations

import logging
import time
from collections.abc import Callable, Collection, Iterable
from dataclasses import dataclass, field

import gevent
from gevent.lock import Semaphore
from msgspec import Struct

from nova0.alerting import transport
from nova0.alerting.message import Item, Message
from nova0.alerting.tracker import Record, Tracker

LOG = logging.getLogger(__name__)
POLL_INTERVAL_S = 15.0
FIRST_RETRY_S, MAX_RETRY_S = 5.0, 60.0
MAX_QUEUED = 20  # Further messages are merged into the last one.
HEARTBEAT_VALID_S = 120.0  # The heartbeats stop if no update has confirmed the health for this long.


@dataclass(frozen=True)
class Destination:
    """`url` is None if it cannot be decrypted. With `heartbeat_s`, it gets heartbeats instead of messages."""

    id: str
    name: str
    url: str | None = field(repr=False)
    heartbeat_s: int = 0
    muted_until: float = 0.0

    @property
    def is_muted(self) -> bool:
        return time.time() < self.muted_until


class Delivery(Struct, kw_only=True):
    """The state of one destination. The times are Unix times."""

    queue: list[Message] = []
    sent_at: float | None = None
    failing_since: float | None = None
    error: str = ""


class State(Struct, kw_only=True):
    records: dict[str, Record] = {}
    deliveries: dict[str, Delivery] = {}


class Alerter:
    """`save` stores the state and returns whether it could. Without that, the messages are still delivered."""

    def __init__(self, sender: str, state: State, save: Callable[[State], bool]) -> None:
        self._sender, self._state, self._save = sender, state, save
        self._tracker = Tracker(state.records)
        self._destinations: dict[str, Destination] = {}
        self._workers: dict[str, gevent.Greenlet] = {}
        self._saving, self._is_saved = Semaphore(), True
        self._healthy_until = 0.0

    @property
    def issues(self) -> list[Item]:
        """Return the issues that the last update has found."""
        return [record.item for record in self._state.records.values() if record.is_present]

    @property
    def is_idle(self) -> bool:
        """Return whether no issue is being followed and no message waits."""
        return not self._state.records and not any(one.queue for one in self._state.deliveries.values())

    def update(
        self, destinations: Iterable[Destination], found: Iterable[Item] | None, expected: Collection[str] = ()
    ) -> None:
        """Queue the message that is due, save it, and start the deliveries. `found` is None if it is not known yet."""
        is_changed = self._follow(destinations)
        has_news, message = (False, None) if found is None else self._tracker.update(found, expected)
        for destination in self._destinations.values():
            if message and not destination.heartbeat_s:
                self._enqueue(destination, message)
        if is_changed or has_news or not self._is_saved:
            self._store()
        self._healthy_until = time.monotonic() + HEARTBEAT_VALID_S if self._is_saved else 0.0
        for id, destination in self._destinations.items():
            if not self._workers.get(id) and (destination.heartbeat_s or self._state.deliveries[id].queue):
                self._workers[id] = gevent.spawn(self._deliver, id)

    def stop(self) -> None:
        gevent.killall(list(self._workers.values()))

    def _follow(self, destinations: Iterable[Destination]) -> bool:
        """Adopt the current destinations, and return whether one was added or removed."""
        current, deliveries = {one.id: one for one in destinations}, self._state.deliveries
        is_changed = current.keys() != deliveries.keys()
        for id in deliveries.keys() - current.keys():
            if worker := self._workers.pop(id, None):
                worker.kill()
            del deliveries[id]
        for id in current.keys() - deliveries.keys():
            open_issues = None if current[id].heartbeat_s else self._tracker.announced()
            deliveries[id] = Delivery(queue=[open_issues] if open_issues else [])
        self._destinations = current
        return is_changed

    def _enqueue(self, destination: Destination, message: Message) -> None:
        queue = self._state.deliveries[destination.id].queue
        in_flight = 1 if self._workers.get(destination.id) else 0
        if len(queue) > in_flight and (destination.is_muted or len(queue) >= MAX_QUEUED):
            queue[-1:] = filter(None, [queue[-1].followed_by(message)])
        else:
            queue.append(message)

    def _store(self) -> None:
        with self._saving:
            self._is_saved = self._save(self._state)

    def _deliver(self, id: str) -> None:
        delivery, retry_s = self._state.deliveries[id], FIRST_RETRY_S
        while self._has_work(destination := self._destinations[id], delivery):
            message = None if destination.heartbeat_s else delivery.queue[0]
            error = transport.send(destination.url, self._sender, message)
            if self._record(destination.name, delivery, message, error):
                self._store()
            gevent.sleep(retry_s if error else destination.heartbeat_s)
            retry_s = min(2 * retry_s, MAX_RETRY_S) if error else FIRST_RETRY_S

    def _has_work(self, destination: Destination, delivery: Delivery) -> bool:
        if destination.heartbeat_s:
            return time.monotonic() < self._healthy_until
        return bool(delivery.queue) and not destination.is_muted

    def _record(self, name: str, delivery: Delivery, message: Message | None, error: str) -> bool:
        """Note the outcome of an attempt, and return whether it must be saved."""
        is_news = error != delivery.error
        if is_news:
            LOG.warning("alert destination %s: %s", name, f"{error}; retrying" if error else "it works again")
        delivery.error, delivery.failing_since = error, (delivery.failing_since or time.time()) if error else None
        if message and not error:
            delivery.queue.pop(0)
            delivery.sent_at = time.time()
        return is_news or bool(message and not error)
