"""Host aggregates: list, make, change, hosts in and out. For admins."""

from __future__ import annotations

from typing import Any

from msgspec import UNSET

from nova0.controller.api.compute.schemas.server import KEY
from nova0.controller.api.compute.views import times
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.compute.service import aggregates as service
from nova0.controller.db.compute_tables import AggregateRow
from nova0.controller.errors import BadRequest
from nova0.controller.formats import validation as v
from nova0.controller.hosts import zones
from nova0.controller.workflows import service as workflows

PATH = "/os-aggregates/<aggregate_id>"
_ZONE = {**v.TITLE, "type": ["string", "null"]}
_FIELDS: dict[str, Any] = {"name": v.TITLE, "availability_zone": _ZONE}
_HOST = v.obj({"host": v.NAME}, ["host"])
_VALUES = v.mapping({**v.TEXT, "type": ["string", "null"]}, KEY) | {"properties": {zones.KEY: _ZONE}}
_METADATA = v.obj({"metadata": _VALUES}, ["metadata"])
MAX_CACHED_IMAGES = 100
_IMAGES = {"type": "array", "minItems": 1, "maxItems": MAX_CACHED_IMAGES, "items": v.obj({"id": v.UUID}, ["id"])}


@route("GET", "/os-aggregates", needs="admin", returns={"aggregates": [dict]})
def listed(request: Request) -> dict[str, Any]:
    rows = service.list_all(request)
    return {"aggregates": [_view(request, row) for row in rows]}


@route(
    "POST",
    "/os-aggregates",
    needs="admin",
    body=v.wrapped("aggregate", _FIELDS, ["name"]),
    returns={"aggregate": object},
)
def create(request: Request) -> dict[str, Any]:
    body = request.body["aggregate"]
    row = service.create(request, _bare(body, "name"), _bare(body, "availability_zone"))
    view = _view(request, row)
    del view["hosts"], view["metadata"]  # Nova leaves them out here
    return {"aggregate": view}


@route("GET", PATH, needs="admin", returns={"aggregate": dict})
def show(request: Request, aggregate_id: str) -> dict[str, Any]:
    return {"aggregate": _view(request, service.get(request, aggregate_id))}


@route("PUT", PATH, needs="admin", body=v.wrapped("aggregate", _FIELDS), returns={"aggregate": dict})
def update(request: Request, aggregate_id: str) -> dict[str, Any]:
    body = request.body["aggregate"]
    if not body:
        raise BadRequest("Invalid input for field/attribute aggregate. Value: {}. Give name or availability_zone.")
    zone = _bare(body, "availability_zone") if "availability_zone" in body else UNSET
    return {"aggregate": _view(request, service.update(request, aggregate_id, name=_bare(body, "name"), zone=zone))}


@route("DELETE", PATH, needs="admin")
def delete(request: Request, aggregate_id: str) -> None:
    service.delete(request, aggregate_id)


@route("POST", PATH + "/action", action="add_host", needs="admin", body=_HOST, returns={"aggregate": dict})
def add_host(request: Request, aggregate_id: str) -> dict[str, Any]:
    return {"aggregate": _view(request, service.add_host(request, aggregate_id, request.body["host"]))}


@route("POST", PATH + "/action", action="remove_host", needs="admin", body=_HOST, returns={"aggregate": dict})
def remove_host(request: Request, aggregate_id: str) -> dict[str, Any]:
    return {"aggregate": _view(request, service.remove_host(request, aggregate_id, request.body["host"]))}


@route("POST", PATH + "/action", action="set_metadata", needs="admin", body=_METADATA, returns={"aggregate": dict})
def set_metadata(request: Request, aggregate_id: str) -> dict[str, Any]:
    return {"aggregate": _view(request, service.set_metadata(request, aggregate_id, request.body["metadata"]))}


@route("POST", PATH + "/images", needs="admin", since="2.81", success=202, body=v.obj({"cache": _IMAGES}, ["cache"]))
def cache_images(request: Request, aggregate_id: str) -> None:
    workflows.cache_images(request, aggregate_id, [image["id"] for image in request.body["cache"]])


def _bare(body: dict[str, Any], field: str) -> Any:
    """Without the blanks at the ends, which the legacy path lets through."""
    value = body.get(field)
    return value.strip() if isinstance(value, str) else value


def _view(request: Request, row: AggregateRow) -> dict[str, Any]:
    view = {
        "id": row.id,
        "name": row.name,
        "availability_zone": row.metadata.get(zones.KEY),
        "hosts": row.hosts,
        "metadata": row.metadata,
        "created_at": times.micro(row.created_at),
        "updated_at": times.micro(row.updated_at),
        "deleted": False,
        "deleted_at": None,
    }
    if request.at_least("2.41"):
        view["uuid"] = row.uuid
    return view
