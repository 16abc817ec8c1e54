"""A backup's record, by which a cloud that has lost its row, or another with the same image store, takes it up.

Nothing of a record is believed. It names a manifest and has that one's hash, which only an export tells; all that is
known of the bytes is read from the manifest.
"""

from __future__ import annotations

import base64
import hashlib
from pathlib import Path

import msgspec

from nova0.controller.context import RequestContext
from nova0.controller.db.image_tables import ImageRemovalRow
from nova0.controller.errors import BadRequest
from nova0.controller.image.stores import enabled
from nova0.controller.image.stores.base import ImageStoreFailed
from nova0.controller.volume import quotas, work
from nova0.controller.volume.backups import kept
from nova0.controller.volume.tables import VolumeBackupRow, VolumeKeyRow
from nova0.objects.fields import Uuid

AS_IN_THE_ROW = ("volume_id", "size_gb", "name", "data_at", "volume")  # of a manifest
SERVICE = "cinder.backup.drivers.nova0"  # clients look for Cinder's prefix


class Record(msgspec.Struct, frozen=True, kw_only=True):
    """`id`: that which the backup gets. `key`: wrapped, as the store has it."""

    id: Uuid
    store: str
    stored_as: Uuid
    manifest_sha512: kept.Sha512
    key: str | None = None


def key_of(row: VolumeBackupRow) -> str | None:
    """In a transaction."""
    return VolumeKeyRow.known("id", row.key_id).wrapped if row.key_id else None


def hash_of(key: str | None) -> str | None:
    return None if key is None else hashlib.sha256(key.encode()).hexdigest()


def export(row: VolumeBackupRow) -> str:
    """In a transaction."""
    work.require(row, "be exported", "available")
    manifest = kept.manifest_of(row)
    sha512 = hashlib.sha512(manifest.encoded()).hexdigest()
    record = Record(id=row.id, store=row.store, stored_as=manifest.id, manifest_sha512=sha512, key=key_of(row))
    return base64.b64encode(msgspec.json.encode(record)).decode()


def read(state_dir: Path, text: str) -> tuple[Record, kept.Manifest]:
    """Outside a transaction: it asks the image store. Raises BadRequest."""
    try:
        record = msgspec.json.decode(base64.b64decode(text), type=Record)
        if record.store not in enabled.writable():
            raise ValueError("the backup's image store is not configured in this cloud")
        manifest = kept.Shelf(state_dir, record.store).manifest(record.stored_as, record.manifest_sha512)
        if manifest.id != record.stored_as or manifest.key_sha256 != hash_of(record.key):
            raise ValueError("the record does not match the backup's manifest")
    except (ValueError, RecursionError, msgspec.MsgspecError, ImageStoreFailed) as error:
        raise BadRequest(f"Invalid backup record: {str(error)[:200]}") from None
    return record, manifest


def take_up(record: Record, manifest: kept.Manifest, context: RequestContext) -> VolumeBackupRow:
    """In a transaction: it is a backup of the caller's project."""
    table = VolumeBackupRow
    if table.one("id", record.id):
        raise BadRequest(f"Invalid backup: Backup {record.id} already exists.")
    if ImageRemovalRow.select().where(kept.removals(manifest.id)).exists():
        raise BadRequest("Invalid backup: the backup was deleted, and its data is being removed.")
    parents = table.where("stored_as = ? AND project_id = ?", manifest.parent, context.project_id)
    if manifest.parent and not parents:
        raise BadRequest(f"Invalid backup: the backup is incremental: import its parent {manifest.parent} first.")
    quotas.check_backup(context.project_id, manifest.size_gb)
    made: VolumeBackupRow = table.create(
        id=record.id,
        project_id=context.project_id,
        user_id=context.user_id,
        status="available",
        parent_id=parents[0].id if parents else None,
        store=record.store,
        stored_as=manifest.id,
        manifest=msgspec.to_builtins(manifest),
        key_id=VolumeKeyRow.create(wrapped=record.key).id if record.key else None,
        **{name: getattr(manifest, name) for name in AS_IN_THE_ROW},
    )
    return made
