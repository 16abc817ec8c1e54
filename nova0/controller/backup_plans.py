"""Regular backups: `createBackup` for each server of a plan, once in its period.

A plan's `runs` hold for each server when it was last tried (`at` by the steady clock, `time` for show), and the
`operation` that was begun or the `error` that refused it.
"""

from __future__ import annotations

import time
from functools import partial
from typing import Any

import msgspec

from nova0.controller.compute import server_actions
from nova0.controller.context import RequestContext
from nova0.controller.db.base_table import new_id, now
from nova0.controller.db.compute_tables import BackupPlanRow, InstanceRow
from nova0.controller.db.operation_tables import UNFINISHED, OperationRow
from nova0.controller.db.store import Store
from nova0.controller.errors import ApiError

PERIOD_S = {"daily": 86_400, "weekly": 7 * 86_400}
RETRY_S = 3600  # after a backup that failed or was refused
AT_ONCE = 4  # backups of one project under way; the others begin at a later look


def run_due(store: Store) -> str:
    """Begin what is due. Returns what was done, for people."""
    plans = store.read(lambda: [plan.id for plan in BackupPlanRow.select(BackupPlanRow.id)])
    return f"{sum(store.write(partial(_run, plan, store.clock.now())) for plan in plans)} begun of {len(plans)} plans"


def backup_type(plan: BackupPlanRow) -> str:
    """Its own, so that its rotation removes no backup of anybody else's."""
    return f"{plan.period}-{plan.id[:8]}"


def error_of(run: dict[str, Any]) -> str | None:
    """In a transaction: why that backup failed, if it did."""
    operation = OperationRow.one("uuid", run.get("operation", ""))
    return operation.error if operation else run.get("error")


def _run(plan_id: str, moment: float) -> int:
    plan, table = BackupPlanRow.one("id", plan_id), InstanceRow
    if plan is None:
        return 0
    meant = table.tags.has(plan.tag) if plan.tag else table.uuid == plan.server_id
    servers = list(
        table.select(table.uuid, table.name, table.task_state).where(
            meant, table.project_id == plan.project_id, table.deleted_at.is_null()
        )
    )
    if plan.server_id and not servers:
        plan.delete_instance()
        return 0
    runs = {row.uuid: plan.runs[row.uuid] for row in servers if row.uuid in plan.runs}
    due = [row for row in servers if row.task_state is None and _is_due(plan, runs.get(row.uuid), moment)]
    under_way = OperationRow.select().where(
        OperationRow.state.in_(UNFINISHED), OperationRow.kind == "backup", OperationRow.project_id == plan.project_id
    )
    due.sort(key=lambda row: runs.get(row.uuid, {}).get("at", 0))
    begun = {
        row.uuid: _begin(plan, row) | {"at": moment, "time": now()}
        for row in due[: max(0, AT_ONCE - under_way.count())]
    }
    if runs | begun != plan.runs:
        BackupPlanRow.change({"id": plan.id}, runs=runs | begun)
    return sum("operation" in run for run in begun.values())


def _is_due(plan: BackupPlanRow, run: dict[str, Any] | None, moment: float) -> bool:
    if run is None or moment - run["at"] >= PERIOD_S[plan.period]:
        return True
    return moment - run["at"] >= RETRY_S and bool(error_of(run))


def _begin(plan: BackupPlanRow, row: InstanceRow) -> dict[str, Any]:
    context = RequestContext(request_id=f"req-{new_id()}", user_id=plan.user_id, project_id=plan.project_id)
    name = f"{row.name[:200]}-{plan.period}-{time.strftime('%Y-%m-%d', time.gmtime(now()))}"
    try:
        operation = server_actions.begin(
            "createBackup",
            row.uuid,
            context,
            {"name": name, "backup_type": backup_type(plan), "rotation": plan.rotation},
        )
    except (ApiError, msgspec.ValidationError) as error:  # before anything is written
        return {"error": str(error)}
    assert operation is not None
    return {"operation": operation.uuid}
