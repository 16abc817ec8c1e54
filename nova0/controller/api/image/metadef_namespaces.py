"""Namespaces of metadata definitions, and the resource types they may be for. Everybody reads, admins write."""

from __future__ import annotations

from typing import Any

from nova0.controller.api import paging
from nova0.controller.api import validation as v
from nova0.controller.api.image import metadef_schemas as schemas
from nova0.controller.api.image import metadef_views as views
from nova0.controller.api.request import Answer, Request
from nova0.controller.api.resource import route
from nova0.controller.api.times import iso_z
from nova0.controller.db.image_tables import NamespaceRow
from nova0.controller.image import metadefs
from nova0.controller.image.standard_namespaces import RESOURCE_TYPES
from nova0.system import cooperative

ALL = "/metadefs/namespaces"
ONE = f"{ALL}/<namespace>"
_DEFAULTS = {"display_name": None, "description": None, "visibility": "private", "protected": False}
_QUERY = paging.SORTED_QUERY | {"visibility": schemas.VISIBILITY, "resource_types": v.LONG_TEXT}


@route("GET", ALL, query=_QUERY)
def index(request: Request) -> dict[str, Any]:
    rows = request.store.read(lambda: metadefs.visible(request.context))
    if visibility := request.query.get("visibility"):
        rows = [row for row in rows if row.visibility == visibility]
    if listed := request.query.get("resource_types"):
        wanted = {name.strip() for name in listed.split(",")}
        rows = [row for row in rows if not wanted.isdisjoint(row.resource_type_associations)]
    return views.page(request, "namespaces", "namespace", cooperative.each(views.brief, rows))


@route("GET", ONE, query={"resource_type": v.TEXT})
def show(request: Request, namespace: str) -> dict[str, Any]:
    row = request.store.read(lambda: metadefs.get(request.context, namespace))
    return views.full(row, views.prefix_of(request, row))


@route("POST", ALL, needs="admin", success=201, body=schemas.NAMESPACE)
def create(request: Request) -> Answer:
    body = request.body

    def closure() -> NamespaceRow:
        row = metadefs.new(body["namespace"], request.context.project_id)
        views.add(row, "properties", [one | {"name": name} for name, one in body.get("properties", {}).items()])
        for kind in ("objects", "tags", views.ASSOCIATIONS):
            views.add(row, kind, body.get(kind, []))
        return _saved(row, body)

    shown = views.full(request.store.write(closure))
    return Answer(shown, headers={"Location": request.prefix + shown["self"].removeprefix("/v2")})


@route("PUT", ONE, needs="admin", body=schemas.NAMESPACE)
def update(request: Request, namespace: str) -> dict[str, Any]:
    """Its own attributes are replaced; its parts stay, for they have their own calls."""

    def closure() -> NamespaceRow:
        row = metadefs.to_change(request.context, namespace)
        if request.body["namespace"] != namespace:
            metadefs.check_free(request.body["namespace"])
        return _saved(row, request.body)

    return views.full(request.store.write(closure))


def _saved(row: NamespaceRow, body: dict[str, Any]) -> NamespaceRow:
    for name, default in (_DEFAULTS | {"namespace": row.namespace, "owner": row.owner}).items():
        setattr(row, name, body.get(name, default))
    metadefs.save(row)
    return row


@route("DELETE", ONE, needs="admin", success=204)
def delete(request: Request, namespace: str) -> None:
    request.store.write(lambda: metadefs.to_change(request.context, namespace, deleting=True).delete_instance())


@route("GET", "/metadefs/resource_types")
def resource_types(request: Request) -> dict[str, Any]:
    """The usual ones, and every other that a namespace is associated with."""
    since = dict.fromkeys(RESOURCE_TYPES, iso_z(0))
    for row in request.store.read(lambda: metadefs.visible(request.context)):
        for name, association in row.resource_type_associations.items():
            since.setdefault(name, association.get("created_at"))
    return {"resource_types": [{"name": name, "created_at": at, "updated_at": at} for name, at in since.items()]}
