"""Adds records and gives them their results. Call these functions in the transaction of the change itself."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Any, NamedTuple

from nova0.controller.db.activity import retention, subjects
from nova0.controller.db.activity.subjects import Subject
from nova0.controller.db.activity.table import DONE, RUNNING, SYSTEM, USER, ActivityRow
from nova0.controller.db.base_table import Table, now, write_watcher
from nova0.objects.fields import one_line

MAX_TEXT_LENGTH, MAX_DETAIL_LENGTH = 255, 500
_BOOKKEEPING = {"activity", "debt", "fact", "lease", "operation", "outbox"}
_UNLISTED_OPERATIONS = {"volume.drop_copy"}


class Actor(NamedTuple):
    """`project_id` is the project of a user's token."""

    kind: str = SYSTEM
    name: str = ""
    user_id: str = ""
    project_id: str = ""


@dataclass(kw_only=True)
class Work:
    """A request, a local command or a run of a task, as the records of its transactions describe it."""

    actor: Actor = field(default_factory=Actor)
    action: str = ""  # Without an action, only operations and calls of `add` are recorded.
    subject: Subject = field(default_factory=Subject)
    cause: str = ""
    request: str = ""
    request_id: str = ""
    is_private: bool = False
    part_of: str = ""  # The record of this operation supplies the actor and the cause.
    result: str = DONE
    started_at: float = field(default_factory=now)


class Transaction:
    """Watches the statements of one transaction of some work."""

    def __init__(self, work: Work) -> None:
        self.work, self.subject = work, work.subject
        self.has_changes = False
        self.is_recorded = False  # `add` was called, so the transaction needs no general record.
        self._created: list[Table] = []
        self._is_looked_up = False

    def before_delete(self) -> None:
        if self.work.action and not self._is_looked_up:
            self.subject, self._is_looked_up = subjects.looked_up(self.subject), True

    def wrote(self, table: type[Table], is_visible: bool) -> None:
        """Note a change. A task also writes times and counters while it is idle, which clients do not see."""
        if self.work.actor.kind != SYSTEM or (is_visible and table._meta.table_name not in _BOOKKEEPING):  # type: ignore[attr-defined]
            self.has_changes = True

    def created(self, row: Table) -> None:
        if self.work.action and not self.subject.id:
            self._created.append(row)

    def found_subject(self) -> Subject:
        if not self.subject.id:
            return subjects.among(self.subject, self._created)
        return self.subject if self._is_looked_up else subjects.looked_up(self.subject)


def add(
    action: str, subject: Subject, *, actor: Actor | None = None, is_private: bool = False, **columns: Any
) -> ActivityRow:
    """Record something that the current work has done, instead of the general record that the work would get."""
    transaction = write_watcher.get()
    work = transaction.work if isinstance(transaction, Transaction) else Work()
    if isinstance(transaction, Transaction):
        transaction.is_recorded = True
    actor, cause = actor or work.actor, work.cause
    if work.part_of and (whole := ActivityRow.one("operation_id", work.part_of)):
        actor = Actor(whole.actor_kind, whole.actor, whole.user_id, whole.project_id)
        cause = whole.cause or whole.action
    values = {"cause": cause, "request": work.request, "request_id": work.request_id, "result": DONE} | columns
    values |= {"action": action, "actor_kind": actor.kind, "actor": actor.name, "user_id": actor.user_id}
    values |= columns_of(subject, actor, is_private)
    if values["result"] != RUNNING:
        values["finished_at"] = now()
    row = ActivityRow.create(**_cleaned(values))
    retention.after_insert(row)
    return row


def columns_of(subject: Subject, actor: Actor, is_private: bool) -> dict[str, Any]:
    """Return the columns of a subject. A user's record counts against the user's project, whatever it concerns."""
    project_id = actor.project_id if actor.kind == USER else subject.project_id
    name = subject.name if subject.project_id in ("", project_id) else ""  # It must not leak to another project.
    columns = {"subject_kind": subject.kind, "subject_id": subject.id, "subject": name}
    return _cleaned(columns | {"project_id": project_id, "is_private": is_private})


def operation_began(row: Any) -> None:
    """Record a new row of the table `operation`, unless it is a part whose result its parent reports."""
    if row.parent or row.kind in _UNLISTED_OPERATIONS:
        return
    transaction, data = write_watcher.get(), row.data if isinstance(row.data, dict) else {}
    is_private = False
    if row.subject_kind == "workflow":
        action, server_id = row.kind, data.get("server_id") or ""
        subject = Subject("server" if server_id else "", server_id, data.get("label") or "")
        is_private = isinstance(transaction, Transaction) and transaction.work.is_private
    else:
        kind = "update_disk" if data.get("is_update") else row.kind
        action, subject = kind if "." in kind else f"{row.subject_kind}.{kind}", Subject(row.subject_kind, row.subject)
    running = {"result": RUNNING, "operation_id": row.uuid, "request_id": row.request_id}
    add(action, subjects.looked_up(subject), is_private=is_private, **running)


def end(operation_id: str, result: str, detail: str | None = None) -> None:
    """Give the record of an operation or a backup job its result."""
    columns = _cleaned({"result": result, "detail": detail or "", "finished_at": now()})
    ActivityRow.change({"operation_id": operation_id}, **columns)


def _cleaned(values: dict[str, Any]) -> dict[str, Any]:
    return {
        name: one_line(value)[: MAX_DETAIL_LENGTH if name == "detail" else MAX_TEXT_LENGTH]
        if value and isinstance(value, str)
        else value
        for name, value in values.items()
    }
