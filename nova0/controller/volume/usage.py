"""GiB-hours of volumes, snapshots and backups: what their quotas count, over time. All runs inside a transaction.

What is there counts from its making, or from the end of its last period. So only an end is written down.
"""

from __future__ import annotations

from collections import Counter, defaultdict

from nova0.controller.db.base_table import now
from nova0.controller.db.sql.connection import DATABASE
from nova0.controller.volume.tables import (
    NO_PROJECT,
    Stored,
    VolumeBackupRow,
    VolumeRow,
    VolumeSnapshotRow,
    VolumeUsageRow,
)
from nova0.objects.backup_copy import TEST_PROJECT

KINDS = {VolumeRow: "volume", VolumeSnapshotRow: "snapshot", VolumeBackupRow: "backup"}
_PAST = "SELECT kind, project_id, size_gb, began_at, ended_at FROM volume_usage"
_PRESENT = """SELECT '{kind}', project_id, size_gb, coalesce((SELECT max(ended_at) FROM volume_usage
    WHERE resource_id = t.id AND ended_at >= t.created_at), created_at), CAST(? AS DOUBLE PRECISION)
    FROM {table} AS t WHERE {counted}"""
_SUM = """SELECT project_id, kind, sum(size_gb * (CASE WHEN ended_at < ? THEN ended_at ELSE ? END
    - CASE WHEN began_at > ? THEN began_at ELSE ? END)) FROM ({periods}) AS period
    WHERE began_at < ? AND ended_at > ? AND ended_at > began_at {whose} GROUP BY project_id, kind"""


def close(*rows: Stored) -> None:
    """Before they go, or get another size or project."""
    for row in (row for row in rows if isinstance(row, VolumeRow) or not row.is_managed):
        ends = [one.ended_at for one in VolumeUsageRow.where("resource_id = ?", row.id)]
        began = max([row.created_at, *ends])
        VolumeUsageRow.create(
            kind=KINDS[type(row)],
            resource_id=row.id,
            project_id=row.project_id,
            size_gb=row.size_gb,
            began_at=began,
            ended_at=max(began, now()),
        )


def gib_hours(start: float, stop: float, project_id: str | None) -> dict[str, Counter[str]]:
    """Project -> kind -> GiB-hours within [start, stop]; None: of all projects."""
    present = [
        _PRESENT.format(
            kind=kind, table=table._meta.table_name, counted="TRUE" if table is VolumeRow else "NOT is_managed"
        )
        for table, kind in KINDS.items()
    ]
    sql = _SUM.format(periods=" UNION ALL ".join([_PAST, *present]), whose="AND project_id = ?" if project_id else "")
    values = (stop, stop, start, start, *[now()] * len(present), stop, start, *([project_id] if project_id else []))
    found: dict[str, Counter[str]] = defaultdict(Counter)
    for project, kind, gib_seconds in DATABASE.rows(sql, values):
        found[project].update({kind: gib_seconds / 3600})
    found.pop(NO_PROJECT, None)
    found.pop(TEST_PROJECT, None)
    return found
