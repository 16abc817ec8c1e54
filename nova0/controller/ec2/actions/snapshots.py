"""Snapshots of volumes and of local root disks."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from nova0.controller.auth.aws_policy import access
from nova0.controller.compute.operations.snapshot import Snapshot
from nova0.controller.compute.service import server_actions
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.db.image_tables import ImageRow
from nova0.controller.ec2 import image_mappings, kinds, root_disks, transaction, transitions
from nova0.controller.ec2.account import Account, Item, invalid, missing, unsupported
from nova0.controller.ec2.actions import tags
from nova0.controller.ec2.filters import Query
from nova0.controller.ec2.kinds import SNAPSHOT, VOLUME
from nova0.controller.ec2.registry import action
from nova0.controller.ec2.root_disks import ANY_SNAPSHOT, ANY_VOLUME, ROOT_SNAPSHOT
from nova0.controller.errors import AwsError
from nova0.controller.formats.times import timestamp
from nova0.controller.image.service import images as image_service
from nova0.controller.servers.instances import require_local
from nova0.controller.volume import attachments
from nova0.controller.volume.service import snapshots as service
from nova0.controller.volume.tables import VolumeRow, VolumeSnapshotRow
from nova0.objects.states import VmState

IN_USE = "InvalidSnapshot.InUse"
_CREATE = "volume POST /snapshots"
_FIXED = {"Location": ("regional",)}


class Source(NamedTuple):
    """The data for a new volume. `type` is "snapshot", or "image" for the snapshot of a local root disk."""

    type: str
    uuid: str
    size_gb: int


@action(_CREATE, fixed=_FIXED)
def create_snapshot(
    account: Account, volume_id: str, description: str = "", tag_specifications: Sequence[Item] = ()
) -> Item:
    volume = account.get(ANY_VOLUME, volume_id)
    if isinstance(volume, InstanceRow):
        id = _copy_root_disk(account, volume_id, volume, description)
    else:
        require(volume, "available", "in-use")
        id = SNAPSHOT.id_of(service.create(account.caller, volume.id, description=description, force=True).id)
    tags.add_requested(account, id, tag_specifications)
    return _describe(account, id, account.get(ANY_SNAPSHOT, id))


@action(_CREATE, fixed=_FIXED)
def create_snapshots(
    account: Account,
    instance_specification: Item,
    description: str = "",
    copy_tags_from_source: str = "",
    tag_specifications: Sequence[Item] = (),
) -> Item:
    """Take a snapshot of each disk. AWS takes them at one instant, which nova0 can do only for a stopped instance."""
    if not instance_specification.get("InstanceId"):
        raise missing("InstanceSpecification.InstanceId")
    if copy_tags_from_source not in ("", "volume"):
        raise invalid("CopyTagsFromSource must be volume.")
    server = require_local(account.get(kinds.INSTANCE, instance_specification["InstanceId"]))
    is_root = {local_id: True} if (local_id := root_disks.id_of(server)) else {}
    is_root |= {VOLUME.id_of(one.volume_id): one.boot_index == 0 for one in attachments.of_server(server.uuid)}
    excluded = instance_specification.get("ExcludeDataVolumeIds", [])
    if any(is_root.get(id, True) for id in excluded):
        raise invalid("ExcludeDataVolumeIds can name only data volumes of the instance.")
    without_root = instance_specification.get("ExcludeBootVolume")
    ids = [id for id in is_root if id not in excluded and not (is_root[id] and without_root)]
    if len(ids) > 1 and (server.vm_state != VmState.STOPPED or server.task_state):
        raise unsupported("CreateSnapshots for several volumes of a running instance: stop it, or use CreateSnapshot")
    items = []
    for id in ids:
        volume = account.find(VOLUME, id)
        copied = tags.shown(account, id, volume.name if volume else None) if copy_tags_from_source else []
        wanted_tags = [{"ResourceType": SNAPSHOT.name, "Tags": copied}, *tag_specifications]
        items.append(create_snapshot(account, id, description, wanted_tags) | {"StorageTier": None})
    return {"Snapshots": items}


@action("volume DELETE /snapshots/{id}")
def delete_snapshot(account: Account, snapshot_id: str) -> None:
    access.require(account.caller, "ec2:DeleteSnapshot")  # DeregisterImage calls this function too.
    if (row := account.get(ANY_SNAPSHOT, snapshot_id)).status == "deleting":
        return
    if users := image_mappings.images_using(account, "snapshot_id", row.id):
        raise AwsError(IN_USE, f"The snapshot {snapshot_id} is currently in use by {', '.join(users)}")
    if isinstance(row, VolumeSnapshotRow):
        require(row, "available", "error")
        service.delete(account.caller, row.id)
    elif row.deleted_at:
        account.forget(snapshot_id)
    elif _state(row) == "pending":
        raise AwsError("IncorrectState", f"The snapshot {snapshot_id} is pending.")
    else:
        account.after_commit.append(lambda caller: image_service.delete(caller, row.id))  # It also removes the file.


@action()
def describe_snapshots(
    account: Account,
    query: Query,
    snapshot_ids: Sequence[str] = (),
    owner_ids: Sequence[str] = ("self",),
    restorable_by_user_ids: Sequence[str] = ("self",),
) -> Item:
    rows = account.select(ANY_SNAPSHOT, snapshot_ids)
    is_own = all({"self", account.id} & set(ids) for ids in (owner_ids, restorable_by_user_ids))
    items = {id: _describe(account, id, row) for id, row in rows.items() if is_own}
    return query.page("Snapshots", items, "status=State")


def source(account: Account, id: str, size_gb: int | None) -> Source:
    """Return the source of a volume that is created from a snapshot. The size defaults to that of the snapshot."""
    item = _describe(account, id, row := account.get(ANY_SNAPSHOT, id))
    if item["State"] != "completed":
        raise AwsError("IncorrectState", f"The snapshot {id} is in the state {item['State']}.")
    if size_gb and size_gb < item["VolumeSize"]:
        raise invalid(f"A volume of {size_gb} GiB is smaller than the snapshot {id}, which has {item['VolumeSize']}.")
    return Source("image" if isinstance(row, ImageRow) else "snapshot", row.id, size_gb or item["VolumeSize"])


def is_encrypted(row: VolumeSnapshotRow | None) -> bool:
    return bool(row and (volume := VolumeRow.one("id", row.volume_id)) and volume.key_id)


def refuse_while_copied(account: Account, server: InstanceRow) -> None:
    """Refuse to terminate an instance whose root disk is being saved, because the snapshot would be lost."""
    for id, row in account.all(ROOT_SNAPSHOT).items() if server.task_state else ():
        if _state(row) == "pending" and account.record(id).data["volume"] == root_disks.id_of(server):
            message = f"The instance '{kinds.instance_id(server)}' cannot be terminated until {id} is completed."
            raise AwsError("IncorrectInstanceState", message)


def require(row: VolumeRow | VolumeSnapshotRow, *statuses: str) -> None:
    if row.status not in statuses:
        raise AwsError("IncorrectState", f"The resource is {row.status}, but must be {' or '.join(statuses)}.")


def _copy_root_disk(account: Account, volume_id: str, server: InstanceRow, description: str) -> str:
    """Begin the copy, and return the snapshot's ID. The request waits, because the instance is busy meanwhile."""
    with transitions.state_errors(server):
        operation = server_actions.snapshot(account.caller, server.uuid, f"snapshot of {volume_id}")
    uuid = Snapshot.state_of(operation).image_id
    image_service.update(account.caller, uuid, [image_service.Change("replace", "os_hidden", True)])
    account.after_commit.append(lambda caller: transaction.wait_for_server(caller, server.uuid))
    size_gb = root_disks.size_gb(server)
    return str(
        account.save(SNAPSHOT.id_of(uuid), image=uuid, volume=volume_id, size=size_gb, description=description).id
    )


def _state(row: VolumeSnapshotRow | ImageRow) -> str:
    if row.status in ("creating", "queued", "saving"):
        return "pending"
    return "error" if row.status.startswith(("error", "deleted", "killed")) else "completed"


def _describe(account: Account, id: str, row: VolumeSnapshotRow | ImageRow) -> Item:
    data, state = account.record(id).data, _state(row)
    if isinstance(row, VolumeSnapshotRow):
        data = {"volume": VOLUME.id_of(row.volume_id), "size": row.size_gb, "description": row.description or ""}
    return {
        "SnapshotId": id,
        "VolumeId": data["volume"],
        "VolumeSize": data["size"],
        "OwnerId": account.id,
        "Description": data["description"],
        "State": state,
        "Progress": "100%" if state == "completed" else "0%",
        "StartTime": timestamp(row.created_at),
        "StorageTier": "standard",
        "Encrypted": isinstance(row, VolumeSnapshotRow) and is_encrypted(row),
        "Tags": tags.shown(account, id),
    }
