"""Keeps the index of what the plans' repositories contain. All functions run inside a transaction."""

from __future__ import annotations

from nova0.controller.backups.tables import PlanRow, PointRow
from nova0.controller.db.base_table import now
from nova0.controller.db.sql.connection import DATABASE
from nova0.objects.backup_plan import Update


def record(plan_id: str, update: Update) -> None:
    """Apply what a job or a command has found in one of a plan's repositories."""
    place = {"plan_id": plan_id, "repository_id": update.repository_id}
    here = (PointRow.plan_id == plan_id) & (PointRow.repository_id == update.repository_id)
    if update.backups is not None:
        PointRow.delete().where(here, PointRow.backup.not_in(update.backups)).execute()
    for one in (*update.points, *update.other_points):
        key = place | {"backup": one.backup, "server_id": one.server_id}
        if not PointRow.change(key, project_id=one.project_id, volume_ids=list(one.volume_ids)):
            PointRow.create(**{name: getattr(one, name) for name in one.__struct_fields__} | place)
    if update.protected is not None:
        is_listed = PointRow.backup.in_(update.protected)
        PointRow.update(is_protected=True).where(here, is_listed, ~PointRow.is_protected).execute()
        PointRow.update(is_protected=False).where(here, ~is_listed, PointRow.is_protected).execute()
    if test := update.test:
        point = {"plan_id": plan_id, "backup": test.backup, "server_id": test.server_id}
        PointRow.change(point, test_result=test.result, test_detail=test.detail, tested_at=now())


def known_backups(plan: PlanRow) -> list[str]:
    query = "SELECT DISTINCT backup FROM restore_point WHERE plan_id = ? AND project_id IS NOT NULL"
    return [name for (name,) in DATABASE.rows(query, (plan.id,))]


def saved_servers() -> set[str]:
    """Return the IDs of the servers that have a restore point."""
    return {id for (id,) in DATABASE.rows("SELECT DISTINCT server_id FROM restore_point WHERE kind = 'server'")}


def newest_by_repository(plan: PlanRow) -> dict[str, float]:
    """Return the time of the last backup on each of a plan's disks."""
    query = "SELECT repository_id, max(made_at) FROM restore_point WHERE plan_id = ? GROUP BY repository_id"
    return dict(DATABASE.rows(query, (plan.id,)))
