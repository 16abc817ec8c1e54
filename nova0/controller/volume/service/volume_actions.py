"""Extends, reverts, reimages, uploads, retypes and migrates volumes."""

from __future__ import annotations

from typing import Any

from nova0.controller.caller import Caller, service_call, transactional
from nova0.controller.db.base_table import new_id
from nova0.controller.db.image_tables import ImageRow
from nova0.controller.errors import BadRequest, Conflict
from nova0.controller.image import fields
from nova0.controller.quota import images as image_quota
from nova0.controller.servers import block_devices
from nova0.controller.volume import attachments, notifications, qos, quotas, snapshots, types, usage, volumes, work
from nova0.controller.volume.migration import targets
from nova0.controller.volume.scheduler import pool_selection
from nova0.controller.volume.servers import growth, replication
from nova0.controller.volume.tables import VolumeRow
from nova0.objects.errors import NoValidHost

_OF_ITS_IMAGE = ("image_id", "image_name", "signature_verified", "os_glance", "img_signature", "locations")


@service_call("volume POST /volumes/{id}/action os-extend", needs="member", resource="volume")
@transactional
def extend(caller: Caller, volume_id: str, size_gb: int, *, allow_in_use: bool = True) -> None:
    row = volumes.get(volume_id, caller.context)
    work.refuse_if_lun(row, "extension", "Enlarge it on the NAS, and then unmanage and manage it.")
    work.require(row, "extend", "available", *(["in-use"] if allow_in_use else []))
    if size_gb <= row.size_gb:
        raise BadRequest(
            "Invalid input received: New size for extend must be greater than current size. "
            f"(current: {row.size_gb}, extended: {size_gb})."
        )
    if offline := growth.why_not_online(row):
        growth.refuse_while_open(row, offline)
    growth.refuse_until_notified(row)
    work.refuse_while_copied(row)
    types.check_size(types.of(row.type_id), size_gb)
    before = row.size_gb
    quotas.check(row.project_id, types.of(row.type_id), gigabytes=size_gb - before, size_gb=size_gb)
    usage.close(row)
    work.change(row, status="extending", size_gb=size_gb)  # so that quota and pool count it from now on
    work.begin("volume.resize", row, caller.context, size_before=before, offline=bool(offline))


@service_call("volume POST /volumes/{id}/action revert", needs="member", resource="volume")
@transactional
def revert(caller: Caller, volume_id: str, snapshot_id: str, *, keep_size: bool = False) -> None:
    row = volumes.get(volume_id, caller.context)
    newest = snapshots.unmanaged(row.id)[-1:]
    if [one.id for one in newest] != [snapshot_id]:
        raise BadRequest(f"Snapshot {snapshot_id} is not the latest one of volume {row.id}.")
    [snapshot] = newest
    if (row.status, snapshot.status) != ("available", "available") or attachments.of_volume(row.id):
        raise Conflict(
            f"Volume {row.id} is {row.status} and its snapshot {snapshot.status}: to revert, both must be "
            "available, and the volume detached."
        )
    work.refuse_while_migrated(row)
    work.refuse_while_copied(row)
    work.refuse_if_read_only(row)
    if snapshot.size_gb != row.size_gb and not keep_size:
        raise BadRequest(
            f"Volume {row.id} cannot be reverted, because its size differs from the snapshot's. Create a new "
            "volume from the snapshot, or use `nova0 volume revert VOLUME`, which keeps the new size."
        )
    work.change(row, status="reverting")
    work.change(snapshot, status="restoring")
    work.begin("volume.revert", row, caller.context, snapshot_id=snapshot.id)


@service_call("volume POST /volumes/{id}/action os-reimage", needs="member", resource="volume")
@transactional
def reimage(caller: Caller, volume_id: str, image_id: str, *, allow_reserved: bool = False) -> None:
    row = volumes.get(volume_id, caller.context)
    reserved = ["reserved"] if allow_reserved else []
    work.require(row, "reimage", "available", "error", *reserved)
    for one in attachments.of_volume(row.id):
        if attachments.is_a_guests(one):
            raise Conflict(f"Volume {row.id} is attached to server {one.server_id}: detach it, or rebuild the server.")
    volumes.reimage(row, image_id, caller.context)


@service_call("volume POST /volumes/{id}/action os-volume_upload_image", needs="member", resource="volume")
@transactional
def upload(
    caller: Caller,
    volume_id: str,
    name: str,
    *,
    disk_format: str = "raw",
    visibility: str = "private",
    protected: bool = False,
    force: bool = False,
) -> tuple[VolumeRow, ImageRow]:
    """Start to copy the volume into a new image. `force` allows it while the volume is in use."""
    row = volumes.get(volume_id, caller.context)
    work.refuse_if_lun(row, "uploads to images")
    work.require(row, "upload", "available", *(["in-use"] if force else []))
    if row.key_id:
        raise BadRequest(
            f"Invalid volume: Volume {row.id} is encrypted, and an image would expose its data unencrypted: clone "
            "it instead."
        )
    image = _queued_image(caller, row, name, disk_format, visibility, protected)
    work.change(row, status="uploading")
    data: dict[str, Any] = {"image_id": image.id, "format": image.disk_format, "source": row.host, "copy": new_id()}
    work.begin("volume.upload", row, caller.context, **data)
    return row, image


def _queued_image(
    caller: Caller, row: VolumeRow, image_name: str, disk_format: str, visibility: str, protected: bool
) -> ImageRow:
    """Create the image's record under the rules and the quota of the image service."""
    own = (*fields.READ_ONLY, *fields.CHECKS, block_devices.PROPERTY)
    image = ImageRow(id=new_id(), owner=caller.project_id, tags=[], container_format="bare")
    kept = row.image_properties.items()
    image.properties = {name: text for name, text in kept if name not in own and not name.startswith(_OF_ITS_IMAGE)}
    fields.set_field(caller, image, "name", image_name)
    fields.set_field(caller, image, "visibility", visibility)
    image.disk_format, image.protected = disk_format, protected
    image_quota.one_more(caller.project_id)
    image_quota.bytes_more(caller.project_id, row.size_gb * 2**30 if image.disk_format == "raw" else 1)
    image_quota.properties(caller.project_id, {}, image.properties)
    image.save(force_insert=True)
    return image


@service_call("volume POST /volumes/{id}/action os-retype", needs="member", resource="volume")
@transactional
def retype(
    caller: Caller, volume_id: str, new_type: str, *, may_migrate: bool = False, prefers: str | None = None
) -> None:
    """Change a volume's type. If the volume must move, it goes to the host `prefers` when that has a suitable pool."""
    row = volumes.get(volume_id, caller.context)
    work.refuse_if_lun(row, "retyping", "Unmanage it, and manage it with the new type.")
    work.require(row, "retype", "available", "in-use")
    wanted = types.find(new_type, caller.context)
    if wanted.id == row.type_id:
        raise BadRequest(f"Invalid input received: New volume type must be different from {wanted.name}.")
    types.check_size(wanted, row.size_gb)
    types.refuse_other_encryption(wanted, row.key_id)
    for one in attachments.of_volume(row.id):
        replication.check_volume(one.server_id, row, wanted)
    if types.is_multiattach(wanted) != row.multiattach and attachments.of_volume(row.id):
        raise BadRequest("Invalid volume: multiattach can change only while a volume is available: detach it first.")
    if qos.limits_of(wanted.id) != qos.limits_of(row.type_id) and attachments.of_volume(row.id):
        raise BadRequest("Invalid volume: QoS limits can change only while a volume is available: detach it first.")
    kept = snapshots.unmanaged(row.id)
    gigabytes = row.size_gb + sum(one.size_gb for one in kept)
    quotas.check(row.project_id, wanted, volumes=1, snapshots=len(kept), gigabytes=gigabytes, type_only=True)
    try:
        pool_selection.choose(VolumeRow(**row.__data__ | {"type_id": wanted.id}), lambda _: True)
    except NoValidHost as error:
        if not may_migrate:
            raise BadRequest(
                f"The pool of volume {row.id} does not support the type {wanted.name}. Use migration_policy "
                f"on-demand to allow a migration. {error.message}"
            ) from None
        targets.begin(
            row, caller.context, caller.services.hosts.is_alive, type_id=wanted.id, status="retyping", prefers=prefers
        )
    else:
        work.change(row, type_id=wanted.id, multiattach=types.is_multiattach(wanted))
        notifications.add("volume.retype", row)


@service_call("volume POST /volumes/{id}/action os-set_bootable", needs="member", resource="volume")
@transactional
def set_bootable(caller: Caller, volume_id: str, bootable: bool) -> None:
    work.change(volumes.get(volume_id, caller.context), bootable=bootable)


@service_call("volume POST /volumes/{id}/action os-update_readonly_flag", needs="member", resource="volume")
@transactional
def set_read_only(caller: Caller, volume_id: str, read_only: bool) -> None:
    row = volumes.get(volume_id, caller.context)
    work.require(row, "update the readonly flag", "available")
    work.change(row, read_only=read_only)


@service_call("volume POST /volumes/{id}/action os-reset_status", needs="admin", resource="volume")
@transactional
def reset_status(
    caller: Caller,
    volume_id: str,
    *,
    status: str | None = None,
    attach_status: str | None = None,
    migration_status: str | None = None,
) -> None:
    row = volumes.get(volume_id, caller.context)
    if attach_status == "detached":
        for one in attachments.of_volume(row.id):
            attachments.refuse_if_a_guests(one)
            attachments.remove(one.id)
    if migration_status:
        work.refuse_while_migrated(row)
        work.change(row, migration_status=None if migration_status.lower() == "none" else migration_status)
    if status:
        work.change(row, status=status)


@service_call("volume POST /volumes/{id}/action os-force_delete", needs="admin", resource="volume")
@transactional
def force_delete(caller: Caller, volume_id: str) -> None:
    volumes.delete(volumes.get(volume_id, caller.context), caller.context, force=True)


@service_call("volume POST /volumes/{id}/action os-migrate_volume", needs="admin", resource="volume")
@transactional
def migrate(caller: Caller, volume_id: str, to: str | None = None, *, lock: bool = False) -> None:
    row = volumes.get(volume_id, caller.context)
    status = "maintenance" if lock and row.status == "available" else None
    targets.begin(row, caller.context, caller.services.hosts.is_alive, to=to, status=status)
