"""Tasks: how imports go, and how they ended. They hold URLs, so only their own project sees them."""

from __future__ import annotations

from typing import Any, NoReturn

from nova0.controller import errors
from nova0.controller.api import paging
from nova0.controller.api.image import views
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.db.image_tables import ImageTaskRow
from nova0.controller.db.sql.pages import Order
from nova0.controller.formats import validation as v
from nova0.controller.formats.times import iso_z
from nova0.controller.image.service import imports as service
from nova0.system import cooperative

PAGE = 100
STATUS = {"type": "string", "enum": ["pending", "processing", "success", "failure"]}
_FILTERS = {"type": v.TEXT, "status": STATUS}
_FIELDS = {
    "id": object,
    "type": object,
    "status": object,
    "owner": object,
    "created_at": object,
    "updated_at": object,
    "self": object,
    "schema": object,
    "image_id": object,
    "user_id": object,
    "request_id": object,
    "input": object,
    "result": ({"image_id": object}, None),
    "message": object,
    "expires_at": None,
}
_SHOW_RESPONSE = _FIELDS
_TASKS_RESPONSE = {"tasks": [_FIELDS]}


def _brief(row: ImageTaskRow) -> dict[str, Any]:
    return {
        "id": row.id,
        "type": row.type,
        "status": row.status,
        "owner": row.owner,
        "created_at": iso_z(row.created_at),
        "updated_at": iso_z(row.updated_at),
        "self": f"/v2/tasks/{row.id}",
        "schema": "/v2/schemas/task",
    }


def _full(row: ImageTaskRow) -> dict[str, Any]:
    return _brief(row) | {
        "image_id": row.image_id,
        "user_id": row.user_id,
        "request_id": row.request_id,
        "input": row.input,
        "result": {"image_id": row.image_id} if row.status == "success" else None,
        "message": row.message,
        "expires_at": None,  # it goes with its image
    }


@route("GET", "/tasks", needs="reader", query=paging.SORTED_QUERY | _FILTERS, returns={"tasks": object})
def index(request: Request) -> dict[str, Any]:
    query, table = request.query, ImageTaskRow
    limit = paging.limit_of(query, PAGE)
    keys = paging.sort_keys(query, [("created_at", "desc")], ("id", "type", "status", "created_at", "updated_at"))
    order = Order([(getattr(table, key), way) for key, way in keys], table.id)
    selected = service.visible_tasks(request)
    for name in _FILTERS:
        if name in query:
            selected = selected.where(getattr(table, name) == query.get(name))
    rows, more = request.store.read(lambda: order.page(selected, query.get("marker"), limit))
    marker = rows[-1].id if more and rows else None
    return {"tasks": cooperative.each(_brief, rows)} | views.page_links(request, "tasks", marker)


@route("GET", "/tasks/<task_id>", needs="reader", returns=_SHOW_RESPONSE)
def show(request: Request, task_id: str) -> dict[str, Any]:
    return _full(service.get_task(request, task_id))


@route("POST", "/tasks", needs="member")
def create(request: Request) -> NoReturn:
    raise errors.BadRequest(
        "type: nova0 does not support creating tasks, which OpenStack has deprecated. Create an image and import it "
        "(`openstack image import --method web-download --uri URL IMAGE`)."
    )


@route("GET", "/images/<image_id>/tasks", needs="reader", returns=_TASKS_RESPONSE)
def of_image(request: Request, image_id: str) -> dict[str, Any]:
    return {"tasks": [_full(row) for row in service.tasks_of_image(request, image_id)]}
