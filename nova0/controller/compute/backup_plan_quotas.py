"""Predicts the quotas that a project's backup plans will exceed. Call these functions inside a transaction.

A plan deletes its oldest copy only after the newest is complete, so it needs quota for one more copy than it keeps.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable

from nova0.controller.compute import backup_plans
from nova0.controller.db.compute_tables import BackupPlanRow, InstanceRow
from nova0.controller.db.image_tables import ImageRow
from nova0.controller.quota import images as image_quotas
from nova0.controller.quota import remedy
from nova0.controller.quota.enforcement import Excess, exceeded
from nova0.controller.volume import quotas as volume_quotas
from nova0.controller.volume import types
from nova0.controller.volume.tables import VolumeBackupRow, VolumeRow, VolumeSnapshotRow


def shortfalls(project_id: str, plans: Iterable[BackupPlanRow]) -> list[Excess]:
    """Return the quotas that the present usage and the copies that the plans have yet to make will exceed."""
    images = ImageRow.where("owner = ? AND deleted_at IS NULL ORDER BY created_at", project_id)
    existing = Counter((one.properties.get("backup_type"), one.properties.get("instance_uuid")) for one in images)
    for table in (VolumeSnapshotRow, VolumeBackupRow):
        rows = table.where("project_id = ? AND plan_id IS NOT NULL", project_id, names=("plan_id", "volume_id"))
        existing.update((one.plan_id, one.volume_id) for one in rows)
    newest_bytes = {one.properties.get("instance_uuid"): one.size for one in images if one.size}
    more: Counter[str] = Counter()
    for plan in plans:
        for id, target in backup_plans.targets(plan).items():
            maker = plan.id if isinstance(target, VolumeRow) else backup_plans.backup_type(plan)
            copies = max(0, plan.rotation + 1 - existing[maker, id])
            if isinstance(target, VolumeRow):
                more.update({name: copies * amount for name, amount in _volume_copy(plan, target).items()})
            else:
                size = newest_bytes.get(id) or _base_image_bytes(id)
                more.update({image_quotas.COUNT: copies, image_quotas.SIZE: copies * size})
    more[image_quotas.SIZE] = -(-more[image_quotas.SIZE] // image_quotas.MIB)
    limits = volume_quotas.limits_of(project_id) | image_quotas.limits_of(project_id)
    return exceeded(limits, more, lambda: volume_quotas.used_by(project_id) | image_quotas.used_by(project_id))


def warning(project_id: str, over: list[Excess]) -> str:
    """Describe the shortfalls, with the command that removes them."""
    needs = ", ".join(f"{one.resource} (they need {one.used + one.requested}, and it is {one.limit})" for one in over)
    quotas = "quotas" if len(over) > 1 else "quota"
    return f"The project's backup plans will fail at the {quotas} {needs}. {remedy.for_project(project_id, over)}"


def _volume_copy(plan: BackupPlanRow, volume: VolumeRow) -> dict[str, int]:
    """Return what one copy of a volume uses of each quota."""
    if plan.makes == "backup":
        return {"backups": 1, "backup_gigabytes": volume.size_gb}
    uses, type_name = {"snapshots": 1, "gigabytes": volume.size_gb}, types.of(volume.type_id).name
    return uses | {f"{name}_{type_name}": amount for name, amount in uses.items()}


def _base_image_bytes(server_id: str) -> int:
    """Return the size of a server's image, which stands in for that of its backups until one exists."""
    [server] = InstanceRow.where("uuid = ?", server_id, names=("image_id",))
    image = ImageRow.one("id", server.image_id or "")
    return (image.size if image else None) or 1
