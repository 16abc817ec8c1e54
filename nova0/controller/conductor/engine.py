"""Takes up recorded operations and has each run to its end, through any number of restarts.

An operation is taken up by raising its fence; every later write compares it. So an owner that was
thought dead, or whose operation was superseded, can change nothing any more (`FenceLost`).
Of the operations on one subject the store lets one be at work (the index `operation_at_work`).
"""

from __future__ import annotations

import logging
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial

import gevent
import peewee
from gevent.event import Event
from gevent.pool import Pool

from nova0.controller.conductor import cancellation, kinds
from nova0.controller.conductor.base import AT_ONCE, FenceLost, Operation, OperationContext, call_context
from nova0.controller.conductor.execution import LEASE_S, NEVER, Execution, end_in_fault
from nova0.controller.db.activity import recording
from nova0.controller.db.base_table import placeholders
from nova0.controller.db.operation_tables import AT_WORK, UNFINISHED, OperationRow
from nova0.controller.db.sql.connection import DATABASE
from nova0.controller.db.store import StoreUnavailable, Topic
from nova0.controller.traces.recorder import Recorder
from nova0.log import request as log_request
from nova0.system.threads import Mailbox

log = logging.getLogger(__name__)

LOOK_S = 1.0  # how often the store is read for operations whose time has come
CALM_LOOK_S = 10.0  # where none is unfinished: another controller's may be, whose process ends before it takes them up
TAKEN_TOGETHER = 8  # they share a commit, and so do their steps
RECORD_TRIES = 10  # of a step whose end the store refuses, though it takes others
# written out, for an idle controller asks it again and again
_ANY_LEFT = f"SELECT 1 FROM operation WHERE state IN {UNFINISHED} AND not_before < ? LIMIT 1"  # noqa: S608 - our words
# This controller may take up nobody's, its own and its earlier runs', and those of others that are silent.
_DUE = f"""
    state IN {UNFINISHED} AND not_before <= ? AND uuid NOT IN {{}}
    AND (owner IS NULL OR owner = ? OR substr(owner, 1, ?) = ? OR lease_until IS NULL OR lease_until < ?)
    AND (supersedes OR NOT EXISTS (
        SELECT 1 FROM operation other
        WHERE other.subject = operation.subject AND other.id <> operation.id AND other.state IN {AT_WORK}
    ))
    ORDER BY not_before, id LIMIT ?
"""  # noqa: S608 - our words


class Engine:
    """`owner` names this controller process (host and boot number)."""

    def __init__(self, context: OperationContext, owner: str, traces: Recorder) -> None:
        self.context, self.owner, self._traces = context, owner, traces
        self._wakeup = Event()
        self._under_way: dict[str, Operation | None] = {}  # by uuid; None: just taken
        self._refused: Counter[str] = Counter()  # uuid -> how often its step could not be recorded
        self._pool = Pool(AT_ONCE)
        self._mailbox = Mailbox(self._wakeup.set)
        self._looking: gevent.Greenlet | None = None

    def start(self) -> None:
        """Take up what an earlier run left and whatever is recorded from now on."""
        self.context.store.subscribe(Topic.WORK, lambda _: self._mailbox.post())
        self._wakeup.set()
        self._looking = gevent.spawn(self._look)

    def stop(self, timeout_s: float = 5.0) -> None:
        """Stop taking up; let steps under way end; what does not end is taken up after the next start."""
        if self._looking is not None:
            self._looking.kill()
        self._pool.join(timeout=timeout_s)
        self._pool.kill()
        self._mailbox.close()

    @contextmanager
    def paused(self) -> Iterator[None]:
        """Steps under way end where they are, as in a crash, and nothing is taken up until the block ends."""
        assert self._looking is not None
        self._looking.kill()
        self._pool.kill()
        self._under_way.clear()
        try:
            yield
        finally:
            self._wakeup.set()
            self._looking = gevent.spawn(self._look)

    def cancel(self, uuid: str, reason: str) -> None:
        """Have an operation turn back: the step under way is ended if it can be, and what was done is undone. Returns
        at once. Raises NotFound; Conflict where it is over, has no way back, or is past the point of return."""
        self.context.store.write(lambda: cancellation.cancel(uuid, reason))
        self._interrupt_ended()

    def _look(self) -> None:
        renewed = checked = time.monotonic()
        calm = False
        while True:
            idle = not self._wakeup.wait(CALM_LOOK_S if calm else LOOK_S) and calm
            self._wakeup.clear()
            calm = False
            try:
                with self.context.bus.tasks.run("start operations"):
                    if idle and self.context.store.read(_all_ended):
                        calm = True
                        continue
                    if self._under_way and time.monotonic() - renewed > LEASE_S / 3:
                        renewed = time.monotonic()
                        self.context.store.write(self._renew)
                    if self._under_way and time.monotonic() - checked > LOOK_S / 2:
                        checked = time.monotonic()
                        self._interrupt_ended()
                    self._take_up(self.context.store.read_short(self._due))
                    calm = not self._under_way and self.context.store.read_short(_all_ended)
            except StoreUnavailable:  # the store has logged it, and says when it takes writes again
                gevent.sleep(LOOK_S)
            except Exception:
                log.exception("reading operations from the database failed; retrying")
                gevent.sleep(LOOK_S)

    def _take_up(self, due: list[OperationRow]) -> None:
        while due and (count := min(TAKEN_TOGETHER, AT_ONCE - len(self._pool))) > 0:
            some, due = due[:count], due[count:]
            taken = self._take(some)
            for row in taken:
                self._under_way[row.uuid] = None
                self._pool.spawn(self._drive, row)
            if not taken:  # another conductor is a step ahead in this line, and would stay so
                due.reverse()

    def _now(self) -> float:
        """By which waits and leases of operations go: not the clock of the day, which may jump."""
        return self.context.store.clock.now()

    def _renew(self) -> None:
        OperationRow.update(lease_until=self._now() + LEASE_S).where(
            OperationRow.owner == self.owner, OperationRow.uuid.in_(list(self._under_way))
        ).execute()

    def _due(self) -> list[OperationRow]:
        """What may be taken up now, and nothing else: those that never waited first, one for each subject."""
        moment, ours = self._now(), self.owner.rpartition("#")[0] + "#"
        taken = ["", *self._under_way]  # NOT IN needs at least one
        taken += [""] * (-len(taken) % 32)  # Each length of the list is another statement to compile and to cache.
        limit = min(AT_ONCE, AT_ONCE - len(self._pool) + TAKEN_TOGETHER)  # The rest of a backlog would be read in vain.
        due = OperationRow.where(
            _DUE.format(placeholders(len(taken))), moment, *taken, self.owner, len(ours), ours, moment, limit
        )
        first: dict[str, OperationRow] = {}
        for row in due:
            if row.supersedes or row.subject not in first:
                first[row.subject] = row
        # One that supersedes may have to wait for one that was left at work.
        return [*first.values(), *(row for row in due if row.state in AT_WORK and first[row.subject] is not row)]

    def _take(self, due: list[OperationRow]) -> list[OperationRow]:
        """Take them in one transaction or, where that fails, one by one. Returns those that are ours now, but for any
        that another of them has superseded."""
        moment = self._now()
        try:
            outcomes = self.context.store.write(lambda: [self._take_one(one, moment) for one in due])
        except StoreUnavailable:
            raise
        except Exception as error:  # noqa: BLE001 - _count_failed_start logs it
            if len(due) > 1:
                return [row for one in due for row in self._take([one])]
            if not isinstance(error, peewee.IntegrityError):  # else another is at work on its subject
                self._count_failed_start(due[0], error)
            return []
        ended = {uuid for _, several in outcomes for uuid in several}
        for uuid in ended:
            if operation := self._under_way.get(uuid):
                operation.interrupt()
        return [row for row, _ in outcomes if row is not None and row.uuid not in ended]

    def _count_failed_start(self, row: OperationRow, error: Exception) -> None:
        """Log that an operation could not be started or resumed, and fail it after RECORD_TRIES attempts."""
        log.error("%s of %s cannot be resumed", row.kind, row.subject, exc_info=error)
        if isinstance(error, peewee.OperationalError):  # The database is at fault, not the operation.
            return
        self._refused[row.uuid] += 1
        if self._refused[row.uuid] >= RECORD_TRIES:
            self._end_in_fault(row, f"{row.kind} cannot be resumed: {type(error).__name__}: {error}")

    def _take_one(self, due: OperationRow, moment: float) -> tuple[OperationRow | None, list[str]]:
        """In a transaction: the row as it is once it is ours (a signal or a cancel may have changed it since it was
        read), and the uuids of those that it has superseded. It waits for one that has to go back first."""
        row, kind = OperationRow.known("uuid", due.uuid), _kind(due)
        if (row.fence, row.lease_until) != (due.fence, due.lease_until) or row.state not in UNFINISHED:
            return None, []  # another controller has taken it, or is at work on it after all
        first = row.supersedes and row.step is None and row.cancel is None
        ended = kind.end_others(row) if kind and first else []
        for uuid in ended:
            if OperationRow.known("uuid", uuid).state in UNFINISHED:
                waits = {"state": "waiting", "waits_for": uuid, "not_before": NEVER, "owner": None}
                OperationRow.change({"uuid": row.uuid}, data={**row.data, "then": None}, **waits)
                return None, ended
        if row.taken_at is None:
            row.taken_at = moment
            kinds.hooks_for(row).send_notification(row, "start")
        row.fence, row.owner = row.fence + 1, self.owner
        row.state = "undoing" if row.state == "undoing" else "running"
        ours = {"owner": row.owner, "fence": row.fence, "state": row.state, "lease_until": moment + LEASE_S}
        OperationRow.change({"uuid": row.uuid}, waits_for=None, taken_at=row.taken_at, **ours)
        return row, ended

    def _interrupt_ended(self) -> None:
        """Of what is under way here, that which was cancelled or superseded in the store, by whomever."""
        ended = OperationRow.select().where(
            OperationRow.uuid.in_(list(self._under_way)),
            OperationRow.cancel.is_null(False) | (OperationRow.state == "failed"),
        )
        for row in self.context.store.read(lambda: list(ended)):
            if operation := self._under_way.get(row.uuid):
                operation.interrupt()

    def _drive(self, row: OperationRow) -> None:
        log_request.set(call_context(row))
        recording.continue_operation(row.parent or row.uuid)
        try:
            kind = _kind(row)
            if kind is None:
                self._end_in_fault(row, f"unknown operation {row.kind!r}: it was recorded by a newer version of nova0")
                return
            operation = self._under_way[row.uuid] = kind(row, self.context)
            row.step = row.step or operation.steps[0]
            with self._traces.operation(row):
                Execution(operation, self._now).run()
            self._refused.pop(row.uuid, None)
        except FenceLost:
            log.info("%s of %s was taken over or superseded", row.kind, row.subject)
        except gevent.GreenletExit:
            raise
        except StoreUnavailable:  # taken up again, at the step that was recorded last
            gevent.sleep(LOOK_S)
        except Exception as error:
            self._refused[row.uuid] += 1
            log.exception("%s of %s: step %s could not be recorded", row.kind, row.subject, row.step)
            if isinstance(error, peewee.OperationalError) and self._refused[row.uuid] < RECORD_TRIES:
                gevent.sleep(LOOK_S)
            else:
                self._end_in_fault(row, f"{row.kind} cannot be recorded: {type(error).__name__}: {error}")
        finally:
            self._under_way.pop(row.uuid, None)
            self._wakeup.set()

    def _end_in_fault(self, row: OperationRow, message: str) -> None:
        self._refused.pop(row.uuid, None)
        for clean_up in (True, False):  # The fault that stops an operation can stop its cleanup, too.
            try:
                self.context.store.write(partial(end_in_fault, row, message, clean_up=clean_up))
                return
            except Exception as error:
                log.exception("%s of %s could not be marked as failed; retrying", row.kind, row.subject)
                if isinstance(error, StoreUnavailable | peewee.OperationalError):
                    break
        gevent.sleep(LOOK_S)


def _kind(row: OperationRow) -> type[Operation] | None:
    """None for one that a later nova0 recorded."""
    return kinds.known().get(row.kind)


def _all_ended() -> bool:
    """No operation is left for anybody, but for those that wait for a signal alone."""
    return not DATABASE.rows(_ANY_LEFT, (NEVER,))
