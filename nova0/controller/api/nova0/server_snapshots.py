"""Serves the snapshots that belong to a server. See docs/reference/api-extensions.md."""

from __future__ import annotations

from typing import Any

from nova0.controller.api.compute.views import times
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.compute.server_snapshots import ServerSnapshotRow
from nova0.controller.compute.service import snapshots as service
from nova0.controller.formats import validation as v

PATH = "/servers/<server_id>/snapshots"
_VOLUMES = {"volumes": {"type": "boolean"}}
_RESTORE = v.obj(_VOLUMES | {"start": {"type": "boolean"}}, [])


@route("GET", PATH, needs="reader", returns={"snapshots": list})
def index(request: Request, server_id: str) -> dict[str, Any]:
    return {"snapshots": [_view(row) for row in service.of_server(request, server_id)]}


@route(
    "POST",
    PATH,
    needs="member",
    success=202,
    body=v.wrapped("snapshot", {"name": v.NAME, **_VOLUMES}, ["name"]),
    also=(409, 413, 501),
    returns={"snapshot": object},
)
def create(request: Request, server_id: str) -> dict[str, Any]:
    return {"snapshot": _view(service.create(request, server_id, **request.body["snapshot"]))}


@route("POST", PATH + "/<snapshot_id>/restore", needs="member", success=202, body=_RESTORE, also=(409,))
def restore(request: Request, server_id: str, snapshot_id: str) -> None:
    service.restore(request, server_id, snapshot_id, **request.body)


@route("DELETE", PATH + "/<snapshot_id>", needs="member", success=202, also=(409,))
def delete(request: Request, server_id: str, snapshot_id: str) -> None:
    service.delete(request, server_id, snapshot_id)


def _view(row: ServerSnapshotRow) -> dict[str, Any]:
    return {
        "id": row.id,
        "name": row.name,
        "status": row.status,
        "created_at": times.seconds_z(row.created_at),
        "volumes": list(row.contents.volumes),
        "has_settings": row.contents.settings is not None,
    }
