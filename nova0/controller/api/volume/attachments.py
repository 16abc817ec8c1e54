"""Attachments, and the older actions that do the same. Those that a client makes here are bookkeeping: they hold a
volume, and give nobody a way to its bytes. Those of guests are shown, and changed only by the Compute API."""

from __future__ import annotations

import json
from collections.abc import Callable
from functools import partial
from typing import Any

from nova0.controller.api import paging
from nova0.controller.api import validation as v
from nova0.controller.api.request import Request
from nova0.controller.api.volume import values, views
from nova0.controller.api.volume.service import route
from nova0.controller.errors import BadRequest, NotFound
from nova0.controller.numbers import whole
from nova0.controller.volume import attachments, volumes, work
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


@route("GET", "/attachments/<attachment_id>", since="3.27")
def show(request: Request, attachment_id: str) -> dict[str, Any]:
    return {"attachment": request.store.read(lambda: _full(_get(request, attachment_id)))}


@route("POST", "/attachments", since="3.27", needs="member", body=_CREATE)
def create(request: Request) -> dict[str, Any]:
    wanted = request.body["attachment"]

    def closure() -> dict[str, Any]:
        volume = volumes.get(wanted["volume_uuid"], request.context)
        row = attachments.reserve(volume, wanted.get("instance_uuid"), read_only=wanted.get("mode") == "ro")
        if wanted.get("connector"):
            _connect(request, row, wanted["connector"])
        return _full(_get(request, row.id))

    return {"attachment": request.store.write(closure)}


@route("PUT", "/attachments/<attachment_id>", since="3.27", needs="member", body=_UPDATE)
def update(request: Request, attachment_id: str) -> dict[str, Any]:
    def closure() -> dict[str, Any]:
        _connect(request, _own(request, attachment_id), request.body["attachment"]["connector"] or {})
        return _full(_get(request, attachment_id))

    return {"attachment": request.store.write(closure)}


@route("POST", "/attachments/<attachment_id>/action", action="os-complete", since="3.44", needs="member", success=204)
def complete(request: Request, attachment_id: str) -> None:
    request.store.write(lambda: attachments.complete(_own(request, attachment_id).id))


@route("DELETE", "/attachments/<attachment_id>", since="3.27", needs="member")
def delete(request: Request, attachment_id: str) -> dict[str, Any]:
    """Answers with those that its volume still has."""

    def closure() -> list[dict[str, Any]]:
        row = _own(request, attachment_id)
        attachments.remove(row.id)
        return [_brief(other) for other in attachments.of_volume(row.volume_id)]

    return {"attachments": request.store.write(closure)}


@action(action="os-reserve", body=values.NOTHING)
def reserve(request: Request, volume_id: str) -> None:
    _on(request, volume_id, lambda volume: attachments.reserve(volume, None, status="attaching"))


@action(action="os-unreserve", body=values.NOTHING)
def unreserve(request: Request, volume_id: str) -> None:
    def change(volume: VolumeRow) -> None:
        for row in _reservations(volume)[-1:]:
            attachments.remove(row.id)

    _on(request, volume_id, change)


@action(action="os-attach", body=v.obj(_ATTACH, ["mountpoint"]))
def attach(request: Request, volume_id: str) -> None:
    given = request.body
    if not (given.get("instance_uuid") or given.get("host_name")):
        raise BadRequest("Invalid request to attach volume to an invalid target: specify instance_uuid or host_name.")

    def change(volume: VolumeRow) -> None:
        if volume.read_only and given.get("mode") == "rw":
            raise BadRequest(f"Invalid attaching mode 'rw' for volume {volume.id}: it is read-only.")
        row = next(iter(_reservations(volume)), None) or attachments.reserve(volume, None)
        noted = json.dumps({"host": given.get("host_name"), "mountpoint": given["mountpoint"]})
        read_only = volume.read_only or given.get("mode") == "ro"
        Row.change({"id": row.id}, server_id=given.get("instance_uuid"), connector=noted, read_only=read_only)
        attachments.complete(row.id)

    _on(request, volume_id, change)


@action(action="os-begin_detaching", body=values.NOTHING)
def begin_detaching(request: Request, volume_id: str) -> None:
    def change(volume: VolumeRow) -> None:
        work.require(volume, "detach", "in-use")
        for row in _named(request, volume):
            attachments.set_status(row.id, "detaching")

    _on(request, volume_id, change)


@action(action="os-roll_detaching", body=values.NOTHING)
def roll_detaching(request: Request, volume_id: str) -> None:
    def change(volume: VolumeRow) -> None:
        for row in attachments.of_volume(volume.id):
            if row.status == "detaching" and not attachments.is_a_guests(row):
                attachments.set_status(row.id, "attached")

    _on(request, volume_id, change)


@action(action="os-detach", body=v.or_null(v.obj(_WHICH)))
def detach(request: Request, volume_id: str) -> None:
    def change(volume: VolumeRow) -> None:
        for row in _named(request, volume):
            attachments.remove(row.id)

    _on(request, volume_id, change)


@action(action="os-force_detach", needs="admin", body=v.or_null(v.obj(_WHICH | {"connector": _CONNECTOR})))
def force_detach(request: Request, volume_id: str) -> None:
    """Also out of an error."""

    def change(volume: VolumeRow) -> None:
        for row in _named(request, volume):
            attachments.remove(row.id)
            if volume.status == "error" and volume.host:
                work.change(volume, status=attachments.resting_status(volume.id))

    _on(request, volume_id, change)


@action(action="os-initialize_connection", success=200, body=v.obj({"connector": _CONNECTOR}, ["connector"]))
def initialize_connection(request: Request, volume_id: str) -> dict[str, Any]:
    request.store.read(lambda: volumes.get(volume_id, request.context))
    return {"connection_info": _NO_WAY | {"data": {"volume_id": volume_id}}}


@action(action="os-terminate_connection", body=v.obj({"connector": _CONNECTOR}, ["connector"]))
def terminate_connection(request: Request, volume_id: str) -> None:
    """None was opened, and a guest's is not closed."""

    def change(volume: VolumeRow) -> None:
        for row in attachments.of_volume(volume.id):
            attachments.refuse_if_a_guests(row)

    _on(request, volume_id, change)


def _on(request: Request, volume_id: str, change: Callable[[VolumeRow], Any]) -> None:
    request.store.write(lambda: change(volumes.get(volume_id, request.context)))


def _reservations(volume: VolumeRow) -> list[Row]:
    """Those of os-reserve."""
    found = attachments.of_volume(volume.id)
    return [row for row in found if row.status == "attaching" and not (row.server_id or row.connector)]


def _named(request: Request, volume: VolumeRow) -> list[Row]:
    """The one that an action means; none where the volume has none. Raises Conflict for a guest's."""
    wanted = request.body.get("attachment_id") if isinstance(request.body, dict) else None
    found = [row for row in attachments.of_volume(volume.id) if wanted in (None, row.id)]
    if wanted and not found:
        raise NotFound.of("Volume attachment", wanted)
    if len(found) > 1:
        raise BadRequest(f"Volume {volume.id} is attached to more than one instance: specify an attachment_id.")
    for row in found:
        attachments.refuse_if_a_guests(row)
    return found


def _get(request: Request, attachment_id: str) -> Row:
    row = Row.one("id", attachment_id)
    volume = row and VolumeRow.one("id", row.volume_id)
    if not row or not volume or not request.context.can_see(volume.project_id):
        raise NotFound.of("Volume attachment", attachment_id)
    return row


def _own(request: Request, attachment_id: str) -> Row:
    """One that the caller may change."""
    row = _get(request, attachment_id)
    attachments.refuse_if_a_guests(row)
    return row


def _connect(request: Request, row: Row, connector: dict[str, Any]) -> None:
    """Below 3.44 nobody says that it is complete."""
    noted = json.dumps({name: connector.get(name) for name in ("host", "mountpoint")})
    attachments.set_status(row.id, "attaching", connector=noted)
    if not request.at_least("3.44"):
        attachments.complete(row.id)


def _listed(request: Request, view: Callable[[Row], dict[str, Any]]) -> dict[str, Any]:
    query, context, limit = request.query, request.context, paging.limit_of(request.query)
    offset = whole(query.get("offset") or "0")
    if offset is None:
        raise BadRequest("offset must be an integer, 0 or more.")
    if query.get("sort") not in (None, "created_at", "created_at:desc"):
        raise BadRequest("sort: attachments can be sorted only by created_at:desc.")

    def closure() -> dict[str, Any]:
        selected = Row.select().order_by(Row.created_at.desc(), Row.id)
        of_all = context.is_admin and values.flag(request, "all_tenants")
        if project_id := query.get("project_id") if of_all else request.project_id:
            its = VolumeRow.select(VolumeRow.id).where(VolumeRow.project_id == project_id)
            selected = selected.where(Row.volume_id.in_(its))
        for name, column in _FILTERS.items():
            if name in query:
                selected = selected.where(getattr(Row, column) == query.get(name))
        page, more = paging.cut(
            paging.after_marker(list(selected), query.get("marker"), lambda row: row.id)[offset:], limit
        )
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
