"""Messages (from 3.3): why a project's volumes and snapshots failed."""

from __future__ import annotations

from typing import Any

from peewee import Value, fn

from nova0.controller.api.request import Request
from nova0.controller.api.volume import small_lists, values
from nova0.controller.api.volume.service import route
from nova0.controller.api.volume.views import time_of
from nova0.controller.db.base_table import now
from nova0.controller.formats import validation as v
from nova0.controller.volume.messages import KEPT_S
from nova0.controller.volume.service import messages as service
from nova0.controller.volume.type_tables import VolumeMessageRow

_ACTION = fn.REPLACE(fn.UPPER(VolumeMessageRow.action), " ", "_")
FILTERS: dict[str, Any] = {  # Each SQL expression gives the value that `_view` shows.
    "resource_uuid": VolumeMessageRow.resource_id,
    "resource_type": VolumeMessageRow.resource_type,
    "event_id": Value("VOLUME_").concat(VolumeMessageRow.resource_type).concat("_").concat(_ACTION),
    "request_id": fn.COALESCE(VolumeMessageRow.request_id, ""),
    "message_level": Value("ERROR"),
}
_MESSAGE_RESPONSE = {
    "message": {
        "id": object,
        "event_id": str,
        "user_message": str,
        "message_level": str,
        "resource_type": object,
        "resource_uuid": object,
        "request_id": object,
        "created_at": object,
        "guaranteed_until": object,
        "links": [{"rel": object, "href": str}],
    }
}


@route(
    "GET",
    "/messages",
    since="3.3",
    query=small_lists.QUERY | dict.fromkeys((*FILTERS, "all_tenants"), v.TEXT),
    returns={"messages": object},
)
def index(request: Request) -> dict[str, Any]:
    selected = VolumeMessageRow.select().where(VolumeMessageRow.created_at >= now() - KEPT_S)
    if not (request.context.is_admin and values.flag(request, "all_tenants")):
        selected = selected.where(VolumeMessageRow.project_id == request.context.project_id)
    for name, shown in FILTERS.items():
        if name in request.query:
            selected = selected.where(shown == request.query.get(name))
    page, links = small_lists.page(request, "messages", selected, ("id", "resource_type", "request_id"))
    return {"messages": [_view(request, row) for row in page]} | links


@route("GET", "/messages/<message_id>", since="3.3", returns=_MESSAGE_RESPONSE)
def show(request: Request, message_id: str) -> dict[str, Any]:
    return {"message": _view(request, request.store.read(lambda: service.find(request, message_id)))}


@route("DELETE", "/messages/<message_id>", needs="member", since="3.3", success=204)
def delete(request: Request, message_id: str) -> None:
    service.delete(request, message_id)


def _view(request: Request, row: VolumeMessageRow) -> dict[str, Any]:
    return {
        "id": row.id,
        "event_id": f"VOLUME_{row.resource_type}_{row.action.upper().replace(' ', '_')}",
        "user_message": f"{row.action}: {row.text}",
        "message_level": "ERROR",
        "resource_type": row.resource_type,
        "resource_uuid": row.resource_id,
        "request_id": row.request_id or "",
        "created_at": time_of(row.created_at),
        "guaranteed_until": time_of(row.created_at + KEPT_S),
        "links": small_lists.links(request, "messages", row.id),
    }
