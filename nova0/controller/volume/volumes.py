"""Making and deleting volumes. Everything here runs inside a transaction, and raises ApiError in Cinder's words."""

from __future__ import annotations

import math
from typing import Any

from nova0.controller.context import RequestContext
from nova0.controller.db.image_tables import ImageRow
from nova0.controller.db.operation_tables import OperationRow
from nova0.controller.errors import BadRequest, Conflict, NotFound
from nova0.controller.hosts import zones
from nova0.controller.image import boot_image
from nova0.controller.servers import driver_support
from nova0.controller.volume import attachments, messages, quotas, snapshots, types, work
from nova0.controller.volume.encryption import keys
from nova0.controller.volume.tables import VolumeRow, VolumeSnapshotRow
from nova0.disk_image.layout import ROOT_TAR
from nova0.objects.capabilities import CONTAINER, Operation

RETAINED = "retained"  # The volume was deleted through EC2, and exists only because its snapshots are stored with it.
DELETABLE = ("available", "error", "error_restoring", "error_extending", "error_managing", RETAINED)
_NOT_INHERITED = ("os_glance", "img_signature")


def get(volume_id: str, context: RequestContext) -> VolumeRow:
    """Raises NotFound, also for another project's."""
    row = VolumeRow.one("id", volume_id)
    if row is None or not context.can_see(row.project_id):
        raise NotFound.of("Volume", volume_id)
    return row


def create(context: RequestContext, *, hints: dict[str, Any] | None = None, **wanted: Any) -> VolumeRow:
    """As `record`; the conductor makes it `available` or `error`."""
    row = record(context, **wanted)
    work.begin("volume.create", row, context, from_image=wanted.get("image_id"), hints=hints or {})
    return row


def record(
    context: RequestContext,
    *,
    size_gb: int | None = None,
    name: str | None = None,
    description: str | None = None,
    volume_type: str | None = None,
    zone: str | None = None,
    image_id: str | None = None,
    snapshot_id: str | None = None,
    source_volume_id: str | None = None,
    properties: dict[str, str] | None = None,
) -> VolumeRow:
    """The row of a volume of the caller's project, `creating`. A copy has the size, type and zone of its source unless
    they are given. `volume_type`: a name or an id."""
    if sum(one is not None for one in (image_id, snapshot_id, source_volume_id)) > 1:
        raise BadRequest("Invalid input received: specify only one of imageRef, snapshot_id and source_volid.")
    row = VolumeRow(project_id=context.project_id, user_id=context.user_id, name=name, description=description)
    row.size_gb, row.zone, row.properties = size_gb or 0, zone or "", properties or {}
    row.snapshot_id, row.source_volume_id = snapshot_id, source_volume_id
    if snapshot_id is not None:
        snapshot = snapshots.get(snapshot_id, context)
        work.require(snapshot, "create a volume from it", "available")
        _inherit(row, snapshot, VolumeRow.known("id", snapshot.volume_id))
    elif source_volume_id is not None:
        source = get(source_volume_id, context)
        work.refuse_if_lun(source, "clones")
        work.require(source, "be cloned", "available", "in-use")
        _inherit(row, source, source)
    if row.size_gb < 1:
        raise BadRequest("Invalid input received: Volume size must be given, as an integer greater than 0.")
    if image_id is not None:
        image = usable_image(image_id, row.size_gb, context)
        row.bootable, row.image_properties = True, image_properties(image)
        volume_type = volume_type or image.properties.get("cinder_img_volume_type")
    kind = types.of(row.type_id) if row.type_id and not volume_type else types.find(volume_type, context)
    if zone and (not zones.exists(zone) or zone not in (types.zones(kind) or [zone])):
        raise BadRequest(f"Availability zone '{zone}' is invalid.")
    row.type_id, row.multiattach = kind.id, types.is_multiattach(kind)
    types.check_size(kind, row.size_gb)
    quotas.check(row.project_id, kind, volumes=1, gigabytes=row.size_gb)
    if snapshot_id is None and source_volume_id is None:
        row.key_id = keys.promise() if types.is_encrypted(kind) else None
    else:
        types.refuse_other_encryption(kind, row.key_id)
        row.key_id = keys.share(row.key_id)
    row = VolumeRow.create(**row.__data__)
    return row


def _inherit(row: VolumeRow, source: VolumeRow | VolumeSnapshotRow, volume: VolumeRow) -> None:
    row.size_gb = row.size_gb or source.size_gb
    if row.size_gb < source.size_gb:
        raise BadRequest(
            f"Invalid input received: Volume size '{row.size_gb}'GB cannot be smaller than that of its source, "
            f"{source.size_gb}GB."
        )
    if row.zone not in ("", volume.zone):
        raise BadRequest(
            f"Invalid input received: Volume must be in the availability zone of its source, {volume.zone}."
        )
    row.zone, row.type_id, row.key_id = volume.zone, volume.type_id, volume.key_id
    row.bootable, row.image_properties = source.bootable, source.image_properties


def usable_image(image_id: str, size_gb: int, context: RequestContext, host: str | None = None) -> ImageRow:
    """Return an image that the caller may use and that fits a volume of that size. `host` is the volume's host."""
    image = boot_image.find(image_id, context)
    if image is None:
        raise BadRequest(f"Invalid image identifier or unable to access requested image: {image_id}.")
    if image.status != "active":
        raise BadRequest(f"Invalid input received: Image {image_id} is not active.")
    if image.disk_format == ROOT_TAR:
        able = driver_support.hosts_with(Operation.CONTAINER_ROOT_VOLUMES)
        if not able or host not in (None, *able):
            raise BadRequest(
                f"Invalid input received: Image {image_id} is for containers, so the volume's host must have the lxc "
                "driver of a current release. Ask an administrator to add that driver or to upgrade the host."
            )
    needed = max(math.ceil(boot_image.disk_bytes(image_id) / 2**30), image.min_disk)
    if size_gb < needed:
        raise BadRequest(f"Invalid input received: Image {image_id} needs a volume of {needed}GB, not {size_gb}GB.")
    return image


def image_properties(image: ImageRow) -> dict[str, str]:
    """The `volume_image_metadata` of a volume that is made of it."""
    own = {name: value for name, value in image.properties.items() if not name.startswith(_NOT_INHERITED)}
    own |= {name: getattr(image, name) for name in ("checksum", "container_format", "disk_format", "size")}
    if image.disk_format == ROOT_TAR:
        own.setdefault("hw_vm_mode", CONTAINER)
    own |= {"image_id": image.id, "image_name": image.name, "min_disk": image.min_disk, "min_ram": image.min_ram}
    return {name: str(value) for name, value in own.items() if value is not None}


def reimage(row: VolumeRow, image_id: str, context: RequestContext) -> OperationRow:
    """It is `downloading` until it has that image's bytes. Its status is the caller's to check."""
    work.refuse_if_lun(row, "reimaging")
    image = usable_image(image_id, row.size_gb, context, row.host)
    work.refuse_while_migrated(row)
    work.refuse_while_copied(row)
    work.refuse_if_read_only(row)
    work.change(row, status="downloading")
    return work.begin("volume.reimage", row, context, from_image=image_id, image=image_properties(image))


def delete(row: VolumeRow, context: RequestContext, *, cascade: bool = False, force: bool = False) -> None:
    """`cascade`: with its snapshots. `force`: whatever its status, and ending what is under way; but never from under
    a server."""
    work.refuse_if_lun(row, "deletion", work.UNMANAGE_HINT)
    attached, kept = attachments.of_volume(row.id), snapshots.of_volume(row.id)
    if not force:
        work.require(row, "be deleted", *DELETABLE)
    for one in attached:
        if not force or attachments.is_a_guests(one):
            raise BadRequest(f"Invalid volume: Volume {row.id} is attached to {one.server_id}: detach it first.")
    own = [one for one in kept if not one.is_managed]
    if own and not cascade:
        raise BadRequest(f"Invalid volume: Volume {row.id} has {len(own)} snapshots: delete them, or use cascade.")
    doomed: list[VolumeRow | VolumeSnapshotRow] = [row, *kept]
    if not force:
        for snapshot in own:
            work.require(snapshot, "be deleted with its volume", "available", "error", "deleting", "error_deleting")
        for source in doomed:
            work.refuse_while_copied(source)
    for each in doomed:
        work.change(each, status="deleting")
    for one in attached:
        attachments.remove(one.id)
    if not any(one.kind == "volume.delete" for one in work.under_way(row.id)):
        work.begin("volume.delete", row, context, supersedes=True)


def refuse_managed(lun: str) -> None:
    """Raise Conflict if an iSCSI LUN is already a volume. The names of targets are case-insensitive."""
    for row in VolumeRow.where("lower(lun) = ?", lun.lower()):
        raise Conflict(f"The LUN {lun} is already managed as volume {row.id}.")


def retain(row: VolumeRow) -> None:
    """Make a volume unusable, and have it deleted together with its last snapshot."""
    work.require(row, "be deleted", *DELETABLE)
    work.refuse_while_copied(row)
    work.change(row, status=RETAINED)


def forget_host(host: str) -> None:
    """It was evicted, and has its disks still: its volumes keep its name."""
    for row in VolumeRow.where("host = ? AND status <> 'deleting'", host):
        work.change(row, status="error")
        messages.record(row, "keep volume", "The volume's host was removed from the cloud: ask an administrator.")
