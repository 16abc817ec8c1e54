"""Changes the size and the settings of a volume or a local root disk, and reports the latest change."""

from __future__ import annotations

from collections.abc import Sequence

from nova0.controller.compute.operations.extend_root_disk import EXTEND
from nova0.controller.compute.service import server_actions
from nova0.controller.db.base_table import now
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.db.operation_tables import UNFINISHED, OperationRow
from nova0.controller.ec2 import transaction, transitions, volume_settings
from nova0.controller.ec2.account import Account, Item, invalid, rows_in, unsupported
from nova0.controller.ec2.actions import volumes
from nova0.controller.ec2.filters import Query
from nova0.controller.ec2.registry import action
from nova0.controller.ec2.root_disks import ANY_VOLUME
from nova0.controller.errors import AwsError, Forbidden
from nova0.controller.formats.times import timestamp
from nova0.controller.hosts import deferred_calls, privacy
from nova0.controller.volume import attachments
from nova0.controller.volume.service import volume_actions
from nova0.controller.volume.tables import VolumeRow

_MEMBERS = ("Size", "VolumeType", "Iops", "Throughput", "MultiAttachEnabled")


@action("volume POST /volumes/{id}/action os-extend")
def modify_volume(
    account: Account,
    volume_id: str,
    size: int | None = None,
    volume_type: str = "",
    iops: int = 0,
    throughput: int = 0,
    multi_attach_enabled: bool | None = None,
) -> Item:
    row = account.get(ANY_VOLUME, volume_id)
    before = volumes.describe_one(account, volume_id)
    if (before["VolumeType"], volume_type) == ("gp2", "gp3"):  # Terraform repeats the lower IOPS of the gp2 volume.
        iops = max(iops, volume_settings.defaults(volume_type)["Iops"])
    wanted = {"VolumeType": volume_type, "Iops": iops, "Throughput": throughput}
    settings = volume_settings.changed(volume_settings.of(account, volume_id, row), wanted)
    if len(types := {before["VolumeType"], settings["VolumeType"]}) > 1 and types - set(volume_settings.AWS_TYPES):
        raise unsupported(f"changing the type of a volume from {before['VolumeType']} to {volume_type}")
    if multi_attach_enabled not in (None, before["MultiAttachEnabled"]):
        raise unsupported("changing MultiAttachEnabled, which the volume type determines")
    if (size_gb := volumes.checked_size(size) or before["Size"]) < before["Size"]:
        raise invalid(f"The new size cannot be smaller than the existing size of {before['Size']} GiB.")
    if size_gb > before["Size"]:
        _extend(account, row, size_gb)
    volume_settings.save(account, volume_id, row, settings)
    after = volume_settings.shown(settings, size_gb) | {"MultiAttachEnabled": before["MultiAttachEnabled"]}
    members = {f"Original{name}": before.get(name) for name in _MEMBERS}
    members |= {f"Target{name}": after.get(name) for name in _MEMBERS}
    request_id = account.caller.context.request_id
    account.save(volume_id, modification={"members": members, "started_at": now(), "request": request_id})
    return {"VolumeModification": _describe(account, volume_id, row)}


@action(fixed=volumes.ALL_RESOURCES)
def describe_volumes_modifications(account: Account, query: Query, volume_ids: Sequence[str] = ()) -> Item:
    items = {}
    for id, row in account.select(ANY_VOLUME, volume_ids).items():
        if "modification" in account.record(id).data:
            items[id] = _describe(account, id, row)
        elif volume_ids:
            raise AwsError("InvalidVolumeModification.NotFound", f"Modification for volume '{id}' does not exist.")
    return query.page("VolumesModifications", items, tags="")


def _extend(account: Account, row: VolumeRow | InstanceRow, size_gb: int) -> None:
    if isinstance(row, VolumeRow):
        volume_actions.extend(account.caller, row.id, size_gb)
        return
    try:
        with transitions.state_errors(row):
            server_actions.extend_root_disk(account.caller, row.uuid, size_gb)
    except Forbidden as error:
        raise AwsError("VolumeModificationSizeLimitExceeded", error.message) from None
    account.after_commit.append(lambda caller: transaction.wait_for_server(caller, row.uuid))


def _describe(account: Account, id: str, row: VolumeRow | InstanceRow) -> Item:
    """Describe a modification, which lasts until the guests have been notified of the new size."""
    saved = account.record(id).data["modification"]
    item: Item = saved["members"] | {"VolumeId": id, "StartTime": timestamp(saved["started_at"]), "Progress": 0}
    if isinstance(row, VolumeRow):
        subjects, is_deferred = [row.id, *(one.server_id or "" for one in attachments.of_volume(row.id))], False
    else:
        subjects, is_deferred = [row.uuid], any(one.method == EXTEND.name for one in deferred_calls.of_server(row.uuid))
    operations = list(rows_in(OperationRow, "subject", subjects, "request_id = ?", saved["request"]))
    if is_deferred or any(one.state in UNFINISHED for one in operations):
        return item | {"ModificationState": "modifying"}
    item["EndTime"] = timestamp(max([saved["started_at"], *(one.finished_at or 0 for one in operations)]))
    if volumes.size_of(row) >= item["TargetSize"]:
        return item | {"ModificationState": "completed", "Progress": 100}
    reason = next((one.error for one in operations if one.error), "The volume could not be extended.")
    return item | {"ModificationState": "failed", "StatusMessage": privacy.for_caller(account.caller.context, reason)}
