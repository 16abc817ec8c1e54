"""Watches the link to each cell, and keeps both sides' copies current. It runs only on the leading controller."""

from __future__ import annotations

import logging
import time
from functools import partial
from pathlib import Path

import gevent
import msgspec
from gevent.event import Event

from nova0.config import CONF
from nova0.controller.cells import digests, topology
from nova0.controller.cells.parent import copies, mirror
from nova0.controller.cells.parent.client import UPLINK, CellRefusal, CellUnreachable, Link
from nova0.controller.cells.tables import CellRow
from nova0.controller.compute import remote_servers
from nova0.controller.conductor import signals
from nova0.controller.db.base_table import now
from nova0.controller.db.store import Store, StoreUnavailable, Topic
from nova0.objects.cell import HOLD_S, CellState, Comparison, ComparisonRequest, ServerReport, StateRequest
from nova0.system.tasks import Tasks
from nova0.system.threads import Mailbox, let_others

LOG = logging.getLogger(__name__)
RETRY_INTERVAL_S = 1.0
MIN_PAUSE_S, MAX_PAUSE_S = 0.1, 3.0
COMPARISON_INTERVAL_S = 60.0  # The servers are compared this often even if the cell reports no commit.
MAX_REPORTS = 2000  # This limit applies to one answer.
BATCH = 100


def signal_of(cell: str) -> str:
    """Return the signal that wakes operations when a cell becomes reachable."""
    return f"cell up {cell}"


class Monitor:
    """Runs one greenlet for each cell. Without cells, it does nothing after its first read."""

    def __init__(self, store: Store, state_dir: Path, tasks: Tasks) -> None:
        self._store, self._state_dir, self._tasks = store, state_dir, tasks
        self._watchers: dict[str, gevent.Greenlet] = {}
        self._changed = Event()
        self._mailbox = Mailbox(self._changed.set)
        self._greenlet: gevent.Greenlet | None = None

    def start(self) -> None:
        self._store.subscribe(Topic.CELLS, lambda _: self._mailbox.post())
        self._changed.set()
        self._greenlet = gevent.spawn(self._run)

    def stop(self) -> None:
        gevent.killall([one for one in (self._greenlet, *self._watchers.values()) if one is not None])
        self._mailbox.close()

    def _run(self) -> None:
        while self._changed.wait():
            self._changed.clear()
            try:
                names = {cell.name for cell in self._store.read(CellRow.all)}
            except StoreUnavailable:
                gevent.sleep(RETRY_INTERVAL_S)
                self._changed.set()
                continue
            for name in set(self._watchers) - names:
                self._watchers.pop(name).kill()
            for name in names - set(self._watchers):
                self._watchers[name] = gevent.spawn(_Watcher(name, self._store, self._state_dir, self._tasks).run)


class _Watcher:
    def __init__(self, name: str, store: Store, state_dir: Path, tasks: Tasks) -> None:
        self._name, self._store, self._state_dir, self._tasks = name, store, state_dir, tasks
        self._mark: int | None = None  # The last comparison included the cell's commits up to this mark.
        self._compare_at = 0.0
        self._updater = copies.Updater(name, store)

    def run(self) -> None:
        while True:
            pause_s = RETRY_INTERVAL_S
            try:
                with self._tasks.run(f"synchronize cell {self._name}"):
                    pause_s = self._round()
            except StoreUnavailable:
                self._mark = None
            except Exception:
                LOG.exception("synchronizing with cell %s failed; retrying", self._name)
                self._mark, pause_s = None, 10 * RETRY_INTERVAL_S
            gevent.sleep(pause_s)

    def _round(self) -> float:
        """Synchronize, or record that the cell is unreachable. Return the seconds to wait."""
        try:
            return self._synchronize()
        except (CellUnreachable, CellRefusal) as error:
            self._mark, reason = None, getattr(error, "reason", "") or error.message
            if self._store.write(partial(self._record_down, reason)):
                LOG.warning("cell %s is unreachable: %s", self._name, reason)
            return RETRY_INTERVAL_S

    def _synchronize(self) -> float:
        """Run one round, and return the seconds to wait before the next."""
        cell, lineage = self._store.read(lambda: (CellRow.one("name", self._name), topology.lineage()))
        if cell is None:
            return RETRY_INTERVAL_S
        link, timeout_s = Link.of(cell, self._state_dir), CONF.cells.timeout_s + HOLD_S
        request = StateRequest(ancestors=lineage, mark=self._mark)
        state = link.call("POST", f"{UPLINK}/state", request, CellState, timeout_s=timeout_s)
        if state.sites[0].id != cell.cloud_id:
            raise CellUnreachable(self._name, "another cloud answers at its address")
        if problem := topology.problem_with(state.sites, lineage):
            raise CellUnreachable(self._name, problem)
        self._updater.run(link, timeout_s)
        started = time.monotonic()
        if state.mark != self._mark or started >= self._compare_at:
            # PostgreSQL raises its mark before the commit is visible, so each change is followed by a second check.
            is_settled = self._compare(link, timeout_s) and state.mark == self._mark
            self._mark, self._compare_at = state.mark, started + (COMPARISON_INTERVAL_S if is_settled else 0)
        if not cell.is_up or cell.sites != state.sites:
            self._store.write(partial(self._record_up, state))
            if not cell.is_up:
                LOG.info("cell %s is reachable again", self._name)
        return max(MIN_PAUSE_S, min(MAX_PAUSE_S, time.monotonic() - started))

    def _compare(self, link: Link, timeout_s: float) -> bool:
        """Fetch and apply the buckets that differ. Return False if some answer was too old to use."""
        known = digests.of_buckets(self._store.read(partial(mirror.digests, self._name)))
        start: str | None = "00"
        is_applied = True
        while start:
            asked_at, request = self._store.clock.now(), ComparisonRequest(digests=known, start=start)
            answer = link.call("POST", f"{UPLINK}/comparison", request, Comparison, timeout_s=timeout_s)
            if (answer.next and answer.next <= start) or sum(map(len, answer.buckets.values())) > MAX_REPORTS:
                raise CellUnreachable(self._name, "its list of servers is invalid")
            batch: dict[str, dict[str, ServerReport | None]] = {}
            for number, (bucket, reports) in enumerate(answer.buckets.items(), 1):
                let_others()
                batch[bucket] = {id: mirror.decode(bytes(data), id) for id, data in reports.items()}
                if number == len(answer.buckets) or sum(map(len, batch.values())) >= BATCH:
                    is_applied &= self._store.write(partial(self._apply, batch, asked_at))
                    batch = {}
            start = answer.next
        return is_applied

    def _apply(self, buckets: dict[str, dict[str, ServerReport | None]], asked_at: float) -> bool:
        results = [mirror.apply_bucket(self._name, name, reports, asked_at) for name, reports in buckets.items()]
        return all(results)

    def _record_up(self, state: CellState) -> None:
        CellRow.change({"name": self._name}, reported_sites=msgspec.to_builtins(state.sites))
        if CellRow.where("name = ? AND error IS NOT NULL", self._name):
            CellRow.change({"name": self._name}, error=None, changed_at=now())
            remote_servers.set_reachable(self._name, True)
            signals.send(signal_of(self._name))

    def _record_down(self, reason: str) -> bool:
        """Mark the cell and its servers as unreachable. Return whether the link was up before."""
        if not CellRow.change({"name": self._name, "error": None}, error=reason, changed_at=now()):
            CellRow.update(error=reason).where(CellRow.name == self._name, CellRow.error != reason).execute()
            return False
        remote_servers.set_reachable(self._name, False)
        return True
