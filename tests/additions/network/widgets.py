"""Widgets: a whole resource of the Network API in one file, to copy from. Only tests serve it (test_additions.py)."""

from __future__ import annotations

from typing import Any

from peewee import CharField, FloatField, IntegerField, TextField

from nova0.controller.api.network import if_match, listing
from nova0.controller.api.network.resources import Resource
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.db.base_table import Table, new_id, now
from nova0.controller.db.sql.joined import JoinedField
from nova0.controller.formats import validation as v
from nova0.controller.network import quotas


class WidgetRow(Table):
    id = CharField(primary_key=True, default=new_id)
    name = CharField(default="")
    description = TextField(default="")
    project_id = CharField(index=True)
    size = IntegerField(default=1)
    tags = JoinedField(default=list)
    revision = IntegerField(default=1)
    created_at = FloatField(default=now)
    updated_at = FloatField(default=now)

    class Meta:
        table_name = "widget"


RESOURCE = Resource(
    name="widget",
    path="widgets",
    title="Widget",
    table=WidgetRow,
    quota=2,
    extensions={"widget": ("Widgets", "Things that have a size.")},
)
_CHANGEABLE = {**listing.DESCRIBED, "size": {"type": "integer", "minimum": 1, "maximum": 100}}
_CREATE = v.obj(_CHANGEABLE | listing.OWNED)
_UPDATE = v.obj(_CHANGEABLE)


def view(row: WidgetRow) -> dict[str, Any]:
    return listing.common(row) | {"size": row.size}


def get(request: Request, id: str) -> WidgetRow:
    """Inside a store closure. ApiError 404."""
    return listing.get(request, WidgetRow, id, RESOURCE.title)


@route("GET", "/widgets", needs="reader", query=listing.query("size"))
def index(request: Request) -> dict[str, Any]:
    selected = listing.visible(request, WidgetRow)
    return listing.page(request, "widgets", selected, {"size": WidgetRow.size}, lambda rows: map(view, rows))


@route("GET", "/widgets/<id>", needs="reader", query=listing.FIELDS)
def show(request: Request, id: str) -> dict[str, Any]:
    return {"widget": listing.only_fields(request, request.store.read(lambda: view(get(request, id))))}


@route("POST", "/widgets", needs="member", success=201, takes=listing.body("widget", _CREATE, "widgets"))
def create(request: Request) -> dict[str, Any]:
    items, many = listing.wanted(request, "widget", _CREATE, "widgets")

    def one(item: dict[str, Any]) -> dict[str, Any]:
        project_id = listing.owner(request, item)
        quotas.check(RESOURCE, project_id)
        values = {key: item[key] for key in _CHANGEABLE if key in item}
        return view(WidgetRow.create(project_id=project_id, **values))

    made = request.store.write(lambda: [one(item) for item in items])
    return listing.answer_created("widget", "widgets", made, many)


@route("PUT", "/widgets/<id>", needs="member", takes=listing.body("widget", _UPDATE))
def update(request: Request, id: str) -> dict[str, Any]:
    [item], _ = listing.wanted(request, "widget", _UPDATE, fixed=_CREATE)

    def closure() -> dict[str, Any]:
        row = get(request, id)
        if_match.check(request, row)
        for key, value in item.items():
            setattr(row, key, value)
        row.revision, row.updated_at = row.revision + 1, now()
        row.save()
        return view(row)

    return {"widget": request.store.write(closure)}


@route("DELETE", "/widgets/<id>", needs="member", success=204)
def delete(request: Request, id: str) -> None:
    def closure() -> None:
        row = get(request, id)
        if_match.check(request, row)
        row.delete_instance()

    request.store.write(closure)
