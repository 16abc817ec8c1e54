"""Transfers: a project offers a volume, and whoever knows the offer's key takes it, with its snapshots."""

from __future__ import annotations

import hashlib
import hmac
import secrets
from typing import Any

from peewee import fn

from nova0.controller.context import RequestContext
from nova0.controller.db.base_table import now
from nova0.controller.errors import BadRequest, NotFound
from nova0.controller.volume import attachments, notifications, quotas, types, usage, work
from nova0.controller.volume import snapshots as volume_snapshots
from nova0.controller.volume.tables import VolumeRow, VolumeSnapshotRow
from nova0.controller.volume.type_tables import VolumeTransferRow

OFFERED = "awaiting-transfer"


def standing() -> Any:
    """A select of the offers whose volumes still wait: an admin may have reset or deleted one."""
    return VolumeTransferRow.select().where(fn.EXISTS(_waiting().where(VolumeRow.id == VolumeTransferRow.volume_id)))


def get(transfer_id: str, context: RequestContext | None = None) -> VolumeTransferRow:
    """Without a `context`: whoever's it is. Raises NotFound."""
    row: VolumeTransferRow | None = standing().where(VolumeTransferRow.id == transfer_id).first()
    if row is None or (context and not context.can_see(row.project_id)):
        raise NotFound.of("Transfer", transfer_id)
    return row


def offer(volume: VolumeRow, name: str | None, no_snapshots: bool) -> tuple[VolumeTransferRow, str]:
    """With its key, of which only a hash is kept. Raises BadRequest."""
    if volume.status != "available" or attachments.of_volume(volume.id):
        raise BadRequest(f"Invalid volume: status must be available, and it is {volume.status}.")
    work.refuse_while_migrated(volume)
    work.refuse_while_copied(volume)  # a copy that waits for its turn would get what the taker writes
    _snapshots(volume, no_snapshots)
    VolumeTransferRow.delete().where(VolumeTransferRow.volume_id.not_in(_waiting())).execute()
    VolumeRow.change({"id": volume.id}, status=OFFERED, updated_at=now())
    key = secrets.token_hex(16)
    row = VolumeTransferRow.create(
        volume_id=volume.id, project_id=volume.project_id, name=name, key_hash=_hash(key), no_snapshots=no_snapshots
    )
    return row, key


def accept(transfer_id: str, key: str, context: RequestContext) -> VolumeTransferRow:
    """Raises NotFound, BadRequest, OverQuota."""
    row = get(transfer_id)
    if not hmac.compare_digest(row.key_hash, _hash(key)):
        raise BadRequest(f"Invalid auth key: Attempt to transfer {transfer_id} with invalid auth key.")
    volume = VolumeRow.known("id", row.volume_id)
    type_, snapshots = types.of(volume.type_id), _snapshots(volume, row.no_snapshots)
    if not types.is_usable(type_, context):
        raise BadRequest("Invalid volume: its type is private: have an admin give your project access to it.")
    if volume.project_id != context.project_id:
        size_gb = volume.size_gb + sum(one.size_gb for one in snapshots)
        quotas.check(context.project_id, type_, 1, len(snapshots), size_gb, size_gb=volume.size_gb)
        usage.close(volume, *snapshots)
    owner = {"project_id": context.project_id, "user_id": context.user_id}
    VolumeRow.change({"id": volume.id}, **owner)
    VolumeSnapshotRow.change({"volume_id": volume.id, "is_managed": False}, **owner)
    for one in VolumeSnapshotRow.where("volume_id = ? AND is_managed AND status <> 'deleting'", volume.id):
        volume_snapshots.delete(one, context, force=True)  # The giver's earlier data is not part of the offer.
    end(row)
    notifications.add("volume.transfer.accept.end", VolumeRow.known("id", volume.id))
    return row


def end(row: VolumeTransferRow) -> None:
    VolumeTransferRow.delete().where(VolumeTransferRow.id == row.id).execute()
    VolumeRow.change({"id": row.volume_id}, status="available", updated_at=now())


def _snapshots(volume: VolumeRow, no_snapshots: bool) -> list[VolumeSnapshotRow]:
    found = volume_snapshots.unmanaged(volume.id)
    if found and no_snapshots:
        raise BadRequest("Invalid volume: a volume cannot be transferred without its snapshots: delete them first.")
    for one in found:
        if one.status != "available":
            raise BadRequest(f"Invalid snapshot: {one.id} status must be available, and it is {one.status}.")
    return found


def _waiting() -> Any:
    return VolumeRow.select(VolumeRow.id).where(VolumeRow.status == OFFERED)


def _hash(key: str) -> str:
    """Keys are 128 random bits: there is nothing to salt or to slow down."""
    return hashlib.sha256(key.encode(errors="replace")).hexdigest()
