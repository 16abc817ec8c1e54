"""Records the work of a greenlet inside the transactions that this work makes anyway."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from functools import partial
from typing import Any, TypeVar

import gevent

from nova0.controller.db.activity import records
from nova0.controller.db.activity.records import MAX_DETAIL_LENGTH, Transaction, Work
from nova0.controller.db.activity.table import FAILED, FORWARDED, SYSTEM, ActivityRow
from nova0.controller.db.base_table import now, write_watcher
from nova0.controller.db.store import Store, StoreUnavailable, after_commit, around_write
from nova0.controller.errors import ApiError
from nova0.objects.fields import one_line

T = TypeVar("T")
RETRY_S, MAX_RETRIES = 10.0, 360  # A result is corrected later if the database is not writable.
_UNKNOWN_OUTCOME = (500, 502, 504)  # With any other status, a request without a commit has changed nothing.
# These tasks only carry out changes that have their own records. The operations that they begin are still recorded.
_FOLLOWING_TASKS = (
    "announce changed networks",
    "clean up the ",
    "conductor.run_backup_plans",
    "conductor.update_dns_statuses",
    "remove deleted images",
    "send alerts",
    "start operations",
    "start the backups of the cloud",
    "synchronize cell ",
    "update the names on the LAN",
)
_CAUSES = {
    "conductor.end_expired_servers": "expiry",
    "conductor.run_backup_plans": "backup-plan",
    "evacuate ": "automatic-evacuation",
    "start the backups of the cloud": "backup-plan",
}


class Recording:
    """The state of one piece of work. It gets one general record, unless its transactions add their own."""

    def __init__(self, work: Work) -> None:
        self.work = work
        self.error = ""
        self.is_external = False  # The work changes something outside the database, so it is always recorded.
        self.has_transaction = False
        self._row: ActivityRow | None = None
        self._has_own_records = False

    def wrap(self, closure: Callable[[], T]) -> Callable[[], T]:
        self.has_transaction = True
        return partial(self._run, closure)

    def forwarded(self, status: int, *, is_asynchronous: bool = False) -> None:
        """Note the answer of another cloud or service, which alone learns the outcome of asynchronous work."""
        self.is_external = status < 400 or status in _UNKNOWN_OUTCOME
        if status >= 400:
            self.error = f"HTTP {status}"
        elif status == 202 or is_asynchronous:
            self.work.result = FORWARDED

    def failed(self, error: Exception) -> None:
        """Note a failure. The message of a person's error is left out, because it can quote the request."""
        if isinstance(error, ApiError):
            self.error = f"HTTP {error.code} {error.error_code}"
            self.is_external = self.is_external or error.code in _UNKNOWN_OUTCOME
        else:
            message = getattr(error, "message", "") if self.work.actor.kind == SYSTEM else ""
            self.error = str(message or type(error).__name__)

    def finish(self, store: Store) -> None:
        """Write what the work's own transactions could not know. Most work needs no further commit."""
        if self._has_own_records or not self.work.action:
            return
        if (row := self._row) and self._outcome()["result"] != row.result:
            change = partial(ActivityRow.change, {"id": row.id}, finished_at=now(), **self._outcome())
            if store.unavailable or not _written(store, change):
                gevent.spawn(_retry, store, change)
        elif not row and self.is_external and not store.unavailable:
            _written(store, partial(self._run, lambda: None, is_forced=True))

    def _outcome(self) -> dict[str, str]:
        detail = one_line(self.error)[:MAX_DETAIL_LENGTH]
        return {"result": FAILED if self.error else self.work.result, "detail": detail}

    def _run(self, closure: Callable[[], T], *, is_forced: bool = False) -> T:
        transaction = Transaction(self.work)
        before = write_watcher.set(transaction)
        try:
            result = closure()
            if transaction.is_recorded:
                self._drop_general_record()
            elif self.work.action and not self._has_own_records and (transaction.has_changes or is_forced):
                self._write_general_record(transaction)
            return result
        finally:
            write_watcher.reset(before)

    def _drop_general_record(self) -> None:
        if self._row and not self._has_own_records:
            ActivityRow.delete().where(ActivityRow.id == self._row.id).execute()
        after_commit(partial(setattr, self, "_has_own_records", True))

    def _write_general_record(self, transaction: Transaction) -> None:
        work, row = self.work, self._row
        if row is None:
            columns: dict[str, Any] = {"started_at": work.started_at, **self._outcome()}
            row = records.add(work.action, transaction.found_subject(), is_private=work.is_private, **columns)
            after_commit(partial(setattr, self, "_row", row))
        elif not row.subject_id and (subject := transaction.found_subject()).id:
            ActivityRow.change({"id": row.id}, **records.columns_of(subject, work.actor, work.is_private))
            after_commit(partial(setattr, row, "subject_id", subject.id))


def _written(store: Store, closure: Callable[[], object]) -> bool:
    with suppress(StoreUnavailable):  # The store has logged the cause.
        store.write(closure)
        return True
    return False


def _retry(store: Store, closure: Callable[[], object]) -> None:
    with suppress(RuntimeError):  # The store was closed.
        for _ in range(MAX_RETRIES):
            gevent.sleep(RETRY_S)
            if _written(store, closure):
                return


@contextmanager
def recorded(store: Store, work: Work) -> Iterator[Recording]:
    """Record the changes that this greenlet makes in the block. An exception is the work's result, and passes."""
    recording = Recording(work)
    before = around_write.set(recording.wrap)
    try:
        yield recording
    except Exception as error:
        recording.failed(error)
        raise
    except BaseException:  # The greenlet is being killed, so it must not wait for the store.
        work.action = ""
        raise
    finally:
        around_write.reset(before)
        recording.finish(store)


@contextmanager
def task_run(store: Store, name: str, causes: list[str]) -> Iterator[None]:
    """Record one run of a background task if it changes anything. `causes` collects the errors that it survives."""
    cause = next((cause for start, cause in _CAUSES.items() if name.startswith(start)), "")
    work = Work(action="" if name.startswith(_FOLLOWING_TASKS) else "task.run", cause=cause or name)
    with recorded(store, work) as recording:
        yield
        recording.error = causes[0] if causes else ""


def continue_operation(uuid: str) -> None:
    """Attribute the operations that this greenlet begins from now on to the actor of another operation."""
    around_write.set(Recording(Work(part_of=uuid)).wrap)
