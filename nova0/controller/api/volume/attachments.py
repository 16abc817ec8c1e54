"""Attachments, and the older actions that do the same. Those that a client makes here are bookkeeping: they hold a
volume, and give nobody a way to its bytes. Those of guests are shown, and changed only by the Compute API."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Any

from peewee import fn

from nova0.controller.api import paging
from nova0.controller.api.request import Request
from nova0.controller.api.volume import values, views
from nova0.controller.api.volume.service import route
from nova0.controller.db.sql.pages import Order
from nova0.controller.errors import BadRequest
from nova0.controller.formats import validation as v
from nova0.controller.numbers import whole
from nova0.controller.volume import attachments, volumes
from nova0.controller.volume.service import attachments as service
from nova0.controller.volume.tables import VolumeAttachmentRow, VolumeRow

Row = VolumeAttachmentRow
action = partial(route, "POST", "/volumes/<volume_id>/action", needs="member", success=202)

_CONNECTOR = v.or_null(v.obj({"host": values.TEXT, "mountpoint": values.TEXT}, extra=True))
_MODE = {"enum": ["rw", "ro", None]}
_NEW = {"volume_uuid": v.UUID, "instance_uuid": v.or_null(v.UUID), "connector": _CONNECTOR}
_CREATE = {
    since: v.obj({"attachment": v.obj(_NEW | more, ["volume_uuid"])}, ["attachment"])
    for since, more in (("3.27", {}), ("3.54", {"mode": _MODE}))
}
_UPDATE = v.obj({"attachment": v.obj({"connector": _CONNECTOR}, ["connector"])}, ["attachment"])
_ATTACH = {"instance_uuid": v.or_null(v.UUID), "host_name": values.TEXT, "mountpoint": v.TEXT, "mode": _MODE}
_WHICH = {"attachment_id": v.or_null(v.UUID)}
_FILTERS = {"volume_id": "volume_id", "instance_id": "server_id", "status": "status", "attach_status": "status"}
_QUERY = dict.fromkeys((*_FILTERS, "all_tenants", "project_id", "limit", "marker", "offset", "sort"), v.TEXT)
_NO_WAY = {"driver_volume_type": "nova0"}  # which no client's connector knows


@route("GET", "/attachments", since="3.27", query=_QUERY)
def index(request: Request) -> dict[str, Any]:
    return _listed(request, _brief)


@route("GET", "/attachments/detail", since="3.27", query=_QUERY)
def detail(request: Request) -> dict[str, Any]:
    return _listed(request, _full)


@route("GET", "/attachments/<attachment_id>", since="3.27", returns={"attachment": object})
def show(request: Request, attachment_id: str) -> dict[str, Any]:
    return {"attachment": request.store.read(lambda: _full(service.find(request, attachment_id)))}


@route("POST", "/attachments", since="3.27", needs="member", body=_CREATE, returns={"attachment": object})
def create(request: Request) -> dict[str, Any]:
    wanted = request.body["attachment"]
    row = service.create(
        request,
        wanted["volume_uuid"],
        wanted.get("instance_uuid"),
        read_only=wanted.get("mode") == "ro",
        connector=wanted.get("connector"),
        completed=not request.at_least("3.44"),
    )
    return {"attachment": request.store.read(lambda: _full(row))}


@route(
    "PUT", "/attachments/<attachment_id>", since="3.27", needs="member", body=_UPDATE, returns={"attachment": object}
)
def update(request: Request, attachment_id: str) -> dict[str, Any]:
    row = service.update(
        request, attachment_id, request.body["attachment"]["connector"] or {}, completed=not request.at_least("3.44")
    )
    return {"attachment": request.store.read(lambda: _full(row))}


@route("POST", "/attachments/<attachment_id>/action", action="os-complete", since="3.44", needs="member", success=204)
def complete(request: Request, attachment_id: str) -> None:
    service.complete(request, attachment_id)


@route("DELETE", "/attachments/<attachment_id>", since="3.27", needs="member", returns={"attachments": object})
def delete(request: Request, attachment_id: str) -> dict[str, Any]:
    """Answers with those that its volume still has."""
    return {"attachments": [_brief(row) for row in service.delete(request, attachment_id)]}


@action(action="os-reserve", body=values.NOTHING)
def reserve(request: Request, volume_id: str) -> None:
    service.reserve(request, volume_id)


@action(action="os-unreserve", body=values.NOTHING)
def unreserve(request: Request, volume_id: str) -> None:
    service.unreserve(request, volume_id)


@action(action="os-attach", body=v.obj(_ATTACH, ["mountpoint"]))
def attach(request: Request, volume_id: str) -> None:
    given = request.body
    service.attach(
        request,
        volume_id,
        given["mountpoint"],
        server_id=given.get("instance_uuid"),
        host=given.get("host_name"),
        mode=given.get("mode"),
    )


@action(action="os-begin_detaching", body=values.NOTHING)
def begin_detaching(request: Request, volume_id: str) -> None:
    service.begin_detaching(request, volume_id)


@action(action="os-roll_detaching", body=values.NOTHING)
def roll_detaching(request: Request, volume_id: str) -> None:
    service.roll_detaching(request, volume_id)


@action(action="os-detach", body=v.or_null(v.obj(_WHICH)))
def detach(request: Request, volume_id: str) -> None:
    service.detach(request, volume_id, (request.body or {}).get("attachment_id"))


@action(action="os-force_detach", needs="admin", body=v.or_null(v.obj(_WHICH | {"connector": _CONNECTOR})))
def force_detach(request: Request, volume_id: str) -> None:
    """Also out of an error."""
    service.force_detach(request, volume_id, (request.body or {}).get("attachment_id"))


@action(
    action="os-initialize_connection",
    success=200,
    body=v.obj({"connector": _CONNECTOR}, ["connector"]),
    returns={"connection_info": {"data": {"volume_id": object}}},
)
def initialize_connection(request: Request, volume_id: str) -> dict[str, Any]:
    request.store.read(lambda: volumes.get(volume_id, request.context))
    return {"connection_info": _NO_WAY | {"data": {"volume_id": volume_id}}}


@action(action="os-terminate_connection", body=v.obj({"connector": _CONNECTOR}, ["connector"]))
def terminate_connection(request: Request, volume_id: str) -> None:
    """None was opened, and a guest's is not closed."""
    service.terminate_connection(request, volume_id)


def _listed(request: Request, view: Callable[[Row], dict[str, Any]]) -> dict[str, Any]:
    query, context, limit = request.query, request.context, paging.limit_of(request.query)
    offset = whole(query.get("offset") or "0")
    if offset is None:
        raise BadRequest("offset must be an integer, 0 or more.")
    if query.get("sort") not in (None, "created_at", "created_at:desc"):
        raise BadRequest("sort: attachments can be sorted only by created_at:desc.")

    def closure() -> dict[str, Any]:
        selected = Row.select()
        of_all = context.is_admin and values.flag(request, "all_tenants")
        if project_id := query.get("project_id") if of_all else request.project_id:
            volume = VolumeRow.select(VolumeRow.id).where(VolumeRow.id == Row.volume_id)
            selected = selected.where(fn.EXISTS(volume.where(VolumeRow.project_id == project_id)))
        for name, column in _FILTERS.items():
            if name in query:
                selected = selected.where(getattr(Row, column) == query.get(name))
        page, more = Order([(Row.created_at, "desc")], Row.id).page(selected, query.get("marker"), limit, offset=offset)
        query.values.pop("offset", None)  # the next page begins at its marker
        links = paging.compute_links(request, "attachments", page, limit, more, page[-1].id if page else "")
        return {"attachments": [view(row) for row in page]} | links

    return request.store.read(closure)


def _brief(row: Row) -> dict[str, Any]:
    return {"id": row.id, "status": row.status, "instance": row.server_id, "volume_id": row.volume_id}


def _full(row: Row) -> dict[str, Any]:
    connected = row.connector is not None or (attachments.is_a_guests(row) and row.status != "reserved")
    return _brief(row) | {
        "attached_at": views.time_of(row.attached_at) or "",
        "detached_at": "",
        "attach_mode": "ro" if row.read_only else "rw",
        "connection_info": _NO_WAY | {"volume_id": row.volume_id, "attachment_id": row.id} if connected else None,
    }
