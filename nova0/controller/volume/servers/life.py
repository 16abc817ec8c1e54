"""The volumes that a server gets when it is made, and what becomes of them at its end. Everything here runs inside a
transaction. `devices` are as `block_devices.normalised` gives them."""

from __future__ import annotations

import math
from contextlib import suppress
from typing import Any

from nova0.controller.context import RequestContext
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.db.image_tables import ImageRow
from nova0.controller.errors import BadRequest, NotFound
from nova0.controller.image import boot_image
from nova0.controller.servers import block_devices, preconditions
from nova0.controller.volume import attachments, snapshots, types, volumes, work
from nova0.controller.volume.servers import mappings, replication, sharing
from nova0.controller.volume.tables import VolumeAttachmentRow, VolumeRow, VolumeSnapshotRow
from nova0.disk_image.layout import ROOT_TAR
from nova0.objects.flavor import Flavor
from nova0.objects.image import ImageRef
from nova0.objects.instance import TRUE_WORDS, RootVolume

ROOT_ON_VOLUME = "nova0:root_on_volume"  # an extra spec of flavors; with _ for : a property of images
BEING_MADE = ("creating", "downloading")
_INVALID = "Block Device Mapping is Invalid"

Device = dict[str, Any]


def root_on_volume(flavor: Flavor, image: ImageRef, *, is_required: bool = False) -> Device | None:
    """Return the mapping of a root volume if one is required, or if the flavor or else the image asks for it."""
    asked = flavor.extra_specs.get(ROOT_ON_VOLUME, image.properties.get(ROOT_ON_VOLUME.replace(":", "_"), ""))
    if not (is_required or asked.lower() in TRUE_WORDS) or image.is_iso:
        return None
    needed = 2**30 + 4 * image.size if image.disk_format == ROOT_TAR else boot_image.disk_bytes(image.id)
    size_gb = flavor.root_gb or max(1, image.min_disk_gb, math.ceil(needed / 2**30))
    return {"source_type": "image", "destination_type": "volume", "uuid": image.id, "boot_index": 0,
            "volume_size": size_gb, "delete_on_termination": True}  # fmt: skip


def check_named_by(image_id: str, devices: list[Device], context: RequestContext) -> None:
    """Another project's image names only what is that project's: else its system would be given the volumes of whoever
    boots it, and by an admin anybody's. Raises BadRequest."""
    owner = ImageRow.known("id", image_id).owner
    for device in devices if owner and owner != context.project_id else ():
        table = VolumeRow if device.get("source_type") == "volume" else VolumeSnapshotRow
        row = table.one("id", device.get("uuid", ""))
        if row and row.project_id != owner and context.can_see(row.project_id):
            raise BadRequest(
                f"{_INVALID}: image {image_id} refers to {row.id}, which does not belong to the image's project."
            )


def root_of(device: Device, context: RequestContext, *, beside_image: bool) -> RootVolume:
    """`beside_image`: the request names one, too; then Nova does not ask for a bootable volume. Raises BadRequest."""
    source, properties = device["source_type"], dict[str, str]()
    try:
        if source == "image":
            properties = volumes.image_properties(volumes.usable_image(device["uuid"], device["volume_size"], context))
        elif source == "snapshot":
            properties = snapshots.get(device["uuid"], context).image_properties
        elif source == "volume":
            volume = volumes.get(device["uuid"], context)
            if not volume.bootable and not beside_image:
                raise BadRequest(
                    f"Block Device {volume.id} is not bootable. Run `openstack volume set --bootable {volume.id}`."
                )
            properties = volume.image_properties
    except NotFound as error:
        raise BadRequest(f"{_INVALID}: {error.message}") from None
    return root_with(properties, context)


def root_with(properties: dict[str, str], context: RequestContext) -> RootVolume:
    """Raises BadRequest for a kernel or a ramdisk that the caller may not use."""
    named = {part: properties.get(f"{part}_id") for part in ("kernel", "ramdisk")}
    parts = {part: boot_image.ref(id, context) for part, id in named.items() if id and id != "nokernel"}
    return RootVolume(properties=properties, **parts)


def reserve_all(
    uuid: str, devices: list[Device], context: RequestContext, *, multiattach: bool, bus: str = "virtio"
) -> None:
    """Make the volumes that are not there, and reserve them all. `multiattach`: whether the request's microversion
    knows that. Raises ApiError."""
    wanted = [device for device in devices if device["destination_type"] == "volume"]
    if wanted:
        preconditions.all_hosts_have(mappings.SERVICE_VERSION, "A server with volumes")
    for device in sorted(
        wanted, key=lambda one: (one["boot_index"] < 0, one["boot_index"], one.get("device_name", ""))
    ):
        columns = {
            "device": mappings.ROOT if device["boot_index"] == 0 else mappings.free_device(uuid),
            "bus": bus,
            "boot_index": device["boot_index"] if device["boot_index"] >= 0 else None,
            "tag": device.get("tag"),
            "delete_on_termination": device["delete_on_termination"],
        }
        if block_devices.is_cdrom(device):
            preconditions.all_hosts_have(block_devices.SERVICE_VERSION, "A volume as a CD")
            columns |= {"is_cdrom": True, "read_only": True, "bus": device.get("disk_bus", "ide")}
        try:
            if device["source_type"] == "volume":
                reserve(volumes.get(device["uuid"], context), uuid, multiattach=multiattach, **columns)
            else:
                VolumeAttachmentRow.create(volume_id=_made(device, context).id, server_id=uuid, **columns)
        except NotFound as error:
            raise BadRequest(f"{_INVALID}: {error.message}") from None
    if any(device["boot_index"] == 0 for device in wanted):
        _check_container_root(uuid)
    if any(device.get("tag") for device in wanted):
        mappings.record_paths(uuid)
        mappings.record_access(uuid)


def _check_container_root(uuid: str) -> None:
    """Raise BadRequest if the server is a container whose root volume could not be mounted as requested."""
    if not sharing.is_container(InstanceRow.known("uuid", uuid)):
        return
    for one in (one for one in attachments.of_server(uuid) if one.boot_index == 0):
        volume = VolumeRow.known("id", one.volume_id)
        unsupported = {
            "be multiattach": volume.multiattach,
            "be read-only": volume.read_only or one.read_only,
            "have a tag, because it is always mounted on / and is never shared": one.tag,
        }
        for what in filter(unsupported.get, unsupported):
            raise BadRequest(f"{_INVALID}: the root volume of a container cannot {what}.")


def reserve(volume: VolumeRow, uuid: str, *, multiattach: bool, **columns: Any) -> VolumeAttachmentRow:
    """For a server's guest. Raises BadRequest."""
    replication.check_volume(uuid, volume, types.of(volume.type_id))
    if volume.multiattach and not multiattach:
        raise BadRequest("Multiattach volumes are only supported starting with compute API version 2.60.")
    if any(one.volume_id == volume.id for one in attachments.of_server(uuid)):
        raise BadRequest(f"Invalid volume: volume {volume.id} is already attached to instance {uuid}.")
    if not volume.multiattach and columns.get("tag") == volume.id and attachments.of_volume(volume.id):
        server = InstanceRow.known("uuid", uuid)  # This tag asks to join the containers that have the volume.
        if sharing.is_container(server):
            attachments.check_reservable(volume, is_shared=True)
            columns["mount_id"] = sharing.mount_to_join(volume, server)[0]
    return attachments.reserve(volume, uuid, **columns)


def _made(device: Device, context: RequestContext) -> VolumeRow:
    source = {} if device["source_type"] == "blank" else {f"{device['source_type']}_id": device["uuid"]}
    size_gb, volume_type = device.get("volume_size"), device.get("volume_type")
    return volumes.create(context, size_gb=size_gb, name="", volume_type=volume_type, **source)


def not_ready(uuid: str) -> dict[str, str]:
    """The status of each of its volumes that a guest can't have now."""
    found = {one.volume_id: VolumeRow.known("id", one.volume_id).status for one in attachments.of_server(uuid)}
    return {id: status for id, status in found.items() if status != attachments.resting_status(id)}


def leaves_volumes(uuid: str) -> bool:
    """Return whether one of a server's volumes would remain after the server's deletion."""
    return any(
        not one.delete_on_termination
        or VolumeRow.known("id", one.volume_id).status == "detaching"
        or snapshots.unmanaged(one.volume_id)
        or len(attachments.of_volume(one.volume_id)) > 1
        for one in attachments.of_server(uuid)
    )


def release_all(uuid: str, context: RequestContext) -> None:
    """The server ends. A volume that was to go with it stays while it has snapshots or other servers."""
    for one in attachments.of_server(uuid):
        attachments.remove(one.id)
        volume = VolumeRow.one("id", one.volume_id)
        if volume and one.delete_on_termination:
            cascade = all(snapshot.status == "deleting" for snapshot in snapshots.unmanaged(volume.id))
            with suppress(BadRequest):
                volumes.delete(
                    volume, context, cascade=cascade, force=volume.status in BEING_MADE or work.is_migrated(volume)
                )
