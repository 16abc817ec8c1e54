"""Runs the jobs on the leader, each in a child process that ends when the controller does."""

from __future__ import annotations

import logging
import subprocess
import sys
from contextlib import ExitStack, closing, suppress
from functools import partial
from typing import cast

import gevent
import msgspec
from gevent.event import Event

from nova0.config import CONF
from nova0.controller.backups import jobs, plans, points
from nova0.controller.backups.tables import JobRow, PlanRow
from nova0.controller.db import slow_clock
from nova0.controller.db.store import StoreUnavailable, Topic
from nova0.controller.health import machines
from nova0.controller.services import Services
from nova0.objects.backup_plan import JobKind, Order, Report, Update
from nova0.system.tasks import Tasks
from nova0.system.threads import Mailbox

LOG = logging.getLogger(__name__)
POLL_INTERVAL_S = 30.0
STARTING_POLL_INTERVAL_S = 1.0
WORKER = (sys.executable, "-P", "-m", "nova0.processes.backups.worker")


class Runner:
    """Runs one backup or test at a time, and beside it one restore. A test gives way to what a person has requested."""

    def __init__(self, services: Services, tasks: Tasks) -> None:
        self._services, self._store, self._tasks = services, services.store, tasks
        self._running: dict[str, gevent.Greenlet] = {}
        self.worker_pids: set[int] = set()  # The calls of these processes on the local socket are not a person's.
        self._changed = Event()
        self._greenlet = gevent.Greenlet(self._loop)

    def start(self) -> None:
        self._greenlet.start()

    def stop(self) -> None:
        gevent.killall([self._greenlet, *self._running.values()])

    def _loop(self) -> None:
        with closing(Mailbox(lambda _: self._changed.set())) as mailbox:
            self._store.subscribe(Topic.BACKUPS, mailbox.post)
            while True:
                self._changed.clear()
                interval_s = POLL_INTERVAL_S
                try:
                    with self._tasks.run("start the backups of the cloud"):
                        interval_s = self._poll()
                except StoreUnavailable:  # The store has logged the cause.
                    pass
                except Exception:
                    LOG.exception("starting the backups of the cloud failed; retrying")
                self._changed.wait(interval_s)

    def _poll(self) -> float:
        """Start and stop jobs, and return the time until the next poll."""
        if not self._running and not self._store.read(lambda: len(plans.listed())):
            return POLL_INTERVAL_S
        if machines.awaits_hosts(self._services):
            return STARTING_POLL_INTERVAL_S
        if self._store.read(jobs.due):
            self._store.write(lambda: [jobs.enqueue(*one) for one in jobs.due()])
        alive = {id for id, greenlet in self._running.items() if not greenlet.dead}
        unfinished = self._store.read(jobs.unfinished)
        if lost := [job for job in unfinished if job.state == "running" and job.uuid not in alive]:
            for job in lost:
                self._store.write(partial(jobs.interrupted, job))
            return 0.0
        wanted = {job.uuid: job for job in _choose(unfinished)}
        for id in self._running.keys() - wanted.keys():
            self._running.pop(id).kill()
            self._store.write(partial(jobs.requeue, id))
        for id in wanted.keys() - alive:
            self._store.write(partial(jobs.begin, wanted[id]))
            self._running[id] = gevent.spawn(self._run, wanted[id])
            self._running[id].link(lambda _: self._changed.set())
        return POLL_INTERVAL_S

    def _run(self, job: JobRow) -> None:
        try:
            error = self._run_worker(job)
        except StoreUnavailable:  # The next poll treats the job as interrupted.
            return
        except OSError as cause:
            error = f"the job could not be started: {cause}"
        if error:
            with suppress(StoreUnavailable):
                self._store.write(partial(jobs.record, job, Update(report=Report(errors=[error]))))

    def _run_worker(self, job: JobRow) -> str:
        """Return an error if the job ends without a report."""
        if (order := self._store.read(lambda: self._order(job))) is None:
            return "the plan's secrets cannot be decrypted: set its destination again with `nova0 backup-plan set PLAN`"
        process = subprocess.Popen(WORKER, stdin=subprocess.PIPE, stdout=subprocess.PIPE, start_new_session=True)
        assert process.stdin and process.stdout
        self.worker_pids.add(process.pid)
        with ExitStack() as stack, process.stdin, process.stdout:  # The worker ends when its input is closed.
            stack.callback(self.worker_pids.discard, process.pid)
            process.stdin.write(msgspec.json.encode(order) + b"\n")
            process.stdin.flush()
            for line in process.stdout:
                if not line.endswith(b"\n"):
                    break
                update = msgspec.json.decode(line, type=Update)
                self._store.write(partial(jobs.record, job, update))
                if update.report:
                    outcome = "; ".join(filter(None, [update.report.summary, *update.report.errors[:3]]))
                    LOG.info("plan %s: the %s has ended: %r", job.plan_id[:8], job.kind, outcome)
                    return ""
        return f"the job's process ended with status {process.wait()}: see the controller's log"

    def _order(self, job: JobRow) -> Order | None:
        plan, state_dir = PlanRow.one("id", job.plan_id), self._services.state_dir
        if plan is None or (access := plans.access_of(plan, state_dir)) is None:
            return None
        test = jobs.last(plan, "test")
        return Order(
            kind=cast(JobKind, job.kind),
            state_dir=str(state_dir),
            config_files=list(CONF.config_file),
            access=access,
            settings=plan.settings,
            known_backups=points.known_backups(plan),
            trusts_clock=abs(slow_clock.lag_s()) <= jobs.DAY_S,
            plan_created_at=plan.created_at,
            scheduled_backups=jobs.scheduled_backups(job),
            restore=job.restore,
            test_scope="due" if job.cause == "schedule" else "next" if job.cause == "sample" else "full",
            rotation=test.report.rotation if test else None,
            failed=list(jobs.faults(test)) if test else [],
        )


def _choose(unfinished: list[JobRow]) -> list[JobRow]:
    """Return the jobs that should run now."""
    ordered = sorted(unfinished, key=lambda job: job.state != "running")
    if any(job.kind != "test" and job.cause in ("request", "joined") for job in ordered):
        ordered = [job for job in ordered if job.kind != "test"]
    restores = [job for job in ordered if job.kind == "restore"]
    return restores[:1] + [job for job in ordered if job.kind != "restore"][:1]
