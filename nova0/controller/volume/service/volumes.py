"""Creates, updates and deletes volumes."""

from __future__ import annotations

from functools import partial
from typing import Any, Unpack

from nova0.controller.caller import Caller, service_call, transactional
from nova0.controller.db.image_tables import ImageRow
from nova0.controller.errors import BadRequest, Conflict, Forbidden
from nova0.controller.image import boot_image
from nova0.controller.volume import notifications, snapshots, volumes, work
from nova0.controller.volume.backups import backups
from nova0.controller.volume.service.labels import Labels
from nova0.controller.volume.tables import VolumeRow


@service_call("volume GET /volumes/{id}", needs="reader", resource="volume")
def get(caller: Caller, volume_id: str) -> VolumeRow:
    return caller.store.read(lambda: volumes.get(volume_id, caller.context))


@service_call("volume POST /volumes", needs="member", resource="volume")
@transactional
def create(
    caller: Caller,
    *,
    size_gb: int | None = None,
    name: str | None = None,
    description: str | None = None,
    volume_type: str | None = None,
    zone: str | None = None,
    image: str | None = None,
    snapshot_id: str | None = None,
    source_volume_id: str | None = None,
    backup_id: str | None = None,
    properties: dict[str, str] | None = None,
    hints: dict[str, Any] | None = None,
) -> VolumeRow:
    """Start to create a volume, which is empty or a copy of one source."""
    caller.project_id  # noqa: B018 - It raises if the caller has no project.
    if backup_id and (image or snapshot_id or source_volume_id):
        raise BadRequest("Invalid input received: backup_id cannot be combined with another source.")
    backup = backups.get(backup_id, caller.context) if backup_id else None
    return (partial(backups.restore_new, backup, status="creating") if backup else volumes.create)(
        caller.context,
        size_gb=size_gb,
        name=name,
        description=description,
        volume_type=volume_type,
        zone=zone,
        image_id=_image_id(caller, image),
        snapshot_id=snapshot_id,
        source_volume_id=source_volume_id,
        properties=(properties or {}) | ({"src_backup_id": backup.id} if backup else {}),
        hints=hints,
    )


@service_call("volume PUT /volumes/{id}", needs="member", resource="volume")
@transactional
def update(caller: Caller, volume_id: str, **labels: Unpack[Labels]) -> VolumeRow:
    row = volumes.get(volume_id, caller.context)
    work.change(row, **labels)
    notifications.add("volume.update.end", row)
    return row


@service_call("volume DELETE /volumes/{id}", needs="member", resource="volume")
@transactional
def delete(caller: Caller, volume_id: str, *, cascade: bool = False, force: bool = False) -> None:
    if force and not caller.context.is_admin:
        raise Forbidden("force: only an administrator can force-delete a volume.")
    volumes.delete(volumes.get(volume_id, caller.context), caller.context, cascade=cascade, force=force)


@service_call("volume DELETE /volumes/{id}", needs="member", resource="volume")
@transactional
def delete_after_snapshots(caller: Caller, volume_id: str) -> None:
    """Delete a volume now if it has no snapshots, and otherwise when the last of them is deleted."""
    row = volumes.get(volume_id, caller.context)
    if snapshots.unmanaged(row.id):
        volumes.retain(row)
    else:
        volumes.delete(row, caller.context)


def _image_id(caller: Caller, named: str | None) -> str | None:
    """An image is named by its id, its URL or its name."""
    if not named:
        return None
    last = named.rpartition("/")[2]
    if boot_image.find(last, caller.context):
        return last
    found = list(boot_image.visible(caller.context).where(ImageRow.name == named).limit(2))
    if len(found) > 1:
        raise Conflict(f"imageRef: several images are named {named}: use an id.")
    return found[0].id if found else last
