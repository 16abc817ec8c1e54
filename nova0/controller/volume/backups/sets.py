"""Stores the copies that a plan makes of a server's volumes. Call these functions inside a transaction.

The snapshots or backups of one run are a set: they have the same `server_id` and `set_id`. If the server's root disk is
local, `set_id` is the ID of that disk's image, and the copies are *managed*. A managed copy uses no quota, blocks no
deletion, and is deleted after its image. A managed snapshot without a set is only the source of a backup.
"""

from __future__ import annotations

from collections import Counter
from contextlib import suppress
from typing import Any

from oslo_config import cfg

from nova0.config import CONF, declare
from nova0.controller.context import RequestContext
from nova0.controller.db.base_table import new_id, now
from nova0.controller.db.operation_tables import UNFINISHED
from nova0.controller.db.sql.connection import DATABASE
from nova0.controller.errors import ApiError, Conflict
from nova0.controller.quota.enforcement import UNLIMITED
from nova0.controller.volume import quotas, snapshots, work
from nova0.controller.volume.backups import backups
from nova0.controller.volume.scheduler import pools
from nova0.controller.volume.tables import VolumeBackupRow, VolumeRow, VolumeSnapshotRow

declare(
    [
        cfg.IntOpt(
            "plan_copies_per_volume",
            default=16,
            min=1,
            max=256,
            help="Maximum snapshots, and maximum backups, of one volume that backup plans keep with the images of "
            "servers. These copies use no quota. The oldest is deleted when a new one exceeds this number.",
        )
    ],
    group="volume",
)

Copy = VolumeSnapshotRow | VolumeBackupRow
POOL_RESERVE = 0.1  # Managed snapshots leave this fraction of a pool's capacity to volumes.
RETRY_DELETION_S = 3600
MAX_DELETIONS = 200  # The others wait for the next sweep, which keeps a transaction short.
_IDLE = f"server_id NOT IN (SELECT subject FROM operation WHERE state IN {UNFINISHED})"  # noqa: S608
_HAS_IMAGE = "set_id IN (SELECT id FROM image WHERE deleted_at IS NULL)"


def max_copies() -> int:
    """Return how many managed snapshots, and how many managed backups, a volume keeps."""
    return int(CONF.volume.plan_copies_per_volume)


def of_server(server_id: str, project_id: str) -> list[Copy]:
    """Return the copies in all sets of a server, oldest first."""
    return _where("project_id = ? AND server_id = ? AND set_id IS NOT NULL ORDER BY created_at", project_id, server_id)


def of_set(set_id: str, project_id: str) -> list[Copy]:
    return _where("project_id = ? AND set_id = ? ORDER BY created_at", project_id, set_id)


def take_snapshot(volume: VolumeRow, context: RequestContext, name: str, is_temporary: bool, **columns: Any) -> None:
    """Start a snapshot that gets these further columns. Raise ApiError before anything is written."""
    if is_managed := columns["is_managed"]:
        _check_count(VolumeSnapshotRow, volume)
    if is_managed and not is_temporary:
        _check_pool(volume)
    row = snapshots.create(volume, context, name=name, force=True, ignore_quota=is_managed)
    VolumeSnapshotRow.change({"id": row.id}, **columns)


def back_up(snapshot: VolumeSnapshotRow, context: RequestContext, **columns: Any) -> None:
    """Start a backup that replaces a snapshot in its set. Raise ApiError before anything is written."""
    volume = VolumeRow.known("id", snapshot.volume_id)
    if columns["is_managed"]:
        _check_count(VolumeBackupRow, volume)
        _check_allowance(volume)
    backups.create(volume, context, snapshot=snapshot, name=snapshot.name, **columns)
    VolumeSnapshotRow.change({"id": snapshot.id}, set_id=None)


def delete(row: Copy, context: RequestContext, *, force: bool = False) -> None:
    """Delete a copy, unless something is being made from it or depends on it. `force` ignores its status."""
    with suppress(ApiError):
        if isinstance(row, VolumeBackupRow):
            backups.delete(row, force=force)
        elif row.status != "deleting":
            work.refuse_while_migrated(row)
            snapshots.delete(row, context, force=force)


def projects() -> list[str]:
    """Return the projects that have managed copies."""
    query = (
        "SELECT project_id FROM volume_snapshot WHERE is_managed "
        "UNION SELECT project_id FROM volume_backup WHERE is_managed"
    )
    return [id for (id,) in DATABASE.rows(query, ())]


def sweep(project_id: str) -> None:
    """Delete the managed copies that have failed, have no image, or exceed the limit. A busy server's copies wait."""
    managed = f"project_id = ? AND is_managed AND status <> 'deleting' AND {_IDLE}"
    unwanted = _where(f"{managed} AND (set_id IS NULL OR NOT {_HAS_IMAGE})", project_id)
    newer: Counter[tuple[type, str]] = Counter()
    for one in _where(f"{managed} AND {_HAS_IMAGE} ORDER BY created_at DESC", project_id):
        is_excess = newer[type(one), one.volume_id] >= max_copies()
        newer[type(one), one.volume_id] += one.status == "available"
        if is_excess or one.status.startswith("error"):
            unwanted.append(one)
    for one in unwanted[:MAX_DELETIONS]:
        context = RequestContext(request_id=f"req-{new_id()}", user_id=one.user_id, project_id=project_id)
        is_retry = one.status == "error_deleting" and abs(now() - (one.updated_at or 0)) > RETRY_DELETION_S
        delete(one, context, force=is_retry)


def _where(condition: str, *values: str) -> list[Copy]:
    return [*VolumeSnapshotRow.where(condition, *values), *VolumeBackupRow.where(condition, *values)]


def _check_count(table: type[VolumeSnapshotRow] | type[VolumeBackupRow], volume: VolumeRow) -> None:
    """Allow one copy beyond the limit, because an old copy is deleted only after its successor is complete."""
    existing = table.where("volume_id = ? AND is_managed AND status <> 'deleting'", volume.id, names=("id",))
    if len(existing) > max_copies():
        raise Conflict("Its older copies exceed plan_copies_per_volume, and have not been deleted yet.")


def _check_pool(volume: VolumeRow) -> None:
    for view in pools.everything(lambda _: True):
        reserve_gb = view.pool.total_gb * CONF.volume.max_over_subscription_ratio * POOL_RESERVE
        is_own = (view.host, view.pool.backend) == (volume.host, volume.backend)
        if is_own and view.pool.total_gb and view.room_gb - volume.size_gb < reserve_gb:
            raise Conflict("Its pool is nearly full. Delete volumes or snapshots, or keep fewer backups.")


def _check_allowance(volume: VolumeRow) -> None:
    """Bound the managed backups of a project, which outlive their volumes."""
    limit = quotas.limits_of(volume.project_id, quotas.resources([]))["backup_gigabytes"]
    existing = VolumeBackupRow.where("project_id = ? AND is_managed", volume.project_id, names=("size_gb",))
    if limit != UNLIMITED and sum(one.size_gb for one in existing) + volume.size_gb > limit:
        raise Conflict(
            f"The volume backups of the project's server plans would exceed their allowance of {limit} GiB. Keep fewer "
            "backups, or ask an administrator to raise the quota backup_gigabytes, which also sets this allowance."
        )
