"""Runs the backup plans of projects.

A plan's targets are its volume, its servers with a local root disk, and the volumes of its other servers. A server gets
an image from `createBackup`, and its volumes get a set of copies: see `volume/backups/sets.py`.

`runs` records the last run of each target: its start (`at` by the steady clock, `time` for display), the `operation`
that it began or the `error` that refused it, what it `omits`, and where it is `stored_in`. `before` is the outcome of
the earlier runs. All functions but `run_due` must be called inside a transaction.
"""

from __future__ import annotations

import time
from functools import partial
from typing import Any

import msgspec

from nova0.controller.compute import backup_coverage
from nova0.controller.compute.backup_coverage import Coverage
from nova0.controller.compute.operations import save_volumes
from nova0.controller.compute.operations.save_volumes import SAVE, SaveVolumes, Saving
from nova0.controller.context import RequestContext
from nova0.controller.db.activity import records
from nova0.controller.db.activity.subjects import Subject
from nova0.controller.db.activity.table import FAILED
from nova0.controller.db.base_table import new_id, now
from nova0.controller.db.compute_tables import BackupPlanRow, InstanceRow
from nova0.controller.db.operation_tables import UNFINISHED, OperationRow
from nova0.controller.db.sql.connection import DATABASE
from nova0.controller.db.store import Store, steady_now
from nova0.controller.errors import ApiError
from nova0.controller.servers import server_actions
from nova0.controller.volume import attachments, work
from nova0.controller.volume.backups import plans as of_volumes
from nova0.controller.volume.backups import sets
from nova0.controller.volume.tables import VolumeRow
from nova0.objects.schedule import Schedule
from nova0.objects.states import TaskState, VmState

Run = dict[str, Any]

PERIOD_S = {"daily": 86_400, "weekly": 7 * 86_400}
RETRY_S = 3600  # after a backup that failed or was refused
MAX_VOLUME_WAIT_S = 3600  # A server's backup waits this long for another operation on one of its volumes.
AT_ONCE = 4  # backups of one project under way; the others begin at a later look
NO_INSTANT = "a common instant for the server's volumes"
_COPYING = ("backup", "backup.create", SaveVolumes.kind)  # the kinds of those
_PROTECTED = """
    SELECT i.uuid FROM backup_plan AS p JOIN instance AS i ON i.uuid = p.server_id AND i.project_id = p.project_id
        WHERE i.deleted_at IS NULL AND i.cell IS NULL
    UNION SELECT i.uuid FROM backup_plan AS p JOIN instance_tags AS t ON t.key = p.tag
        JOIN instance AS i ON i.uuid = t.owner AND i.project_id = p.project_id
        WHERE i.deleted_at IS NULL AND i.cell IS NULL
"""


def run_due(store: Store) -> str:
    """Begin what is due. Returns what was done, for people."""
    for project_id in store.read(sets.projects):
        store.write(partial(sets.sweep, project_id))
    plans = store.read(lambda: [plan.id for plan in BackupPlanRow.select(BackupPlanRow.id)])
    return (
        f"{sum(store.write(partial(_run, plan, store.clock.now())) for plan in plans)} started for {len(plans)} plans"
    )


def run_now(plan: BackupPlanRow) -> None:
    """Make each server or volume due that has no run in progress, and begin as many runs as possible."""
    idle = {id for _, rows in _groups(plan) if not any(is_running(plan.runs.get(id)) for id in rows) for id in rows}
    BackupPlanRow.change({"id": plan.id}, pending=sorted(idle.union(plan.pending)))
    sets.sweep(plan.project_id)
    _run(plan.id, steady_now())


def protected_servers() -> set[str]:
    """Return the IDs of the servers that a plan covers. A plan cannot back up a server in a cell."""
    return {uuid for (uuid,) in DATABASE.rows(_PROTECTED, ())}


def backup_type(plan: BackupPlanRow) -> str:
    """Its own, so that its rotation removes no backup of anybody else's."""
    return f"{plan.period}-{plan.id[:8]}"


def targets(plan: BackupPlanRow) -> dict[str, InstanceRow | VolumeRow]:
    """Return the targets by ID."""
    return {id: row for group in _groups(plan) for id, row in group[1].items()}


def is_running(run: Run | None) -> bool:
    if run is None or (operation := _operation(run)) is None:
        return False
    return any(one.state in UNFINISHED for one in (operation, *_volume_backups(run, operation)))


def error_of(run: Run, for_admin: bool = False) -> str | None:
    """Return why a run has failed to save a disk, if it has. Only administrators see a host's own words."""
    if (operation := _operation(run)) is None:
        return run.get("error")
    if operation.error:
        is_hidden = operation.kind in of_volumes.KINDS or not for_admin
        return of_volumes.failure(operation.request_id) if is_hidden else operation.error
    if not (missing := _missing(run, operation)) or is_running(run):
        return None
    if "volume_id" in run:
        return missing[run["volume_id"]]
    names = Saving.of(operation.data).volume_names
    return "The root disk was saved. " + " ".join(f"Volume {names[id]} was not: {why}" for id, why in missing.items())


def has_only_image(run: Run) -> bool:
    """Return whether a run has saved its server's root disk, but failed to save a volume."""
    operation = None if "volume_id" in run else _operation(run)
    return operation is not None and not operation.error and bool(_missing(run, operation))


def omitted(run: Run) -> list[str]:
    """Return a phrase for everything that a run has left out, by design or after a failure."""
    found = list(run.get("omits", ()))
    if operation := _operation(run):
        saving = Saving.of(operation.data)
        found += [f"volume {saving.volume_names[id]}" for id in _missing(run, operation)]
        found += [NO_INSTANT] * saving.lacks_instant
    return found


def outcome(run: Run | None) -> dict[str, Any]:
    """Return the time of the last run that `succeeded`, and the `failure` of any later one."""
    before: dict[str, Any] = (run or {}).get("before", {"succeeded": 0.0, "failure": None})
    if run is None or is_running(run):
        return before
    error = error_of(run, for_admin=True)
    return {"succeeded": before["succeeded"] if error else run["time"], "failure": error}


def _operation(run: Run) -> OperationRow | None:
    return OperationRow.one("uuid", run["operation"]) if "operation" in run else None


def _volume_ids(run: Run, saving: Saving) -> list[str]:
    """Return the volumes of a server's operation that belong to this run."""
    return [id for id in saving.volume_names if run.get("volume_id", id) == id]


def _volume_backups(run: Run, operation: OperationRow) -> list[OperationRow]:
    """Return the operations that a server's operation has started in order to back up its volumes."""
    saving, condition = Saving.of(operation.data), "subject = ? AND request_id = ? AND kind = 'backup.create'"
    ids = _volume_ids(run, saving) if saving.makes == "backup" else []
    return [one for id in ids for one in OperationRow.where(condition, id, operation.request_id)]


def _missing(run: Run, operation: OperationRow) -> dict[str, str]:
    """Return the reason for each volume that a server's operation has failed to save."""
    saving = Saving.of(operation.data)
    failed = {one.subject: of_volumes.failure(one.request_id) for one in _volume_backups(run, operation) if one.error}
    return failed | {id: saving.missing[id] for id in _volume_ids(run, saving) if id in saving.missing}


def _groups(plan: BackupPlanRow) -> list[tuple[Coverage | None, dict[str, InstanceRow | VolumeRow]]]:
    """Return each server of a plan with its targets, or None with the plan's volume."""
    if plan.volume_id:
        volume = VolumeRow.one("id", plan.volume_id)
        return [(None, {volume.id: volume})] if volume and volume.project_id == plan.project_id else []
    return [
        (one, {one.server.uuid: one.server} if one.has_image or not one.volumes else {v.id: v for v in one.volumes})
        for one in backup_coverage.of_plan(plan)
    ]


def _run(plan_id: str, moment: float) -> int:
    plan = BackupPlanRow.one("id", plan_id)
    if plan is None:
        return 0
    groups = _groups(plan)
    if not plan.tag and not groups:
        plan.delete_instance()
        return 0
    ids = {id for _, rows in groups for id in rows}
    runs = {id: run for id, run in plan.runs.items() if id in ids}
    for id, run in runs.items():
        if "volume_id" in run and not _may_lose_its_copies(run):
            of_volumes.rotate(plan, id, run, _context(plan))
    pending = ids.intersection(plan.pending)
    if _has_reached_its_time(plan):
        pending = set(ids)
        BackupPlanRow.change({"id": plan.id}, scheduled_at=now())
    copying = f"project_id = ? AND state IN {UNFINISHED} AND kind IN {_COPYING}"
    room = AT_ONCE - len(OperationRow.where(copying, plan.project_id, names=("id",)))
    begun: dict[str, Run] = {}
    for coverage, rows in sorted(groups, key=lambda group: min(runs.get(id, {}).get("at", 0) for id in group[1])):
        copies = plan.makes == "backup" or any(isinstance(row, InstanceRow) for row in rows.values())
        if copies and room <= 0:
            continue
        due = [id for id in _due(plan, {id: runs.get(id) for id in rows}, pending, moment) if id not in begun]
        pending.update(due)
        if due and _is_idle(coverage, [rows[id] for id in due]) and not any(is_running(runs.get(id)) for id in due):
            for id, run in _begin(plan, coverage, [rows[id] for id in due]).items():
                begun[id] = run | {"at": moment, "time": now(), "before": outcome(runs.get(id))}
                if error := run.get("error"):  # It has no operation, which would have its own record.
                    kind = "server" if isinstance(rows[id], InstanceRow) else "volume"
                    subject = Subject(kind, id, rows[id].name or "", plan.project_id)
                    records.add(f"{kind}.backup", subject, result=FAILED, detail=error)
            room -= copies
    if (runs | begun, sorted(pending - begun.keys())) != (plan.runs, plan.pending):
        BackupPlanRow.change({"id": plan.id}, runs=runs | begun, pending=sorted(pending - begun.keys()))
    return sum("operation" in run for run in begun.values())


def _may_lose_its_copies(run: Run) -> bool:
    """Return whether a rollback of a run's operation can still delete the copies that are complete."""
    operation = _operation(run)
    return operation is not None and operation.kind == SaveVolumes.kind and operation.state in UNFINISHED


def _has_reached_its_time(plan: BackupPlanRow) -> bool:
    if not plan.time_of_day:
        return False
    return Schedule(plan.time_of_day, plan.time_zone, plan.period).is_due(plan.scheduled_at, now())


def _due(plan: BackupPlanRow, runs: dict[str, Run | None], pending: set[str], moment: float) -> list[str]:
    """Return the targets of one server that are due. A retry or a first run leaves the other volumes alone."""

    def is_due(id: str, run: Run | None) -> bool:
        if id in pending or run is None:
            return id in pending or not plan.time_of_day
        # Another image would rotate an older one out, so a run that only lacks a volume is not repeated.
        return moment - run["at"] >= RETRY_S and bool(error_of(run)) and not has_only_image(run)

    if not plan.time_of_day and any(run and moment - run["at"] >= PERIOD_S[plan.period] for run in runs.values()):
        return list(runs)
    return [id for id, run in runs.items() if is_due(id, run)]


def _is_idle(coverage: Coverage | None, rows: list[InstanceRow | VolumeRow]) -> bool:
    """Return whether the runs of these targets can begin without disturbing other work."""
    if coverage and isinstance(rows[0], InstanceRow):
        busy = [one for volume in coverage.joint if volume.status != "in-use" for one in work.under_way(volume.id)]
        return rows[0].task_state is None and all(abs(now() - one.created_at) > MAX_VOLUME_WAIT_S for one in busy)
    if coverage and _needs_hold(coverage, rows) and coverage.server.task_state is not None:
        return False
    return all(_is_volume_idle(row) for row in rows if isinstance(row, VolumeRow))


def _is_volume_idle(volume: VolumeRow) -> bool:
    servers = (one.server_id for one in attachments.of_volume(volume.id))
    saved = "uuid = ? AND task_state = ?"  # That guest would stay paused until the volume's backup has finished.
    return volume.status not in ("creating", "backing-up", "restoring-backup", "reverting") and not any(
        InstanceRow.where(saved, id, TaskState.IMAGE_BACKUP.value, names=("uuid",)) for id in servers if id
    )


def _needs_hold(coverage: Coverage, rows: list[InstanceRow | VolumeRow]) -> bool:
    """Return whether these are all volumes of a server, and its guest could write between their copies."""
    can_write = coverage.server.vm_state in (VmState.ACTIVE, VmState.STOPPED, VmState.PAUSED)
    return can_write and len(coverage.joint) > 1 and _is_set(coverage, rows)


def _is_set(coverage: Coverage, rows: list[InstanceRow | VolumeRow]) -> bool:
    """Return whether these targets include all volumes that are restored together."""
    return {one.id for one in coverage.joint} <= {row.id for row in rows}


def _context(plan: BackupPlanRow) -> RequestContext:
    return RequestContext(request_id=f"req-{new_id()}", user_id=plan.user_id, project_id=plan.project_id)


def _begin(plan: BackupPlanRow, coverage: Coverage | None, rows: list[InstanceRow | VolumeRow]) -> dict[str, Run]:
    suffix = f"-{plan.period}-{time.strftime('%Y-%m-%d', time.gmtime(now()))}"
    if coverage and isinstance(rows[0], InstanceRow):
        stored_in = backup_coverage.place(plan, images=True, volumes=bool(coverage.joint))
        return {rows[0].uuid: _begin_image(plan, coverage, suffix) | {"omits": coverage.omits, "stored_in": stored_in}}
    volumes = [row for row in rows if isinstance(row, VolumeRow)]
    runs = _begin_set(plan, coverage, suffix) if coverage and _is_set(coverage, rows) else {}
    for volume in volumes:
        run = runs.get(volume.id) or _begin_volume(plan, volume, suffix)
        run |= {"volume_id": volume.id, "stored_in": backup_coverage.place(plan, images=False, volumes=True)}
        if coverage and volume.id == coverage.volumes[0].id:  # One entry names the omissions of the whole server.
            run["omits"] = [*coverage.omits, *run.get("omits", ())]
        runs[volume.id] = run
    return runs


def _begin_image(plan: BackupPlanRow, coverage: Coverage, suffix: str) -> Run:
    server = coverage.server
    body = {"name": f"{server.name[:200]}{suffix}", "backup_type": backup_type(plan), "rotation": plan.rotation}
    try:
        operation = server_actions.begin("createBackup", server.uuid, _context(plan), body)
    except (ApiError, msgspec.ValidationError) as error:  # before anything is written
        return {"error": str(error)}
    assert operation is not None
    data = operation.data | {"rotated_types": [f"{period}-{plan.id[:8]}" for period in PERIOD_S]}
    if coverage.joint:
        data |= save_volumes.data_for(coverage.joint, data["image_id"], plan.makes, suffix)
    OperationRow.change({"uuid": operation.uuid}, data=data)
    return {"operation": operation.uuid}


def _begin_set(plan: BackupPlanRow, coverage: Coverage, suffix: str) -> dict[str, Run]:
    """Begin the runs of the volumes that are restored together with a volume-backed server."""
    server, set_id = coverage.server, new_id()
    if _needs_hold(coverage, list(coverage.joint)) and backup_coverage.can_hold(server):
        data = save_volumes.data_for(coverage.joint, set_id, plan.makes, suffix) | {"plan_id": plan.id}
        try:
            operation = server_actions.begin_task(SaveVolumes.kind, SAVE, server.uuid, _context(plan), data=data)
        except ApiError:  # For example, a volume is being migrated. The others are still worth a copy.
            pass
        else:
            assert operation is not None
            for volume in coverage.joint:
                of_volumes.delete_failed(plan, volume.id, _context(plan))
            return {one.id: {"made": set_id, "operation": operation.uuid} for one in coverage.joint}
    lacks_instant = server.vm_state in (VmState.ACTIVE, VmState.RESCUED) and len(coverage.joint) > 1
    omits = {"omits": [NO_INSTANT] * lacks_instant}
    return {
        one.id: _begin_volume(plan, one, suffix, server_id=server.uuid, set_id=set_id) | omits for one in coverage.joint
    }


def _begin_volume(plan: BackupPlanRow, volume: VolumeRow, suffix: str, **columns: str) -> Run:
    return dict(of_volumes.begin(plan, volume, f"{(volume.name or 'volume')[:200]}{suffix}", _context(plan), **columns))
