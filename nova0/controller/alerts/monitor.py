"""Runs all health checks on the leader at intervals, records since when each issue exists, and sends the alerts."""

from __future__ import annotations

import logging
from collections.abc import Mapping
from contextlib import suppress

import gevent
import msgspec

from nova0.alerting import alerter
from nova0.alerting.alerter import Alerter, Destination, State
from nova0.alerting.message import Item
from nova0.alerting.tracker import Record
from nova0.controller.alerts import activity, service
from nova0.controller.db.operation_tables import FactRow
from nova0.controller.db.store import StoreUnavailable
from nova0.controller.errors import ApiError
from nova0.controller.health import issues, machines, tasks
from nova0.controller.health.issues import Issue
from nova0.controller.hosts import shutdowns
from nova0.controller.identity.credentials import Vault
from nova0.controller.services import Services
from nova0.objects.fields import one_line
from nova0.system.tasks import Tasks

LOG = logging.getLogger(__name__)
MAX_PER_CHECK = 200  # One more issue stands for all further issues of a check.
MAX_TEXT_LENGTH = 500


class Monitor:
    """`host` is the name of this machine, which signs the messages."""

    def __init__(self, services: Services, host: str, watched: Tasks) -> None:
        self._services, self._store, self._host, self._tasks = services, services.store, host, watched
        self._alerter: Alerter | None = None
        self._destinations: list[Destination] = []
        self._greenlet = gevent.Greenlet(self._run)

    def start(self) -> None:
        self._greenlet.start()

    def stop(self) -> None:
        self._greenlet.kill()
        if self._alerter:
            self._alerter.stop()

    def poll(self) -> None:
        """Run the checks once. Without the database, the last known issues and destinations stay in effect."""
        if self._alerter is None:
            self._alerter = Alerter(self._host, self._store.read(_load), self._save)
        found: list[Item] | None
        try:
            self._destinations = self._read_destinations()
            found, expected = self._find(self._alerter)
        except StoreUnavailable:
            known = [one for one in self._alerter.issues if one.check != "database"]
            found, expected = (
                [*_items("database", tasks.database(self._services), self._alerter.records), *known],
                set(),
            )
        self._alerter.update(self._destinations, found, expected)

    def _run(self) -> None:
        while True:
            gevent.sleep(alerter.POLL_INTERVAL_S)
            try:
                with self._tasks.run("send alerts"):
                    self.poll()
            except Exception:
                LOG.exception("following the health issues failed; retrying")

    def _find(self, known: Alerter) -> tuple[list[Item] | None, set[str]]:
        """Return the issues, or None while hosts may still be starting, and the IDs of those that are expected."""
        if machines.awaits_hosts(self._services):
            return None, set()
        stopped, found, expected = self._store.read(shutdowns.recorded), [], set()
        for check, some in issues.find(self._services).items():
            found += (items := _items(check, some, known.records))
            if any(one.key == issues.CHECK_FAILED for one in some):  # Its earlier issues have not ended.
                found += [one for one in known.issues if one.check == check and one.id != items[0].id]
            rebooting = () if check == "liveness" else stopped  # That check has its own time limit for them.
            pairs = zip(items, some, strict=False)
            expected |= {item.id for item, one in pairs if one.is_expected or one.host in rebooting}
        return found, expected

    def _read_destinations(self) -> list[Destination]:
        vault = Vault(self._services.state_dir)

        def opened(sealed: str) -> str | None:
            with suppress(ApiError):  # The key is damaged, so each delivery fails and says so.
                return vault.opened(sealed)
            return None

        return [
            Destination(
                row.id, row.name, opened(row.sealed_url), row.heartbeat_s, row.muted_until, row.reminds, row.tested_at
            )
            for row in self._store.read(service.listed)
        ]

    def _save(self, state: State) -> bool:
        facts = {issues.RECORDS_FACT: state.records, service.DELIVERIES_FACT: state.deliveries}
        values = msgspec.to_builtins(facts)
        current = msgspec.convert(values[issues.RECORDS_FACT], dict[str, Record])

        def save() -> None:
            activity.record_changes(issues.records(), current)
            for name, value in values.items():
                FactRow.put(name=name, value=value)

        try:
            self._store.write(save)
        except StoreUnavailable:  # The store has logged the cause, and the next poll reports it.
            return False
        return True


def _load() -> State:
    return State(records=issues.records(), deliveries=service.deliveries())


def _items(check: str, found: list[Issue], known: Mapping[str, Record]) -> list[Item]:
    if more := found[MAX_PER_CHECK:]:
        found = [
            *found[:MAX_PER_CHECK],
            Issue("controller", f"more issues: {len(more)}", "run `nova0 doctor`", key="more"),
        ]
    return [
        Item(
            id=id,
            check=check,
            host=one_line(one.host),
            what=one_line(one.what)[:MAX_TEXT_LENGTH],
            remedy=one_line(one.remedy)[:MAX_TEXT_LENGTH],
            server=one.server,
            title=one_line(one.title)[:MAX_TEXT_LENGTH],
            key=key,
        )
        for (id, key), one in zip(issues.identities(check, found, known), found, strict=True)
    ]
