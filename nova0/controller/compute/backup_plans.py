"""Regular backups, once in a plan's period: `createBackup` for each of its servers, and a snapshot or backup of its
volume and of each volume of its servers whose root is one.

A plan's `runs` hold for each of these when it was last tried (`at` by the steady clock, `time` for show), and the
`operation` that was begun or the `error` that refused it. `before` is the outcome of the runs before that one.
"""

from __future__ import annotations

import time
from functools import partial
from typing import Any

import msgspec

from nova0.controller.context import RequestContext
from nova0.controller.db.base_table import new_id, now
from nova0.controller.db.compute_tables import BackupPlanRow, InstanceRow
from nova0.controller.db.operation_tables import UNFINISHED, OperationRow
from nova0.controller.db.store import Store
from nova0.controller.errors import ApiError
from nova0.controller.servers import server_actions
from nova0.controller.volume import attachments
from nova0.controller.volume.backups import plans as of_volumes
from nova0.controller.volume.tables import VolumeRow

PERIOD_S = {"daily": 86_400, "weekly": 7 * 86_400}
RETRY_S = 3600  # after a backup that failed or was refused
AT_ONCE = 4  # backups of one project under way; the others begin at a later look
_COPYING = ("backup", "backup.create")  # the kinds of those


def run_due(store: Store) -> str:
    """Begin what is due. Returns what was done, for people."""
    plans = store.read(lambda: [plan.id for plan in BackupPlanRow.select(BackupPlanRow.id)])
    return (
        f"{sum(store.write(partial(_run, plan, store.clock.now())) for plan in plans)} started for {len(plans)} plans"
    )


def backup_type(plan: BackupPlanRow) -> str:
    """Its own, so that its rotation removes no backup of anybody else's."""
    return f"{plan.period}-{plan.id[:8]}"


def error_of(run: dict[str, Any], for_admin: bool = False) -> str | None:
    """In a transaction: why that backup failed, if it did. What a host said names it."""
    operation = OperationRow.one("uuid", run.get("operation", ""))
    if operation and operation.error and (operation.kind in of_volumes.KINDS or not for_admin):
        return of_volumes.failure(operation.request_id)
    return operation.error if operation else run.get("error")


def outcome(run: dict[str, Any] | None) -> dict[str, Any]:
    """Return, in a transaction, the time of the last run that `succeeded`, and the `failure` of any later one."""
    before: dict[str, Any] = (run or {}).get("before", {"succeeded": 0.0, "failure": None})
    operation = OperationRow.one("uuid", (run or {}).get("operation", ""))
    if run is None or (operation and operation.state in UNFINISHED):
        return before
    error = error_of(run, for_admin=True)
    return {"succeeded": before["succeeded"] if error else run["time"], "failure": error}


def _run(plan_id: str, moment: float) -> int:
    plan = BackupPlanRow.one("id", plan_id)
    if plan is None:
        return 0
    meant = targets(plan)
    if not plan.tag and not meant:
        plan.delete_instance()
        return 0
    runs = {id: plan.runs[id] for id in meant if id in plan.runs}
    for id, run in runs.items():
        if "volume_id" in run:
            of_volumes.rotate(plan, id, run, _context(plan))
    idle = [id for id, row in meant.items() if _is_idle(row)]
    due = sorted(
        (id for id in idle if _is_due(plan, runs.get(id), moment)), key=lambda id: runs.get(id, {}).get("at", 0)
    )
    room = (
        AT_ONCE
        - OperationRow.select()
        .where(
            OperationRow.state.in_(UNFINISHED),
            OperationRow.kind.in_(_COPYING),
            OperationRow.project_id == plan.project_id,
        )
        .count()
    )
    begun = {}
    for id in due:
        copies = plan.makes == "backup" or isinstance(meant[id], InstanceRow)
        if room > 0 or not copies:
            begun[id] = _begin(plan, meant[id]) | {"at": moment, "time": now(), "before": outcome(runs.get(id))}
            room -= copies
    if runs | begun != plan.runs:
        BackupPlanRow.change({"id": plan.id}, runs=runs | begun)
    return sum("operation" in run for run in begun.values())


def targets(plan: BackupPlanRow) -> dict[str, InstanceRow | VolumeRow]:
    """By id. A server whose root is a volume is meant as its volumes."""
    table, found, ids = InstanceRow, dict[str, InstanceRow | VolumeRow](), [plan.volume_id]
    if not plan.volume_id:
        named = table.tags.has(plan.tag) if plan.tag else table.uuid == plan.server_id
        columns = (table.uuid, table.name, table.task_state)
        for row in table.select(*columns).where(named, table.project_id == plan.project_id, table.deleted_at.is_null()):
            disks = attachments.of_server(row.uuid)
            if disks and table.known("uuid", row.uuid).shown_spec.root_volume:
                ids += [one.volume_id for one in disks]
            else:
                found[row.uuid] = row
    rows = [VolumeRow.one("id", id) for id in ids if id]
    return found | {row.id: row for row in rows if row and row.project_id == plan.project_id}


def _is_idle(row: InstanceRow | VolumeRow) -> bool:
    return row.status not in ("creating", "backing-up") if isinstance(row, VolumeRow) else row.task_state is None


def _is_due(plan: BackupPlanRow, run: dict[str, Any] | None, moment: float) -> bool:
    if run is None or moment - run["at"] >= PERIOD_S[plan.period]:
        return True
    return moment - run["at"] >= RETRY_S and bool(error_of(run))


def _context(plan: BackupPlanRow) -> RequestContext:
    return RequestContext(request_id=f"req-{new_id()}", user_id=plan.user_id, project_id=plan.project_id)


def _begin(plan: BackupPlanRow, row: InstanceRow | VolumeRow) -> dict[str, Any]:
    name = f"{(row.name or 'volume')[:200]}-{plan.period}-{time.strftime('%Y-%m-%d', time.gmtime(now()))}"
    if isinstance(row, VolumeRow):
        return {"volume_id": row.id} | of_volumes.begin(plan, row, name, _context(plan))
    try:
        operation = server_actions.begin(
            "createBackup",
            row.uuid,
            _context(plan),
            {"name": name, "backup_type": backup_type(plan), "rotation": plan.rotation},
        )
    except (ApiError, msgspec.ValidationError) as error:  # before anything is written
        return {"error": str(error)}
    assert operation is not None
    return {"operation": operation.uuid}
