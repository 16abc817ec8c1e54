"""Waking what waits: an operation that waits for a signal, and the engine, which reads the store when there is work.

All functions run inside a transaction of `Store.write`.
"""

from __future__ import annotations

from typing import Any

from nova0.controller.db.operation_tables import OperationRow
from nova0.controller.db.store import Topic, notify


def work_recorded() -> None:
    """Wake the engine after the commit."""
    notify(Topic.WORK)


def send(name: str, value: Any = None) -> int:
    """Whatever waits for that signal goes on, with `value` (plain) in its data as `signal`. How many did: a signal that
    nobody waits for is gone."""
    woken = 0
    for row in list(OperationRow.select().where(OperationRow.waits_for == name, OperationRow.state == "waiting")):
        data = {**row.data, "signal": value}
        waiting = {"uuid": row.uuid, "state": "waiting"}
        woken += OperationRow.change(
            waiting, state="ready", step=data.pop("then"), waits_for=None, not_before=0.0, data=data
        )
    if woken:
        work_recorded()
    return woken


def ended(uuid: str, state: str, error: str | None) -> None:
    """An operation ends: its parent goes on, and whoever superseded it and waited until it had gone back."""
    send(uuid, {"state": state, "error": error})
