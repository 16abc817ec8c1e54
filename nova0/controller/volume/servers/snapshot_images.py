"""Takes the volume snapshots that belong to a server's image. Everything here runs inside a transaction.

If the server's root disk is a volume, the image has no data of its own.
"""

from __future__ import annotations

import json
from typing import Any

from nova0.controller.context import RequestContext
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.errors import Conflict
from nova0.controller.servers import block_devices
from nova0.controller.volume import attachments, snapshots
from nova0.controller.volume.tables import VolumeRow, VolumeSnapshotRow
from nova0.controller.volume.type_tables import VolumeMessageRow
from nova0.objects.capabilities import CONTAINER, vm_mode
from nova0.objects.states import VmState


def is_quiesced(server: InstanceRow) -> bool:
    """Return whether the guest must write its cached data first. The snapshots then wait for `begin`."""
    can_flush = server.spec.image_says("hw_qemu_guest_agent") or vm_mode(server.spec.image_properties) == CONTAINER
    return server.vm_state == VmState.ACTIVE and can_flush


def take(
    server: InstanceRow,
    context: RequestContext,
    name: str,
    mappings: list[dict[str, Any]] | None = None,
    *,
    reboots: bool = False,
) -> tuple[list[str], dict[str, str]]:
    """Take snapshots, and return their IDs and the image properties that name them in Nova's form. Raise ApiError.

    A mapping with an `attachment_id` gets a new snapshot of that volume, and its other keys replace the defaults. Any
    other mapping is listed as it is. Without `mappings`, every volume of the server gets a snapshot. If the server
    `reboots`, the snapshots wait for `begin`.
    """
    held = reboots or is_quiesced(server)
    if server.spec.image_says("os_require_quiesce") and not (held or server.vm_state == VmState.STOPPED):
        raise Conflict("The image sets os_require_quiesce, but no guest agent is running: stop the server first.")
    attached = {one.id: one for one in attachments.of_server(server.uuid)}
    ids, listed = [], []
    for mapping in [{"attachment_id": id} for id in attached] if mappings is None else mappings:
        given, defaults = dict(mapping), {}
        if one := attached.get(given.pop("attachment_id", "")):
            volume = VolumeRow.known("id", one.volume_id)
            snapshot = snapshots.create(volume, context, name=f"snapshot for {name}"[:255], force=True, held=held)
            ids.append(snapshot.id)
            defaults = {
                "source_type": "snapshot",
                "destination_type": "volume",
                "snapshot_id": snapshot.id,
                "volume_id": None,
                "volume_size": snapshot.size_gb,
                "boot_index": one.boot_index,
                "device_name": f"/dev/{one.device}",
                "delete_on_termination": one.delete_on_termination,
                "tag": one.tag,
            }
            if one.is_cdrom or (one.boot_index is not None and one.bus != "virtio"):
                defaults |= {"disk_bus": one.bus, "device_type": "cdrom" if one.is_cdrom else "disk"}
        listed.append(defaults | given)
    return ids, {block_devices.PROPERTY: json.dumps(listed), "bdm_v2": "True", "root_device_name": "/dev/vda"}


def begin(ids: list[str], context: RequestContext) -> None:
    for id in ids:
        if (row := VolumeSnapshotRow.one("id", id)) and row.status == "creating":
            snapshots.begin(row, context)


def statuses(ids: list[str]) -> set[str]:
    return {row.status if (row := VolumeSnapshotRow.one("id", id)) else "deleted" for id in ids}


def cause_of_failure(ids: list[str]) -> str:
    """Return the user message about the first of these snapshots that has one."""
    found = (one.text for id in ids for one in VolumeMessageRow.where("resource_id = ? ORDER BY created_at DESC", id))
    return next(found, "see `openstack volume message list`")


def drop(ids: list[str], context: RequestContext) -> None:
    for id in ids:
        if (row := VolumeSnapshotRow.one("id", id)) and row.status != "deleting":
            snapshots.delete(row, context, force=True)
