"""Runs the periodic tasks of the services, and the hourly maintenance of the database."""

from __future__ import annotations

import logging
from pathlib import Path

import gevent
from oslo_config import cfg

from nova0.config import CONF, declare
from nova0.controller import hooks
from nova0.controller.db import ageing
from nova0.controller.db.activity import retention
from nova0.controller.db.slow_clock import SlowClock
from nova0.controller.db.sql import leases
from nova0.controller.db.store import Store
from nova0.controller.notifications import outbox
from nova0.controller.specs import registry
from nova0.controller.specs.model import Every, ServiceSpec
from nova0.system.tasks import RUN_LIMIT_S, Tasks

log = logging.getLogger(__name__)
DAY_S = 86_400.0
EVERY_S = 3600.0
FIRST_S = 60.0  # after a start there is other work
PAUSE_S = 0.05  # between two pieces, for others to be served

declare(
    [
        cfg.IntOpt(
            "deleted_rows_days",
            default=90,
            min=0,
            help="Days after which deleted servers (with their actions and faults), images and flavors are purged from "
            "the database. Data needed by usage reports and by hosts that were offline is kept. 0: never. See "
            "`nova0 manage db purge`.",
        )
    ]
)


class Upkeep:
    def __init__(self, store: Store, state_dir: Path, tasks: Tasks | None = None) -> None:
        self._store, self._state_dir, self._tasks = store, state_dir, tasks or Tasks()
        self.clock = SlowClock()
        self._greenlets: list[gevent.Greenlet] = []

    def start(self) -> None:
        self._greenlets = [gevent.spawn_later(FIRST_S, self._keep)]
        for spec in registry.specs():
            self._greenlets += [
                gevent.spawn_later(min(FIRST_S, task.seconds), self._repeat, spec, task) for task in spec.periodic
            ]

    def stop(self) -> None:
        for greenlet in self._greenlets:
            greenlet.kill()

    def once(self) -> None:
        """Run every periodic task and the maintenance now."""
        for spec in registry.specs():
            for task in spec.periodic:
                self._run(spec, task)
        self._maintain()

    def _repeat(self, spec: ServiceSpec, task: Every) -> None:
        while True:
            self._run(spec, task)
            gevent.sleep(task.seconds)

    def _run(self, spec: ServiceSpec, task: Every) -> None:
        """Run a task unless its service is unused. A failure is logged, and affects no other task."""
        try:
            with self._tasks.run(task.function.replace(":", "."), max(task.seconds, RUN_LIMIT_S)):
                has_files = any((self._state_dir / data.directory.path).exists() for data in spec.data)
                if has_files or self._store.read(lambda: hooks.is_used(spec)):
                    registry.resolve(task.function)(self._store, self._state_dir)
        except Exception:
            log.exception("the periodic task %s failed; retrying in %g s", task.function, task.seconds)

    def _maintain(self) -> None:
        """Purge the rows that were deleted long ago, and return the file's free pages."""

        def look() -> float:
            self._store.clock.keep()
            return self.clock.now()

        believed = self._store.write(look)
        while self._store.write(lambda: outbox.expire(believed)):
            gevent.sleep(PAUSE_S)
        retention.expire(self._store, believed, lambda: gevent.sleep(PAUSE_S))
        if CONF.deleted_rows_days:
            purge = ageing.Purge(believed - CONF.deleted_rows_days * DAY_S)
            removed = purge.run(self._store, lambda: gevent.sleep(PAUSE_S))
            if removed.total():
                counts = ", ".join(f"{number} {name}" for name, number in removed.items() if number)
                log.info("purged rows deleted over %s days ago: %s", CONF.deleted_rows_days, counts)
        ageing.give_back(self._store, lambda: gevent.sleep(PAUSE_S))

    def _is_due(self) -> bool:
        """In a transaction: no controller on this store has begun it within the hour."""
        moment = self._store.clock.now()
        return leases.take("upkeep", "", moment + EVERY_S - FIRST_S, ended_by=moment)

    def _keep(self) -> None:
        while True:
            try:
                with self._tasks.run("maintain the database", EVERY_S):
                    if self._store.write(self._is_due):
                        self._maintain()
            except Exception:
                log.exception("database maintenance failed; retrying in an hour")
            gevent.sleep(EVERY_S)
