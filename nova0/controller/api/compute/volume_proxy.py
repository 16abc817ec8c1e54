"""Volumes and snapshots through the Compute API, up to 2.35, and snapshots that a guest's host would help with."""

from __future__ import annotations

import json
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any, NoReturn

from nova0.controller.api import paging
from nova0.controller.api.compute.views.times import micro
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.api.volume import values
from nova0.controller.errors import BadRequest, Forbidden, NotFound
from nova0.controller.formats import validation as v
from nova0.controller.hosts import zones
from nova0.controller.numbers import whole
from nova0.controller.volume import attachments, quotas, snapshots, types, volumes
from nova0.controller.volume.service import snapshots as snapshot_service
from nova0.controller.volume.service import volumes as volume_service
from nova0.controller.volume.tables import VolumeRow, VolumeSnapshotRow
from nova0.objects.devices import device_path

LAST = "2.35"
_NAMES = {"display_name": values.TEXT, "display_description": values.TEXT}
_SOURCES = {"snapshot_id": values.TEXT, "volume_type": values.TEXT, "availability_zone": values.TEXT}
_VOLUME = v.wrapped("volume", _NAMES | _SOURCES | {"size": values.SIZE, "metadata": values.METADATA}, ["size"])
_SNAPSHOT = v.wrapped("snapshot", _NAMES | {"volume_id": v.NAME, "force": v.BOOLEAN}, ["volume_id"])
_INFO = {"snapshot_id": v.NAME, "type": {"enum": ["qcow2"]}, "new_file": v.NAME, "id": v.NAME}
_ASSISTED = v.wrapped(
    "snapshot",
    {"volume_id": v.NAME, "create_info": v.obj(_INFO, ["snapshot_id", "type", "new_file"])},
    ["volume_id", "create_info"],
)
_PAGE = {"limit": v.TEXT, "offset": v.TEXT}
_SNAPSHOT_RESPONSE = {"snapshot": {"displayName": object, "displayDescription": object, "volumeId": object}}


@route("GET", "/os-volumes", until=LAST, query=_PAGE, returns={"volumes": object})
@route("GET", "/os-volumes/detail", until=LAST, query=_PAGE, returns={"volumes": object})
def list_volumes(request: Request) -> dict[str, Any]:
    return {"volumes": request.store.read(lambda: [_volume(row) for row in _page(request, VolumeRow)])}


@route("GET", "/os-volumes/<volume_id>", until=LAST, returns={"volume": object})
def show_volume(request: Request, volume_id: str) -> dict[str, Any]:
    return {"volume": request.store.read(lambda: _volume(volumes.get(volume_id, request.context)))}


@route("POST", "/os-volumes", needs="member", until=LAST, body=_VOLUME, returns={"volume": dict})
def create_volume(request: Request) -> dict[str, Any]:
    body = request.body["volume"]
    with _compute_quota_errors():
        row = volume_service.create(
            request,
            size_gb=int(body["size"]),
            volume_type=body.get("volume_type"),
            zone=body.get("availability_zone"),
            snapshot_id=body.get("snapshot_id"),
            properties=body.get("metadata"),
            **values.names(body),
        )
    return {"volume": request.store.read(lambda: _volume(row))}


@route("DELETE", "/os-volumes/<volume_id>", needs="member", until=LAST, success=202)
def delete_volume(request: Request, volume_id: str) -> None:
    volume_service.delete(request, volume_id)


@route("GET", "/os-snapshots", until=LAST, query=_PAGE, returns={"snapshots": object})
@route("GET", "/os-snapshots/detail", until=LAST, query=_PAGE, returns={"snapshots": object})
def list_snapshots(request: Request) -> dict[str, Any]:
    return {"snapshots": request.store.read(lambda: [_snapshot(row) for row in _page(request, VolumeSnapshotRow)])}


@route("GET", "/os-snapshots/<snapshot_id>", until=LAST, returns=_SNAPSHOT_RESPONSE)
def show_snapshot(request: Request, snapshot_id: str) -> dict[str, Any]:
    return {"snapshot": _snapshot(request.store.read(lambda: snapshots.get(snapshot_id, request.context)))}


@route("POST", "/os-snapshots", needs="member", until=LAST, body=_SNAPSHOT, returns={"snapshot": dict})
def create_snapshot(request: Request) -> dict[str, Any]:
    body = request.body["snapshot"]
    with _compute_quota_errors():
        row = snapshot_service.create(
            request, body["volume_id"], force=v.truth(body.get("force")), **values.names(body)
        )
    return {"snapshot": _snapshot(row)}


@route("DELETE", "/os-snapshots/<snapshot_id>", needs="member", until=LAST, success=202)
def delete_snapshot(request: Request, snapshot_id: str) -> None:
    snapshot_service.delete(request, snapshot_id)


@route("POST", "/os-assisted-volume-snapshots", needs="service", body=_ASSISTED)
def assist_create(request: Request) -> NoReturn:
    _refuse_help(request, request.body["snapshot"]["volume_id"], BadRequest)


@route(
    "DELETE",
    "/os-assisted-volume-snapshots/<snapshot_id>",
    needs="service",
    success=204,
    query={"delete_info": v.LONG_TEXT},
    query_strict="2.75",
)
def assist_delete(request: Request, snapshot_id: str) -> NoReturn:
    try:
        volume_id = str(json.loads(request.query.get("delete_info") or "")["volume_id"])
    except (ValueError, KeyError, TypeError, RecursionError):
        raise BadRequest("delete_info must be a JSON object with a volume_id.") from None
    if not volume_id.isprintable():
        raise BadRequest("delete_info: volume_id is not a valid ID.")
    _refuse_help(request, volume_id, NotFound)


def _refuse_help(request: Request, volume_id: str, unattached: type[BadRequest | NotFound]) -> NoReturn:
    """No back end here leaves its files to a guest's QEMU, and to say that it was done would be untrue."""
    if not any(map(attachments.is_a_guests, request.store.read(lambda: attachments.of_volume(volume_id)))):
        raise unattached(f"No volume Block Device Mapping with id {volume_id}.")
    raise BadRequest(f"The backend of volume {volume_id} does not use assisted snapshots: use the Block Storage API.")


@contextmanager
def _compute_quota_errors() -> Iterator[None]:
    """The Compute API says 403 where Block Storage says 413."""
    try:
        yield
    except quotas.OverQuota as error:
        raise Forbidden(error.message) from None


def _page(request: Request, table: Any) -> list[Any]:
    offset = whole(request.query.get("offset") or "0")
    if offset is None:
        raise BadRequest("offset must be 0 or more.")
    own = table.select().where(table.project_id == request.context.project_id)
    if table is VolumeSnapshotRow:
        own = own.where(~table.is_managed)
    limit = paging.limit_of(request.query) or paging.MAX_LIMIT
    return list(own.order_by(table.created_at.desc(), table.id).limit(limit).offset(min(offset, paging.EVERYTHING)))


def _shared(row: VolumeRow | VolumeSnapshotRow) -> dict[str, Any]:
    shown = {"id": row.id, "status": row.status, "size": row.size_gb, "createdAt": micro(row.created_at)}
    return shown | {"displayName": row.name, "displayDescription": row.description}


def _volume(row: VolumeRow) -> dict[str, Any]:
    attached = [
        {"id": row.id, "volumeId": row.id, "serverId": one.server_id, "device": device_path(str(one.device), one.bus)}
        for one in attachments.of_volume(row.id)
        if attachments.is_a_guests(one)
    ]
    return _shared(row) | {
        "availabilityZone": row.zone or zones.default_zone(),
        "volumeType": types.of(row.type_id).name,
        "snapshotId": row.snapshot_id,
        "metadata": row.properties,
        "attachments": attached or [{}],
    }


def _snapshot(row: VolumeSnapshotRow) -> dict[str, Any]:
    return _shared(row) | {"volumeId": row.volume_id}
