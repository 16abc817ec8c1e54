"""Volumes, snapshots and backups as the API shows them. Inside a transaction."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from nova0.controller.api.request import Request
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.formats.times import iso_micro_z
from nova0.controller.hosts import zones
from nova0.controller.volume import attachments, types
from nova0.controller.volume.tables import VolumeAttachmentRow, VolumeBackupRow, VolumeRow, VolumeSnapshotRow
from nova0.objects.devices import device_path


def time_of(seconds: float | None) -> str | None:
    """Cinder names no zone: it is UTC."""
    return None if seconds is None else iso_micro_z(seconds).removesuffix("Z")


def brief(request: Request, row: VolumeRow | VolumeBackupRow) -> dict[str, Any]:
    kind = "volumes" if isinstance(row, VolumeRow) else "backups"
    places = {"self": request.prefix, "bookmark": request.services.url("/volume")}
    links = [{"rel": rel, "href": f"{place}/{kind}/{row.id}"} for rel, place in places.items()]
    return {"id": row.id, "name": row.name, "links": links}


def volume(request: Request, row: VolumeRow, *, whole: bool = True) -> dict[str, Any]:
    """Not `whole`: as the answer to a change has it."""
    return volumes(request, [row], whole=whole)[0]


def volumes(request: Request, rows: Sequence[VolumeRow], *, whole: bool = True) -> list[dict[str, Any]]:
    names = types.names()
    attached: dict[str, list[dict[str, Any]]] = {row.id: [] for row in rows}
    table = VolumeAttachmentRow
    found = table.select().where(table.volume_id.in_(list(attached)), table.status.in_(("attached", "detaching")))
    for one in found.order_by(table.created_at):
        attached[one.volume_id].append(_attachment(request, one))
    return [
        _volume(request, row, names[row.type_id], attached[row.id]) | (_extended(request, row) if whole else {})
        for row in rows
    ]


def _volume(request: Request, row: VolumeRow, type_name: str, attached: list[dict[str, Any]]) -> dict[str, Any]:
    is_admin = request.context.is_admin
    shown = brief(request, row) | {
        "status": row.status,
        "size": row.size_gb,
        "description": row.description,
        "availability_zone": row.zone or zones.default_zone(),
        "created_at": time_of(row.created_at),
        "updated_at": time_of(row.updated_at),
        "volume_type": type_name,
        "snapshot_id": row.snapshot_id,
        "source_volid": row.source_volume_id,
        "metadata": row.properties | ({} if row.read_only is None else {"readonly": str(row.read_only)}),
        "user_id": row.user_id,
        "bootable": "true" if row.bootable else "false",
        "encrypted": row.key_id is not None,
        "replication_status": None,
        "consistencygroup_id": None,
        "multiattach": row.multiattach,
        "attachments": attached,
    }
    if is_admin:
        shown["migration_status"] = row.migration_status
    if request.at_least("3.13"):
        shown["group_id"] = None
    if request.at_least("3.21") and is_admin:
        shown["provider_id"] = row.lun
    if request.at_least("3.48"):
        shown |= {"shared_targets": False, "service_uuid": None}
    if request.at_least("3.61") and is_admin:
        shown["cluster_name"] = None
    if request.at_least("3.63"):
        shown["volume_type_id"] = row.type_id
    if request.at_least("3.64") and row.key_id:
        shown["encryption_key_id"] = row.key_id
    if request.at_least("3.65"):
        shown["consumes_quota"] = True
    return shown


def _extended(request: Request, row: VolumeRow) -> dict[str, Any]:
    shown: dict[str, Any] = {"os-vol-tenant-attr:tenant_id": row.project_id}
    if row.image_properties:
        shown["volume_image_metadata"] = row.image_properties
    if request.context.is_admin:
        shown["os-vol-host-attr:host"] = f"{row.host}@{row.backend}#{row.backend}" if row.host else None
        shown |= {"os-vol-mig-status-attr:migstat": row.migration_status, "os-vol-mig-status-attr:name_id": row.name_id}
    return shown


def _attachment(request: Request, row: VolumeAttachmentRow) -> dict[str, Any]:
    server = InstanceRow.one("uuid", row.server_id) if request.context.is_admin and row.device else None
    noted = attachments.noted(row)
    return {
        "id": row.volume_id,
        "attachment_id": row.id,
        "volume_id": row.volume_id,
        "server_id": row.server_id,
        "host_name": server.host if server else noted.get("host"),
        "device": device_path(row.device, row.bus) if row.device else noted.get("mountpoint"),
        "attached_at": time_of(row.attached_at),
    }


def snapshot(request: Request, row: VolumeSnapshotRow, *, whole: bool = True) -> dict[str, Any]:
    shown = {
        "id": row.id,
        "name": row.name,
        "description": row.description,
        "volume_id": row.volume_id,
        "status": row.status,
        "size": row.size_gb,
        "metadata": row.properties,
        "created_at": time_of(row.created_at),
        "updated_at": time_of(row.updated_at),
    }
    if whole:
        shown["os-extended-snapshot-attributes:project_id"] = row.project_id
        shown["os-extended-snapshot-attributes:progress"] = row.progress or "0%"
        if request.at_least("3.14"):
            shown["group_snapshot_id"] = None
        if request.at_least("3.41"):
            shown["user_id"] = row.user_id
        if request.at_least("3.65"):
            shown["consumes_quota"] = not row.is_managed
    return shown


def backups(request: Request, rows: Sequence[VolumeBackupRow]) -> list[dict[str, Any]]:
    table = VolumeBackupRow
    parents = {one.parent_id for one in table.select(table.parent_id).where(table.parent_id.in_([r.id for r in rows]))}
    return [_backup(request, row) | {"has_dependent_backups": row.id in parents} for row in rows]


def _backup(request: Request, row: VolumeBackupRow) -> dict[str, Any]:
    shown = brief(request, row) | {
        "description": row.description,
        "status": row.status,
        "fail_reason": row.fail_reason,
        "size": row.size_gb,
        "volume_id": row.volume_id,
        "snapshot_id": row.snapshot_id,
        "is_incremental": row.parent_id is not None,
        "object_count": 3 if row.stored_as else 0,
        "container": row.container,
        "availability_zone": row.zone,
        "data_timestamp": time_of(row.data_at),
        "created_at": time_of(row.created_at),
        "updated_at": time_of(row.updated_at),
    }
    if request.at_least("3.18") and request.context.is_admin:
        shown["os-backup-project-attr:project_id"] = row.project_id
    if request.at_least("3.43"):
        shown["metadata"] = row.properties
    if request.at_least("3.56") and request.context.is_admin:
        shown["user_id"] = row.user_id
    return shown
