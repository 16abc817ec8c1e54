"""How many volumes, snapshots and GiB a project may have, in all and of each type.

Usage is counted from the rows, in the transaction that adds to them: nothing is reserved, and nothing can drift. A
type's limits are kept under its id (`volumes_ID`), and shown under its name."""

from __future__ import annotations

from collections import Counter

from nova0.controller.context import RequestContext
from nova0.controller.db.compute_tables import QuotaRow
from nova0.controller.db.sql.connection import DATABASE
from nova0.controller.errors import ApiError
from nova0.controller.quota import declared, remedy
from nova0.controller.quota.enforcement import UNLIMITED, Excess, effective_limits, exceeded
from nova0.controller.volume import types
from nova0.controller.volume.spec import SPEC
from nova0.controller.volume.tables import NO_PROJECT
from nova0.controller.volume.type_tables import VolumeTypeRow

COUNTED = ("volumes", "snapshots", "gigabytes")  # also of each type
CONFIGURED = tuple(one.name for one in SPEC.quotas)
UNBUILT = {"groups": 10}  # clients read and set them; none can be made


_USED = """
    SELECT 'volumes', type_id, count(*), sum(size_gb) FROM volume WHERE project_id = ? GROUP BY type_id
    UNION ALL SELECT 'snapshots', v.type_id, count(*), sum(s.size_gb) FROM volume_snapshot AS s
        JOIN volume AS v ON v.id = s.volume_id WHERE s.project_id = ? AND NOT s.is_managed GROUP BY v.type_id
"""
_RETYPED = """
    SELECT t.type_id, v.size_gb, count(s.id), coalesce(sum(s.size_gb), 0) FROM volume AS v
        JOIN volume AS t ON t.project_id = ? AND t.migration_status = 'target:' || v.id AND t.type_id <> v.type_id
        LEFT JOIN volume_snapshot AS s ON s.volume_id = v.id AND NOT s.is_managed
        WHERE v.project_id = ? AND v.migration_status = 'migrating' GROUP BY v.id, t.type_id, v.size_gb
"""  # one that migrates for a retype counts for both types meanwhile
_BACKUPS = "SELECT count(*), coalesce(sum(size_gb), 0) FROM volume_backup WHERE project_id = ? AND NOT is_managed"


class OverQuota(ApiError):
    def __init__(self, message: str) -> None:
        super().__init__(413, message, kind="OverQuota", headers={"Retry-After": "0"})


def resources(rows: list[VolumeTypeRow] | None = None) -> dict[str, str]:
    """As it is shown -> as it is kept; with those of these types, or of all."""
    rows = types.everything() if rows is None else rows
    of_types = {f"{what}_{row.name}": f"{what}_{row.id}" for row in rows for what in COUNTED}
    return {name: name for name in (*CONFIGURED, *UNBUILT)} | of_types


def limits_of(owner: str, kept_as: dict[str, str] | None = None) -> dict[str, int]:
    """Return the limits of a project or a quota class, under the names that the API shows."""
    kept_as = kept_as or resources()
    configured = UNBUILT | declared.defaults(SPEC)
    found = effective_limits(dict.fromkeys(kept_as.values(), UNLIMITED) | configured, SPEC.catalog_ids, owner, kept_as)
    return {name: found[kept] for name, kept in kept_as.items()}


def used_by(project_id: str, kept_as: dict[str, str] | None = None) -> dict[str, int]:
    used: Counter[str] = Counter()
    for what, type_id, count, size_gb in DATABASE.rows(_USED, (project_id, project_id)):
        for suffix in ("", f"_{type_id}"):
            used.update({what + suffix: int(count), "gigabytes" + suffix: int(size_gb)})
    for type_id, size_gb, count, more_gb in DATABASE.rows(_RETYPED, (NO_PROJECT, project_id)):
        for what, more in zip(COUNTED, (1, count, size_gb + more_gb), strict=True):
            used[f"{what}_{type_id}"] += int(more)
    for count, size_gb in DATABASE.rows(_BACKUPS, (project_id,)):
        used.update(backups=int(count), backup_gigabytes=int(size_gb))
    return {name: used[kept] for name, kept in (kept_as or resources()).items()}


def check(
    project_id: str,
    type: VolumeTypeRow,
    volumes: int = 0,
    snapshots: int = 0,
    gigabytes: int = 0,
    *,
    size_gb: int | None = None,
    type_only: bool = False,
) -> None:
    """Whether the project may have so much more; before the rows are written. Raises OverQuota (413).

    `size_gb`: what the volume then has, where that is not `gigabytes` of one new volume (it is extended).
    `type_only`: the project has it already, of another type."""
    kept_as = resources([type])
    limits, used = limits_of(project_id, kept_as), used_by(project_id, kept_as)
    size_gb = size_gb or (gigabytes if volumes == 1 and not snapshots and not type_only else 0)
    requested = {"per_volume_gigabytes": size_gb}
    for what, more in (("gigabytes", gigabytes), ("volumes", volumes), ("snapshots", snapshots)):
        requested |= dict.fromkeys((what, f"{what}_{type.name}")[type_only:], more)
    if over := exceeded(limits, requested, lambda: used):
        raise OverQuota(f"{_message(over[0])} {remedy.for_project(project_id, over)}")


def check_backup(project_id: str, size_gb: int) -> None:
    """Whether the project may have one more backup, of a volume of that size. Raises OverQuota."""
    kept_as = resources([])
    limits, used = limits_of(project_id, kept_as), used_by(project_id, kept_as)
    if over := exceeded(limits, {"backup_gigabytes": size_gb, "backups": 1}, lambda: used):
        raise OverQuota(f"{_message(over[0])} {remedy.for_project(project_id, over)}")


def report(context: RequestContext, project_id: str) -> declared.Report:
    """Return the limits and the usage for `nova0 quota`. It omits the types that the caller cannot use."""
    usable = resources([row for row in types.everything() if types.is_usable(row, context)])
    stored_names = {name: stored for name, stored in usable.items() if name not in UNBUILT}
    limits, used = limits_of(project_id, stored_names), used_by(project_id, stored_names)
    del used["per_volume_gigabytes"]
    return declared.Report(limits, used, stored_names)


def forget_limits(project_id: str) -> None:
    """Back to the defaults."""
    ours = QuotaRow.resource.in_(list(resources().values()))
    QuotaRow.delete().where(QuotaRow.project_id == project_id, ours).execute()


def forget_type(type_id: str) -> None:
    QuotaRow.delete().where(QuotaRow.resource.in_([f"{what}_{type_id}" for what in COUNTED])).execute()


def _message(over: Excess) -> str:
    """Return Cinder's text for an exceeded quota."""
    name, more, used, limit = over
    if name == "per_volume_gigabytes":
        return f"VolumeSizeExceedsLimit: Requested volume size {more}G is larger than maximum allowed limit {limit}G."
    if name == "backup_gigabytes":
        return (
            "VolumeBackupSizeExceedsAvailableQuota: Requested backup exceeds allowed backup_gigabytes quota. Requested "
            f"{more}G, quota is {limit}G and {used}G has been consumed."
        )
    if name == "backups":
        return f"BackupLimitExceeded: Maximum number of backups allowed ({limit}) exceeded."
    what = name.partition("_")[0]
    if what == "gigabytes":
        return (
            f"VolumeSizeExceedsAvailableQuota: Requested volume or snapshot exceeds allowed {name} quota. "
            f"Requested {more}G, quota is {limit}G and {used}G has been consumed."
        )
    kind = "VolumeLimitExceeded" if what == "volumes" else "SnapshotLimitExceeded"
    return f"{kind}: Maximum number of {what} allowed ({limit}) exceeded for quota '{name}'."
