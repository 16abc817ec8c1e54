"""Ending operations from outside: by a cancel, or because a newer one supersedes them.

All functions run inside a transaction of `Store.write`, and only change rows. The engine that runs the operation, in
whatever process, sees the change and ends its calls.
"""

from __future__ import annotations

from typing import Any

from nova0.controller.conductor import kinds, signals
from nova0.controller.db.base_table import now, placeholders
from nova0.controller.db.operation_tables import UNFINISHED, OperationRow
from nova0.controller.errors import Conflict, NotFound


def cancel(uuid: str, reason: str) -> None:
    """Have an operation undo what it did. Raises NotFound; Conflict where it is over, has no way back, or is past its
    point of no return."""
    row = OperationRow.one("uuid", uuid)
    if row is None:
        raise NotFound.of("Operation", uuid)
    if row.state not in UNFINISHED:
        raise Conflict(f"Operation {uuid} is {row.state} already.")
    if row.past_return:
        raise Conflict(f"Operation {uuid} can't be cancelled any more: it has reached step {row.step}.")
    if not _can_turn_back(row):
        raise Conflict(f"Operation {uuid} can't be cancelled: {row.kind} operations cannot be rolled back.")
    turn_back(row, reason)


def supersede(
    subject: str, by: str, before: int | None = None, states: tuple[str, ...] = UNFINISHED, spared: tuple[str, ...] = ()
) -> list[str]:
    """End all other operations on a subject that are in one of `states` (only those recorded before the row of that
    number; none of the `spared` kinds); returns their uuids. One that has begun and has a way back is cancelled, and so
    is not over yet. The others fail at once, with the actions their users see: their owners find their fence lost."""
    others = OperationRow.where(
        f"subject = ? AND uuid <> ? AND state IN {placeholders(len(states))}", subject, by, *states
    )
    uuids = [row.uuid for row in others if row.kind not in spared and (before is None or row.id < before)]
    reason = f"superseded by {by}"
    for uuid in uuids:
        row = OperationRow.known("uuid", uuid)  # the end of the one before may have woken it
        if row.fence and _can_turn_back(row):
            turn_back(row, reason)
            continue
        OperationRow.change({"uuid": uuid}, state="failed", fence=row.fence + 1, error=reason, finished_at=now())
        kinds.hooks_for(row).record_failure(row, reason)
        cancel_children(uuid, reason)
        signals.ended(uuid, "failed", reason)
        wind_up(row, reason)
    return uuids


def wind_up(row: OperationRow, error: str | None) -> None:
    """An operation ends, in whatever way: it is notified, and its secrets go."""
    kind = kinds.hooks_for(row)
    if error is not None:
        kind.abandoned(row)
    if "secret" in row.data:
        OperationRow.change({"uuid": row.uuid}, data={key: row.data[key] for key in row.data if key != "secret"})
    if row.taken_at is None:
        kind.send_notification(row, "start")
    kind.send_notification(row, "end" if error is None else "error", error)


def turn_back(row: OperationRow, reason: str) -> None:
    """An operation is to be cancelled at its next boundary. Where it waits that is now, or when its child has gone
    back."""
    if row.state == "undoing":
        return
    columns: dict[str, Any] = {"not_before": 0.0}
    if row.waits_for in cancel_children(row.uuid, reason):
        columns = {}
    elif row.state == "waiting":
        columns |= {"state": "ready", "waits_for": None}
    OperationRow.change({"uuid": row.uuid}, cancel=row.cancel or reason, **columns)
    signals.work_recorded()


def cancel_children(uuid: str, reason: str) -> list[str]:
    """What an operation has others do for it turns back; returns their uuids. A child that can't runs to its end."""
    children = OperationRow.select().where(OperationRow.parent == uuid, OperationRow.state.in_(UNFINISHED))
    turning = [child for child in children if _can_turn_back(child)]
    for child in turning:
        turn_back(child, reason)
    return [child.uuid for child in turning]


def _can_turn_back(row: OperationRow) -> bool:
    kind = kinds.known().get(row.kind)
    return kind is not None and bool(kind.undo or kind.cancellable) and not row.past_return
