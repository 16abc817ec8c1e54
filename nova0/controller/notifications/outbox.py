"""The outbox: a notification is a row, written in the transaction of what it is about. Inside a store closure.

Its id is one more than the highest there is, and not a sequence's: so ids have no gaps and are in the order of their
commits, and a reader that has seen one has seen all below it.
"""

from __future__ import annotations

import datetime
from collections.abc import Callable
from typing import Any

import msgspec
from oslo_config import cfg

from nova0.config import CONF, declare
from nova0.controller.db.base_table import new_id, now
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.db.operation_tables import OperationRow, OutboxRow
from nova0.controller.db.sql.connection import DATABASE
from nova0.controller.db.store import Topic, notify
from nova0.controller.notifications import payloads
from nova0.controller.notifications.payloads import Payload

declare([cfg.IntOpt("notification_days", default=7, min=1, help="Days for which notifications are kept for replay.")])

PIECE = 50  # rows read or removed at once
_ADD = (
    "INSERT INTO outbox (id, event_type, project_id, payload, created_at) "
    "VALUES ((SELECT coalesce(max(id), 0) + 1 FROM outbox), ?, ?, ?, ?)"
)
_RANGE = "SELECT (SELECT min(id) FROM outbox), (SELECT max(id) FROM outbox)"


def of_operation(
    row: OperationRow, event: str, payload: Callable[[InstanceRow, dict[str, Any]], Payload], error: str | None
) -> None:
    """Add the notification `instance.EVENT` for an operation on a server."""
    if (server := InstanceRow.one("uuid", row.subject)) is not None:
        name, version, more = payload(server, row.data)
        fault = None if error is None else payloads.fault(error, row.step or "", row.kind)
        asked = {
            "request_id": row.request_id,
            "action_initiator_user": row.user_id,
            "action_initiator_project": row.project_id,
        }
        add(
            f"instance.{event}",
            server,
            (name, version, {"fault": fault, **asked, **more}),
        )


def add(event_type: str, server: InstanceRow, payload: Payload) -> None:
    name, version, more = payload
    data = payloads.versioned(name, version, **payloads.instance(server), **more)
    write(event_type, f"nova-compute:{server.host or ''}", server.project_id, data)


def write(event_type: str, publisher: str, project_id: str, payload: dict[str, Any]) -> None:
    at = now()
    message = {
        "message_id": new_id(),
        "publisher_id": publisher,
        "event_type": event_type,
        "priority": "ERROR" if event_type.endswith(".error") else "INFO",
        "timestamp": f"{datetime.datetime.fromtimestamp(at, datetime.UTC):%Y-%m-%d %H:%M:%S.%f}",
        "payload": payload,
    }
    DATABASE.execute_sql(_ADD, (event_type, project_id, msgspec.json.encode(message).decode(), at))
    notify(Topic.NOTIFICATIONS)


def kept() -> tuple[int, int]:
    """The lowest and highest id after which one can read on."""
    [(oldest, newest)] = DATABASE.rows(_RANGE)
    return (oldest or 1) - 1, newest or 0


def after(last: int, project_id: str | None = None) -> tuple[list[OutboxRow], int]:
    """Some that follow that id, and the id to go on after. None: of all projects."""
    oldest, newest = kept()
    until = min(max(last, oldest) + PIECE, newest)
    if project_id is None:
        return OutboxRow.where("id > ? AND id <= ? ORDER BY id", last, until), until
    return OutboxRow.where("id > ? AND id <= ? AND project_id = ? ORDER BY id", last, until, project_id), until


def expire(today: float) -> bool:
    """Remove some expired notifications, and return whether there were any. The newest stays, because of its ID.

    A wrong clock can have dated a row in the past, so the removal stops at the first recent row. It passes a row that
    is dated far in the future.
    """
    oldest, newest = kept()
    span_s, end, last = CONF.notification_days * 86_400, min(oldest + 10 * PIECE, newest), 0
    for id, created_at in DATABASE.rows("SELECT id, created_at FROM outbox WHERE id < ? ORDER BY id", (end,)):
        if abs(today - created_at) <= span_s:
            break
        if created_at < today:
            last = id
    return last > 0 and OutboxRow.delete().where(OutboxRow.id <= last).execute() > 0
