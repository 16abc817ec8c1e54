"""What a namespace of metadata definitions holds: properties, objects, tags, and associations with resource types."""

from __future__ import annotations

from typing import Any

from nova0.controller.api import paging
from nova0.controller.api.image import metadef_schemas as schemas
from nova0.controller.api.image import metadef_views as views
from nova0.controller.api.image.metadef_namespaces import ONE
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.formats import validation as v
from nova0.controller.image.service import namespaces as service


def _kind(request: Request) -> str:
    kind = request.path.split("/")[4]
    return service.ASSOCIATIONS if kind == "resource_types" else kind


def _add(request: Request, namespace: str, sent: dict[str, Any]) -> dict[str, Any]:
    kind = _kind(request)
    return views.part(service.add_parts(request, namespace, kind, [views.parse_part(sent)]), kind, sent["name"])


@route("GET", f"{ONE}/properties", returns={"properties": dict, "schema": str})
def properties(request: Request, namespace: str) -> dict[str, Any]:
    shown = views.parts(service.get(request, namespace), "properties")
    return {"properties": {one["name"]: one for one in shown}, "schema": "/v2/schemas/metadefs/properties"}


@route("GET", f"{ONE}/objects", query=paging.SORTED_QUERY)
@route("GET", f"{ONE}/tags", query=paging.SORTED_QUERY)
def index(request: Request, namespace: str) -> dict[str, Any]:
    kind = _kind(request)
    return views.page(request, kind, "name", views.parts(service.get(request, namespace), kind))


@route("GET", f"{ONE}/resource_types")
def associations(request: Request, namespace: str) -> dict[str, Any]:
    return {service.ASSOCIATIONS: views.parts(service.get(request, namespace), service.ASSOCIATIONS)}


@route("GET", f"{ONE}/properties/<name>", query={"resource_type": v.TEXT})
@route("GET", f"{ONE}/objects/<name>")
@route("GET", f"{ONE}/tags/<name>")
def show(request: Request, namespace: str, name: str) -> dict[str, Any]:
    """With a resource type, a property is asked for by the name that it has there."""
    row = service.get(request, namespace)
    return views.part(row, _kind(request), name.removeprefix(views.prefix_of(request, row)))


@route("POST", f"{ONE}/properties", needs="admin", success=201, body=schemas.PROPERTY)
@route("POST", f"{ONE}/objects", needs="admin", success=201, body=schemas.OBJECT)
@route("POST", f"{ONE}/resource_types", needs="admin", success=201, body=schemas.ASSOCIATION)
def create(request: Request, namespace: str) -> dict[str, Any]:
    return _add(request, namespace, request.body)


@route("POST", f"{ONE}/tags/<name>", needs="admin", success=201)
def create_tag(request: Request, namespace: str, name: str) -> dict[str, Any]:
    v.check(schemas.TAG, {"name": name})
    return _add(request, namespace, {"name": name})


@route("POST", f"{ONE}/tags", needs="admin", success=201, body=schemas.TAGS, returns={"tags": list})
def create_tags(request: Request, namespace: str) -> dict[str, Any]:
    """In place of those that are there, unless a header asks to append."""
    tags = [views.parse_part(one) for one in request.body["tags"]]
    row = service.add_parts(request, namespace, "tags", tags, replace=not v.truth(request.header("X-Openstack-Append")))
    return {"tags": [views.part(row, "tags", tag.name) for tag in tags]}


@route("PUT", f"{ONE}/properties/<name>", needs="admin", body=schemas.PROPERTY)
@route("PUT", f"{ONE}/objects/<name>", needs="admin", body=schemas.OBJECT)
@route("PUT", f"{ONE}/tags/<name>", needs="admin", body=schemas.TAG)
def update(request: Request, namespace: str, name: str) -> dict[str, Any]:
    kind, part = _kind(request), views.parse_part(request.body)
    return views.part(service.update_part(request, namespace, kind, name, part), kind, part.name)


@route("DELETE", f"{ONE}/properties/<name>", needs="admin", success=204)
@route("DELETE", f"{ONE}/objects/<name>", needs="admin", success=204)
@route("DELETE", f"{ONE}/tags/<name>", needs="admin", success=204)
@route("DELETE", f"{ONE}/resource_types/<name>", needs="admin", success=204)
def delete(request: Request, namespace: str, name: str) -> None:
    service.delete_part(request, namespace, _kind(request), name)


@route("DELETE", f"{ONE}/properties", needs="admin", success=204)
@route("DELETE", f"{ONE}/objects", needs="admin", success=204)
@route("DELETE", f"{ONE}/tags", needs="admin", success=204)
def delete_all(request: Request, namespace: str) -> None:
    service.delete_parts(request, namespace, _kind(request))
