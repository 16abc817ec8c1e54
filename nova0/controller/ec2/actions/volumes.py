"""Volumes, their attachments and their snapshots."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Sequence

from nova0.controller.compute.service import server_volumes
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.ec2 import image_mappings, kinds, zones
from nova0.controller.ec2.account import Account, Item, invalid, missing, rows_in, unsupported
from nova0.controller.ec2.actions import tags
from nova0.controller.ec2.filters import Query
from nova0.controller.ec2.kinds import SNAPSHOT, VOLUME
from nova0.controller.ec2.registry import action
from nova0.controller.errors import AwsError
from nova0.controller.formats.times import timestamp
from nova0.controller.servers.instances import require_local
from nova0.controller.volume import attachments, types
from nova0.controller.volume.service import snapshots as snapshot_service
from nova0.controller.volume.service import volume_actions
from nova0.controller.volume.service import volumes as service
from nova0.controller.volume.tables import VolumeAttachmentRow, VolumeRow, VolumeSnapshotRow

GENERAL_TYPES = ("gp2", "gp3", "standard")  # These promise no particular speed, so they select the default type.
MAX_SIZE_GB = 65_536
SNAPSHOT_IN_USE = "InvalidSnapshot.InUse"
_FILTERS = (
    "volume-id volume-type size snapshot-id availability-zone create-time encrypted multi-attach-enabled status=State "
    "attachment.instance-id=Attachments.InstanceId attachment.device=Attachments.Device "
    "attachment.status=Attachments.State attachment.delete-on-termination=Attachments.DeleteOnTermination"
)
_SNAPSHOT_FILTERS = "snapshot-id volume-id volume-size description encrypted owner-id progress start-time status=State"


@action("volume POST /volumes")
def create_volume(
    account: Account,
    availability_zone: str,
    size: int | None = None,
    snapshot_id: str = "",
    volume_type: str = "",
    encrypted: bool = False,
    tag_specifications: Sequence[Item] = (),
) -> Item:
    if size is None and not snapshot_id:
        raise missing("size/snapshot")
    zone = zones.resolve(account, availability_zone)
    row = service.create(
        account.caller,
        size_gb=checked_size(size),
        zone=zone,
        snapshot_id=account.get(SNAPSHOT, snapshot_id).id if snapshot_id else None,
        volume_type=type_for(account, volume_type, encrypted),
    )
    id = account.save(VOLUME.id_of(row.id), zone=(availability_zone, zone), type=(volume_type, row.type_id)).id
    tags.add_requested(account, id, tag_specifications)
    return _describe(account, {id: account.get(VOLUME, id)})[id]


@action("volume DELETE /volumes/{id}")
def delete_volume(account: Account, volume_id: str) -> None:
    row = account.get(VOLUME, volume_id)
    if attachments.of_volume(row.id):
        raise AwsError("VolumeInUse", f"Volume {volume_id} is currently attached to an instance.")
    if users := image_mappings.images_using(account, "volume_id", row.id):
        raise AwsError("VolumeInUse", f"Volume {volume_id} is currently in use by {', '.join(users)}")
    if row.status != "deleting":
        _require(row, "available", "error")
        service.delete_after_snapshots(account.caller, row.id)


@action()
def describe_volumes(account: Account, query: Query, volume_ids: Sequence[str] = ()) -> Item:
    return query.page("Volumes", _describe(account, account.select(VOLUME, volume_ids)), _FILTERS)


@action()
def describe_volume_status(account: Account, query: Query, volume_ids: Sequence[str] = ()) -> Item:
    items = {
        id: {"VolumeId": id, "AvailabilityZone": zones.shown(account, id, row.zone), "Actions": [], "Events": []}
        | {"VolumeStatus": {"Status": "impaired" if row.status.startswith("error") else "ok"}}
        for id, row in account.select(VOLUME, volume_ids).items()
    }
    return query.page("VolumeStatuses", items, "availability-zone volume-status.status", tags="")


@action("volume POST /volumes/{id}/action os-extend")
def modify_volume(account: Account, volume_id: str, size: int | None = None, volume_type: str = "") -> Item:
    row = account.get(VOLUME, volume_id)
    before, old_type = row.size_gb, type_name(account, volume_id, row)
    if volume_type and volume_type != old_type:
        if volume_type not in GENERAL_TYPES or old_type not in GENERAL_TYPES:
            raise unsupported(f"changing the type of a volume from {old_type} to {volume_type}")
        account.save(volume_id, type=(volume_type, row.type_id))
    if (after := checked_size(size) or before) != before:
        volume_actions.extend(account.caller, row.id, after)
    state = "completed" if after == before else "modifying"
    sizes = {"OriginalSize": before, "TargetSize": after}
    labels = {"OriginalVolumeType": old_type, "TargetVolumeType": volume_type or old_type}
    return {"VolumeModification": {"VolumeId": volume_id, "ModificationState": state, **sizes, **labels}}


@action("compute POST /servers/{id}/os-volume_attachments")
def attach_volume(account: Account, volume_id: str, instance_id: str, device: str) -> Item:
    row, server = account.get(VOLUME, volume_id), require_local(account.get(kinds.INSTANCE, instance_id))
    if attachments.of_volume(row.id) and not row.multiattach:
        raise AwsError("VolumeInUse", f"{volume_id} is already attached to an instance")
    _require(row, "available", "in-use")
    used = [device_name(account, server, one) for one in attachments.of_server(server.uuid)]
    if checked_device(device) in (*used, server.root_device_name):
        raise invalid(f"Invalid value '{device}' for unixDevice. Attachment point {device} is already in use")
    attachment = server_volumes.attach(account.caller, server.uuid, row.id)
    current = {one.id for one in attachments.of_server(server.uuid)}
    names = {id: name for id, name in account.record(instance_id).data.get("devices", {}).items() if id in current}
    account.save(instance_id, devices=names | {attachment.id: device})
    return _attachment(account, server, attachment)


@action("compute DELETE /servers/{id}/os-volume_attachments/{id}")
def detach_volume(account: Account, volume_id: str, instance_id: str = "", device: str = "") -> Item:
    row = account.get(VOLUME, volume_id)
    found = [
        (server, one) for one in attachments.of_volume(row.id) if (server := InstanceRow.one("uuid", one.server_id))
    ]
    if not found:
        raise AwsError("IncorrectState", f"Volume '{volume_id}' is in the 'available' state.")
    for server, one in found:
        if instance_id in ("", kinds.instance_id(server)) and device in ("", device_name(account, server, one)):
            server_volumes.detach(account.caller, server.uuid, row.id)
            return _attachment(account, server, one) | {"State": "detaching"}
    raise AwsError("InvalidAttachment.NotFound", f"The volume {volume_id} is not attached there.")


@action("volume POST /snapshots")
def create_snapshot(
    account: Account, volume_id: str, description: str = "", tag_specifications: Sequence[Item] = ()
) -> Item:
    volume = account.get(VOLUME, volume_id)
    _require(volume, "available", "in-use")
    row = snapshot_service.create(account.caller, volume.id, description=description, force=True)
    tags.add_requested(account, SNAPSHOT.id_of(row.id), tag_specifications)
    return _snapshot(account, row)


@action("volume DELETE /snapshots/{id}")
def delete_snapshot(account: Account, snapshot_id: str) -> None:
    if (row := account.get(SNAPSHOT, snapshot_id)).status != "deleting":
        if users := image_mappings.images_using(account, "snapshot_id", row.id):
            raise AwsError(SNAPSHOT_IN_USE, f"The snapshot {snapshot_id} is currently in use by {', '.join(users)}")
        _require(row, "available", "error")
        snapshot_service.delete(account.caller, row.id)


@action()
def describe_snapshots(
    account: Account,
    query: Query,
    snapshot_ids: Sequence[str] = (),
    owner_ids: Sequence[str] = ("self",),
    restorable_by_user_ids: Sequence[str] = ("self",),
) -> Item:
    rows = account.select(SNAPSHOT, snapshot_ids)
    is_own = all({"self", account.id} & set(ids) for ids in (owner_ids, restorable_by_user_ids))
    items = {id: _snapshot(account, row) for id, row in rows.items() if is_own}
    return query.page("Snapshots", items, _SNAPSHOT_FILTERS)


def type_for(account: Account, name: str, encrypted: bool) -> str | None:
    """Return the ID of a volume type, or None for the default one. A type with the requested name takes precedence."""
    usable = [row for row in types.everything() if types.is_usable(row, account.caller.context)]
    named = [row for row in usable if row.name == name]
    if name and not named and name not in GENERAL_TYPES:
        raise invalid(f"nova0 does not have the volume type {name}. Use {', '.join(GENERAL_TYPES)} or a type's name.")
    for row in named or (usable if encrypted else ()):
        if not encrypted or types.is_encrypted(row):
            return str(row.id)
    if encrypted:
        raise unsupported("encrypted volumes without an encrypted volume type, which an administrator can create")
    return None


def checked_size(size: int | None) -> int | None:
    if size is not None and not 1 <= size <= MAX_SIZE_GB:
        raise invalid(f"A volume's size must be between 1 and {MAX_SIZE_GB} GiB.")
    return size


def checked_device(name: str) -> str:
    if not re.fullmatch("(/dev/)?(sd|hd|vd|xvd)[a-z]{1,2}[0-9]{0,2}", name):
        raise invalid(f"Value ({name}) for parameter device is invalid. Use a name such as /dev/sdf.")
    return name


def device_name(account: Account, server: InstanceRow, row: VolumeAttachmentRow) -> str:
    """Return the name that was requested for an attachment. As on AWS, the guest may use another one."""
    return str(account.record(kinds.instance_id(server)).data.get("devices", {}).get(row.id, f"/dev/{row.device}"))


def type_name(account: Account, id: str, row: VolumeRow) -> str:
    """Return the type that was requested for a volume, unless it has been retyped since."""
    name, type_id = account.record(id).data.get("type", ("", ""))
    return str(name) if name and type_id == row.type_id else "standard"


def attachment_state(row: VolumeAttachmentRow) -> str:
    return "attaching" if row.status == "reserved" else str(row.status)


def _require(row: VolumeRow | VolumeSnapshotRow, *statuses: str) -> None:
    if row.status not in statuses:
        raise AwsError("IncorrectState", f"The resource is {row.status}, but must be {' or '.join(statuses)}.")


def _attachment(account: Account, server: InstanceRow, row: VolumeAttachmentRow) -> Item:
    return {
        "VolumeId": VOLUME.id_of(row.volume_id),
        "InstanceId": kinds.instance_id(server),
        "Device": device_name(account, server, row),
        "State": attachment_state(row),
        "AttachTime": timestamp(row.attached_at or row.created_at),
        "DeleteOnTermination": row.delete_on_termination,
    }


def _describe(account: Account, rows: dict[str, VolumeRow]) -> dict[str, Item]:
    found = list(rows_in(VolumeAttachmentRow, "volume_id", [row.id for row in rows.values()], "replaces IS NULL"))
    servers = {one.uuid: one for one in rows_in(InstanceRow, "uuid", {one.server_id or "" for one in found})}
    attached = defaultdict(list)
    for one in found:
        if server := servers.get(one.server_id or ""):
            attached[one.volume_id].append(_attachment(account, server, one))
    return {
        id: {
            "VolumeId": id,
            "Size": row.size_gb,
            "State": _state(row, bool(attached[row.id])),
            "AvailabilityZone": zones.shown(account, id, row.zone),
            "CreateTime": timestamp(row.created_at),
            "SnapshotId": SNAPSHOT.id_of(row.snapshot_id) if row.snapshot_id else "",
            "VolumeType": type_name(account, id, row),
            "Encrypted": bool(row.key_id),
            "MultiAttachEnabled": row.multiattach,
            "Attachments": attached[row.id],
            "Tags": tags.shown(account, id, row.name),
        }
        for id, row in rows.items()
    }


def _state(row: VolumeRow, is_attached: bool) -> str:
    if row.status.startswith("error"):
        return "error"
    if row.status in ("creating", "downloading", "deleting"):
        return "deleting" if row.status == "deleting" else "creating"
    return "in-use" if is_attached else "available"


def _snapshot(account: Account, row: VolumeSnapshotRow) -> Item:
    id, volume = SNAPSHOT.id_of(row.id), VolumeRow.one("id", row.volume_id)
    state = "pending" if row.status == "creating" else "error" if row.status.startswith("error") else "completed"
    return {
        "SnapshotId": id,
        "VolumeId": VOLUME.id_of(row.volume_id),
        "VolumeSize": row.size_gb,
        "OwnerId": account.id,
        "Description": row.description or "",
        "State": state,
        "Progress": "100%" if state == "completed" else "0%",
        "StartTime": timestamp(row.created_at),
        "Encrypted": bool(volume and volume.key_id),
        "Tags": tags.shown(account, id),
    }
