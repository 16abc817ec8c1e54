"""Namespaces of metadata definitions, and the resource types they may be for. Everybody reads, admins write."""

from __future__ import annotations

from typing import Any

import msgspec

from nova0.controller.api import paging
from nova0.controller.api.image import metadef_schemas as schemas
from nova0.controller.api.image import metadef_views as views
from nova0.controller.api.request import Answer, Request
from nova0.controller.api.resource import route
from nova0.controller.formats import validation as v
from nova0.controller.formats.times import iso_z
from nova0.controller.image.service import namespaces as service
from nova0.controller.image.standard_namespaces import RESOURCE_TYPES
from nova0.system import cooperative

ALL = "/metadefs/namespaces"
ONE = f"{ALL}/<namespace>"
_QUERY = paging.SORTED_QUERY | {"visibility": schemas.VISIBILITY, "resource_types": v.LONG_TEXT}
_SHOW_RESPONSE = {"created_at": object, "updated_at": object, "self": object, "schema": object}
_RESOURCE_TYPES_RESPONSE = {"resource_types": [{"name": object, "created_at": object, "updated_at": object}]}


@route("GET", ALL, query=_QUERY)
def index(request: Request) -> dict[str, Any]:
    rows = service.visible(request)
    if visibility := request.query.get("visibility"):
        rows = [row for row in rows if row.visibility == visibility]
    if listed := request.query.get("resource_types"):
        wanted = {name.strip() for name in listed.split(",")}
        rows = [row for row in rows if not wanted.isdisjoint(row.resource_type_associations)]
    return views.page(request, "namespaces", "namespace", cooperative.each(views.brief, rows))


@route("GET", ONE, query={"resource_type": v.TEXT}, returns=_SHOW_RESPONSE)
def show(request: Request, namespace: str) -> dict[str, Any]:
    row = service.get(request, namespace)
    return views.full(row, views.prefix_of(request, row))


@route("POST", ALL, needs="admin", success=201, body=schemas.NAMESPACE)
def create(request: Request) -> Answer:
    body = request.body
    parts = {"properties": [views.parse_part(one | {"name": name}) for name, one in body.get("properties", {}).items()]}
    for kind in ("objects", "tags", service.ASSOCIATIONS):
        parts[kind] = [views.parse_part(one) for one in body.get(kind, [])]
    shown = views.full(service.create(request, _parse(body), parts))
    return Answer(shown, headers={"Location": request.prefix + shown["self"].removeprefix("/v2")})


@route("PUT", ONE, needs="admin", body=schemas.NAMESPACE, returns=_SHOW_RESPONSE)
def update(request: Request, namespace: str) -> dict[str, Any]:
    """Its own attributes are replaced; its parts stay, for they have their own calls."""
    return views.full(service.update(request, namespace, _parse(request.body)))


def _parse(body: dict[str, Any]) -> service.NamespaceAttributes:
    return msgspec.convert(body, service.NamespaceAttributes)


@route("DELETE", ONE, needs="admin", success=204)
def delete(request: Request, namespace: str) -> None:
    service.delete(request, namespace)


@route("GET", "/metadefs/resource_types", returns=_RESOURCE_TYPES_RESPONSE)
def resource_types(request: Request) -> dict[str, Any]:
    """The usual ones, and every other that a namespace is associated with."""
    since = dict.fromkeys(RESOURCE_TYPES, iso_z(0))
    for row in service.visible(request):
        for name, association in row.resource_type_associations.items():
            since.setdefault(name, association.get("created_at"))
    return {"resource_types": [{"name": name, "created_at": at, "updated_at": at} for name, at in since.items()]}
