"""Keeps a queue of messages for each destination, and delivers them or the heartbeats in the background."""

from __future__ import annotations

import logging
import time
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field

import gevent
import msgspec
from gevent.event import Event
from gevent.lock import Semaphore

from nova0.alerting import transport
from nova0.alerting.message import Item, Message
from nova0.alerting.outbox import Delivery
from nova0.alerting.tracker import Record, Tracker

LOG = logging.getLogger(__name__)
POLL_INTERVAL_S = 15.0
FIRST_RETRY_S, MAX_RETRY_S = 5.0, 60.0
MAX_REPEAT_S = 4 * 3600.0  # The pause before a refused message is repeated grows fourfold, up to this time.
REMIND_AFTER_S = 86_400.0
HEARTBEAT_VALID_S = 120.0  # The heartbeats stop if no update has confirmed the health for this long.


@dataclass(frozen=True)
class Destination:
    """`url` is None if it cannot be decrypted. With `heartbeat_s`, it gets heartbeats instead of messages."""

    id: str
    name: str
    url: str | None = field(repr=False)
    heartbeat_s: int = 0
    muted_until: float = 0.0
    reminds: bool = False
    tested_at: float = 0.0  # A test message has arrived at this time, so the refused ones may be accepted too.

    @property
    def is_muted(self) -> bool:
        return time.time() < self.muted_until


class State(msgspec.Struct, kw_only=True):
    records: dict[str, Record] = {}
    deliveries: dict[str, Delivery] = {}


class Alerter:
    """`save` stores the state and returns whether it could. Without that, the messages are still delivered."""

    def __init__(self, sender: str, state: State, save: Callable[[State], bool]) -> None:
        self._sender, self._state, self._save = sender, state, save
        self._tracker = Tracker(state.records)
        self._destinations: dict[str, Destination] = {}
        self._workers: dict[str, gevent.Greenlet] = {}
        self._news: dict[str, Event] = {}  # An event ends the pause of a worker that has only refused messages.
        self._saving, self._is_saved = Semaphore(), True
        self._healthy_until = 0.0

    @property
    def issues(self) -> list[Item]:
        """Return the issues that the last update has found."""
        return [record.item for record in self._state.records.values() if record.is_present]

    @property
    def records(self) -> Mapping[str, Record]:
        return self._state.records

    @property
    def is_idle(self) -> bool:
        """Return whether no issue is being followed and no message waits."""
        return not self._state.records and not any(one.waiting for one in self._state.deliveries.values())

    def update(
        self, destinations: Iterable[Destination], found: Iterable[Item] | None, expected: Collection[str] = ()
    ) -> None:
        """Queue the message that is due, save it, and start the deliveries. `found` is None if it is not known yet."""
        is_changed = self._follow(destinations)
        has_news, message = (False, None) if found is None else self._tracker.update(found, expected)
        for destination in (one for one in self._destinations.values() if not one.heartbeat_s):
            delivery, is_sending = self._state.deliveries[destination.id], bool(self._workers.get(destination.id))
            if message:
                delivery.add(message, is_sending=is_sending, merges=destination.is_muted)
            elif found is not None and (reminder := self._reminder(destination, delivery)):
                delivery.queue, delivery.reminded_at, is_changed = [reminder], reminder.time, True
        if is_changed or has_news or not self._is_saved:
            self._store()
        self._healthy_until = time.monotonic() + HEARTBEAT_VALID_S if self._is_saved else 0.0
        for id, destination in self._destinations.items():
            if not self._workers.get(id) and (destination.heartbeat_s or self._state.deliveries[id].waiting):
                self._news[id] = Event()
                self._workers[id] = gevent.spawn(self._beat if destination.heartbeat_s else self._deliver, id)
            elif id in self._news:
                self._news[id].set()

    def stop(self) -> None:
        gevent.killall(list(self._workers.values()))

    def _follow(self, destinations: Iterable[Destination]) -> bool:
        """Adopt the current destinations, and return whether one was added or removed."""
        current, deliveries = {one.id: one for one in destinations}, self._state.deliveries
        is_changed = current.keys() != deliveries.keys()
        for id in deliveries.keys() - current.keys():
            if worker := self._workers.pop(id, None):
                worker.kill()
            self._news.pop(id, None)
            del deliveries[id]
        for id in current.keys() - deliveries.keys():
            open_issues = None if current[id].heartbeat_s else self._tracker.announced()
            deliveries[id] = Delivery(queue=[open_issues] if open_issues else [], reminded_at=time.time())
        self._destinations = current
        return is_changed

    def _reminder(self, destination: Destination, delivery: Delivery) -> Message | None:
        """Return a message with all open issues, once a day while one of them is a day old."""
        now = time.time()
        is_due = destination.reminds and abs(now - delivery.reminded_at) >= REMIND_AFTER_S
        if not is_due or destination.is_muted or delivery.queue:
            return None
        message = self._tracker.reminder()
        return message if message and any(now - one.since >= REMIND_AFTER_S for one in message.began) else None

    def _store(self) -> None:
        with self._saving:
            self._is_saved = self._save(self._state)

    def _beat(self, id: str) -> None:
        delivery, retry_s = self._state.deliveries[id], FIRST_RETRY_S
        while time.monotonic() < self._healthy_until:
            destination = self._destinations[id]
            outcome = transport.send(destination.url, self._sender, None)
            with self._recording(destination, delivery):
                delivery.note_heartbeat(outcome)
            gevent.sleep(retry_s if outcome.error else destination.heartbeat_s)
            retry_s = min(2 * retry_s, MAX_RETRY_S) if outcome.error else FIRST_RETRY_S

    def _deliver(self, id: str) -> None:
        """Send the new messages in order, and repeat the refused ones while no new one waits."""
        delivery, retry_s = self._state.deliveries[id], FIRST_RETRY_S
        repeat_s, repeat_at, tested_at = FIRST_RETRY_S, 0.0, self._destinations[id].tested_at
        while delivery.waiting and not (destination := self._destinations[id]).is_muted:
            if destination.tested_at != tested_at:
                repeat_at, tested_at = 0.0, destination.tested_at
            if not delivery.queue:
                self._news[id].clear()
                if not self._news[id].wait(max(0.0, repeat_at - time.monotonic())):
                    self._repeat(id, delivery)
                    repeat_s = min(4 * repeat_s, MAX_REPEAT_S)
                    repeat_at = time.monotonic() + repeat_s
                continue
            message, had_refused = delivery.queue[0], bool(delivery.refused)
            outcome = transport.send(destination.url, self._sender, message)
            with self._recording(destination, delivery):
                delivery.note_first(outcome)
            if not (outcome.error and had_refused):  # A destination that works again may accept the others too.
                repeat_s, repeat_at = repeat_s if had_refused else FIRST_RETRY_S, time.monotonic() + FIRST_RETRY_S
            is_outage = bool(delivery.queue) and delivery.queue[0] is message
            gevent.sleep(retry_s if is_outage else 0)
            retry_s = min(2 * retry_s, MAX_RETRY_S) if is_outage else FIRST_RETRY_S

    def _repeat(self, id: str, delivery: Delivery) -> None:
        """Send each refused message once more, unless a new one arrives."""
        for entry in list(delivery.refused):
            if entry in delivery.refused and not (delivery.queue or (destination := self._destinations[id]).is_muted):
                outcome = transport.send(destination.url, self._sender, entry.message, entry.served)
                with self._recording(destination, delivery):
                    delivery.note_repeat(entry, outcome)

    @contextmanager
    def _recording(self, destination: Destination, delivery: Delivery) -> Iterator[None]:
        """Save and log what a block changes in a delivery."""
        before, problem = msgspec.json.encode(delivery), delivery.problem
        yield
        if delivery.problem != problem:
            state = f"{delivery.problem}; retrying" if delivery.problem else "it works again"
            LOG.warning("alert destination %s: %s", destination.name, state)
        if msgspec.json.encode(delivery) != before:
            self._store()
