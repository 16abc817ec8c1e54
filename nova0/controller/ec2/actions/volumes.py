"""Volumes and their attachments. Local root disks are described as volumes too."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Sequence

from nova0.controller.compute.service import server_volumes
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.ec2 import image_mappings, kinds, root_disks, transitions, volume_settings, zones
from nova0.controller.ec2.account import Account, Item, bad_combination, invalid, missing, rows_in, unsupported
from nova0.controller.ec2.actions import snapshots, tags
from nova0.controller.ec2.filters import Query
from nova0.controller.ec2.kinds import SNAPSHOT, VOLUME
from nova0.controller.ec2.registry import action
from nova0.controller.ec2.root_disks import ANY_VOLUME, ROOT_DISK
from nova0.controller.ec2.volume_settings import AWS_TYPES
from nova0.controller.errors import AwsError
from nova0.controller.formats.times import timestamp
from nova0.controller.servers.instances import require_local
from nova0.controller.volume import attachments, types
from nova0.controller.volume.service import volumes as service
from nova0.controller.volume.tables import VolumeAttachmentRow, VolumeRow
from nova0.objects.states import VmState

MAX_SIZE_GB = 65_536
ALL_RESOURCES = {"IncludeManagedResources": (True,)}  # No other service manages resources, so none are hidden.


@action("volume POST /volumes")
def create_volume(
    account: Account,
    availability_zone: str = "",
    availability_zone_id: str = "",
    size: int | None = None,
    snapshot_id: str = "",
    volume_type: str = "",
    iops: int = 0,
    throughput: int = 0,
    volume_initialization_rate: int = 0,
    encrypted: bool = False,
    multi_attach_enabled: bool = False,
    tag_specifications: Sequence[Item] = (),
) -> Item:
    if not (zone_name := zone_given(availability_zone, availability_zone_id)):
        raise missing("AvailabilityZone")
    if checked_size(size) is None and not snapshot_id:
        raise missing("size/snapshot")
    speeds = {"Iops": iops, "Throughput": throughput, "VolumeInitializationRate": volume_initialization_rate}
    settings = volume_settings.changed(volume_settings.DEFAULT, {"VolumeType": volume_type, **speeds})
    zone = zones.resolve(account, zone_name)
    source = snapshots.source(account, snapshot_id, size) if snapshot_id else None
    row = service.create(
        account.caller,
        size_gb=source.size_gb if source else size,
        zone=zone,
        snapshot_id=source.uuid if source and source.type == "snapshot" else None,
        image=source.uuid if source and source.type == "image" else None,
        volume_type=type_for(account, volume_type, encrypted),
    )
    if multi_attach_enabled and not row.multiattach:
        raise unsupported("MultiAttachEnabled without a multiattach volume type, which an administrator can create")
    id = account.save(VOLUME.id_of(row.id), zone=(zone_name, zone), snapshot=snapshot_id).id
    volume_settings.save(account, id, row, settings)
    tags.add_requested(account, id, tag_specifications)
    return describe_one(account, id)


@action("volume DELETE /volumes/{id}")
def delete_volume(account: Account, volume_id: str) -> None:
    row = account.get(ANY_VOLUME, volume_id)
    if isinstance(row, InstanceRow) or attachments.of_volume(row.id):
        raise AwsError("VolumeInUse", f"Volume {volume_id} is currently attached to an instance.")
    if users := image_mappings.images_using(account, "volume_id", row.id):
        raise AwsError("VolumeInUse", f"Volume {volume_id} is currently in use by {', '.join(users)}")
    if row.status != "deleting":
        snapshots.require(row, "available", "error")
        service.delete_after_snapshots(account.caller, row.id)


@action(fixed=ALL_RESOURCES)
def describe_volumes(account: Account, query: Query, volume_ids: Sequence[str] = ()) -> Item:
    items = _describe(account, account.select(ANY_VOLUME, volume_ids))
    return query.page("Volumes", items, "status=State attachment.status=Attachments.State")


@action(fixed=ALL_RESOURCES)
def describe_volume_status(account: Account, query: Query, volume_ids: Sequence[str] = ()) -> Item:
    items: dict[str, Item] = {}
    for id, one in _describe(account, account.select(ANY_VOLUME, volume_ids)).items():
        status, check = ("impaired", "failed") if one["State"] == "error" else ("ok", "passed")
        items[id] = {"VolumeId": id, **zones.members(account, one["AvailabilityZone"]), "Actions": [], "Events": []}
        items[id]["VolumeStatus"] = {"Status": status, "Details": [{"Name": "io-enabled", "Status": check}]}
    return query.page("VolumeStatuses", items, tags="")


@action("compute POST /servers/{id}/os-volume_attachments")
def attach_volume(account: Account, volume_id: str, instance_id: str, device: str) -> Item:
    row, server = account.get(ANY_VOLUME, volume_id), require_local(account.get(kinds.INSTANCE, instance_id))
    if isinstance(row, InstanceRow) or (attachments.of_volume(row.id) and not row.multiattach):
        raise AwsError("VolumeInUse", f"{volume_id} is already attached to an instance")
    snapshots.require(row, "available", "in-use")
    used = [device_name(account, server, one) for one in attachments.of_server(server.uuid)]
    if checked_device(device) in (*used, server.root_device_name):
        raise invalid(f"Invalid value '{device}' for unixDevice. Attachment point {device} is already in use")
    with transitions.state_errors(server):
        attachment = server_volumes.attach(account.caller, server.uuid, row.id)
    current = {one.id for one in attachments.of_server(server.uuid)}
    names = {id: name for id, name in account.record(instance_id).data.get("devices", {}).items() if id in current}
    account.save(instance_id, devices=names | {attachment.id: device})
    return _attachment(account, server, attachment)


@action("compute DELETE /servers/{id}/os-volume_attachments/{id}", fixed={"Force": (True,)})
def detach_volume(account: Account, volume_id: str, instance_id: str = "", device: str = "") -> Item:
    if account.find(ROOT_DISK, volume_id):
        raise unsupported("detaching a local root disk: create a volume from its snapshot instead")
    row = account.get(VOLUME, volume_id)
    found = [
        (server, one) for one in attachments.of_volume(row.id) if (server := InstanceRow.one("uuid", one.server_id))
    ]
    if not found:
        raise AwsError("IncorrectState", f"Volume '{volume_id}' is in the 'available' state.")
    for server, one in found:
        if instance_id in ("", kinds.instance_id(server)) and device in ("", device_name(account, server, one)):
            with transitions.state_errors(server):
                server_volumes.detach(account.caller, server.uuid, row.id)
            return _attachment(account, server, one) | {"State": "detaching"}
    raise AwsError("InvalidAttachment.NotFound", f"The volume {volume_id} is not attached there.")


def zone_given(name: str | None, id: str | None) -> str | None:
    if name and id:
        raise bad_combination("Specify either AvailabilityZone or AvailabilityZoneId.")
    return name or id


def type_for(account: Account, name: str, encrypted: bool) -> str | None:
    """Return the ID of a volume type, or None for the default one. A type with the requested name takes precedence."""
    usable = [row for row in types.everything() if types.is_usable(row, account.caller.context)]
    named = [row for row in usable if row.name == name]
    if name and not named and name not in AWS_TYPES:
        raise invalid(f"nova0 does not have the volume type {name}. Use {', '.join(AWS_TYPES)} or a type's name.")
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


def root_device_name(account: Account, server: InstanceRow, rows: Sequence[VolumeAttachmentRow]) -> str:
    """Return the name that the launch gave to the root volume among these attachments, or else the default name."""
    names = (device_name(account, server, one) for one in rows if one.boot_index == 0)
    return next(names, image_mappings.ROOT_DEVICE)


def size_of(row: VolumeRow | InstanceRow) -> int:
    return root_disks.size_gb(row) if isinstance(row, InstanceRow) else row.size_gb


def describe_one(account: Account, id: str) -> Item:
    return _describe(account, {id: account.get(ANY_VOLUME, id)})[id]


def attachments_of(account: Account, server: InstanceRow, rows: Sequence[VolumeAttachmentRow] = ()) -> list[Item]:
    """Describe the attachment of a server's local root disk, if it has one, and then these attachments."""
    items = [_attachment(account, server, one) for one in sorted(rows, key=lambda one: one.device or "")]
    if (id := root_disks.id_of(server)) is None:
        return items
    root = {"VolumeId": id, "InstanceId": kinds.instance_id(server), "Device": image_mappings.ROOT_DEVICE}
    state = "attached" if server.launched_at else "attaching"
    return [{**root, "State": state, "AttachTime": timestamp(server.created_at), "DeleteOnTermination": True}, *items]


def _attachment(account: Account, server: InstanceRow, row: VolumeAttachmentRow) -> Item:
    return {
        "VolumeId": VOLUME.id_of(row.volume_id),
        "InstanceId": kinds.instance_id(server),
        "Device": device_name(account, server, row),
        "State": "attaching" if row.status == "reserved" else row.status,
        "AttachTime": timestamp(row.attached_at or row.created_at),
        "DeleteOnTermination": row.delete_on_termination,
    }


def _describe(account: Account, rows: dict[str, VolumeRow | InstanceRow]) -> dict[str, Item]:
    uuids = [row.id for row in rows.values() if isinstance(row, VolumeRow)]
    account.preload(kinds.instance_id(row) for row in rows.values() if isinstance(row, InstanceRow))
    found = list(rows_in(VolumeAttachmentRow, "volume_id", uuids, "replaces IS NULL"))
    servers = {one.uuid: one for one in rows_in(InstanceRow, "uuid", {one.server_id or "" for one in found})}
    attached = defaultdict(list)
    for one in found:
        if server := servers.get(one.server_id or ""):
            attached[one.volume_id].append(_attachment(account, server, one))
    return {
        id: {"VolumeId": id, "OwnerId": account.id, "CreateTime": timestamp(row.created_at)}
        | {"VolumeArn": kinds.arn(account, VOLUME, id)}
        | {"SnapshotId": account.record(id).data.get("snapshot", "")}
        | volume_settings.shown(volume_settings.of(account, id, row), size_of(row))
        | (_volume(account, id, row, attached[row.id]) if isinstance(row, VolumeRow) else _root_disk(account, id, row))
        for id, row in rows.items()
    }


def _volume(account: Account, id: str, row: VolumeRow, attached: list[Item]) -> Item:
    return {
        "State": _state(row, bool(attached)),
        **zones.members(account, zones.shown(account, id, row.zone)),
        "Encrypted": bool(row.key_id),
        "MultiAttachEnabled": row.multiattach,
        "Attachments": attached,
        "Tags": tags.shown(account, id, row.name),
    } | ({"SnapshotId": SNAPSHOT.id_of(row.snapshot_id)} if row.snapshot_id else {})


def _root_disk(account: Account, id: str, server: InstanceRow) -> Item:
    return {
        "State": "error" if server.vm_state == VmState.ERROR and not server.launched_at else "in-use",
        **zones.members(account, zones.shown(account, kinds.instance_id(server), server.availability_zone)),
        "Encrypted": False,
        "MultiAttachEnabled": False,
        "Attachments": attachments_of(account, server),
        "Tags": tags.shown(account, id),
    }


def _state(row: VolumeRow, is_attached: bool) -> str:
    if row.status.startswith("error"):
        return "error"
    if row.status in ("creating", "downloading", "deleting"):
        return "deleting" if row.status == "deleting" else "creating"
    return "in-use" if is_attached else "available"
