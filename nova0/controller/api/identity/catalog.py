"""Services, endpoints and regions. nova0's own follow from the public address; an administrator adds others."""

from __future__ import annotations

from typing import Any
from urllib.parse import quote

from nova0.controller.api.identity.bodies import parse
from nova0.controller.api.identity.listing import DESCRIPTION, REFERENCE, collection, filters, matching
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.api.versions.identity import document
from nova0.controller.formats import validation as v
from nova0.controller.identity import catalog as service_catalog
from nova0.controller.identity.service import catalog as service

_SWITCH = {"type": "boolean"}
_REGION_ID = v.NAME | {"pattern": r"[^/\x00-\x1f\x7f]+"}
_FIELDS: dict[str, dict[str, Any]] = {
    "service": {"type": v.NAME, "name": v.or_null(v.TEXT), "enabled": _SWITCH},
    "endpoint": {
        "service_id": v.NAME,
        "interface": {"enum": list(service_catalog.INTERFACES)},
        "url": {"type": "string", "maxLength": 1024, "pattern": r"[a-zA-Z][a-zA-Z0-9+.-]*://[!-~]+"},
        "region_id": REFERENCE,
        "region": v.or_null(_REGION_ID),  # the older word, which also makes it
        "enabled": _SWITCH,
    },
    "region": {
        "id": {"anyOf": [_REGION_ID, {"enum": ["", None]}]},
        "description": DESCRIPTION,
        "parent_region_id": REFERENCE,
    },
}
_VERSION_RESPONSE = {"version": {"id": str, "status": str, "updated": str, "links": list, "media-types": list}}
_LINKS_RESPONSE = {"links": {"self": object, "previous": None, "next": object}}


def _body(kind: str, *required: str) -> dict[str, Any]:
    return v.wrapped(kind, _FIELDS[kind], list(required), extra=True)


@route("GET", "/", needs="public", returns=_VERSION_RESPONSE)
def version(request: Request) -> dict[str, Any]:
    return {"version": document(request)}


def _view(request: Request, kind: str, entry: service.Entry) -> dict[str, Any]:
    return entry | {"links": {"self": f"{request.prefix}/{kind}s/{quote(entry['id'])}"}}


def _list(request: Request, kind: str, entries: list[service.Entry]) -> dict[str, Any]:
    return collection(request, f"{kind}s", matching(request, [_view(request, kind, entry) for entry in entries]))


@route("GET", "/services", needs="reader", query=filters("name", "type"), returns=_LINKS_RESPONSE)
def list_services(request: Request) -> dict[str, Any]:
    return _list(request, "service", service.list_services(request))


@route("GET", "/services/<id>", needs="reader")
def show_service(request: Request, id: str) -> dict[str, Any]:
    return {"service": _view(request, "service", service.get_service(request, id))}


@route("POST", "/services", needs="admin", success=201, body=_body("service", "type"))
def create_service(request: Request) -> dict[str, Any]:
    wanted = parse(service.ServiceAttributes, request.body["service"])
    return {"service": _view(request, "service", service.create_service(request, wanted))}


@route("PATCH", "/services/<id>", needs="admin", body=_body("service"))
def update_service(request: Request, id: str) -> dict[str, Any]:
    wanted = parse(service.ServiceAttributes, request.body["service"])
    return {"service": _view(request, "service", service.update_service(request, id, wanted))}


@route("DELETE", "/services/<id>", needs="admin", success=204)
def delete_service(request: Request, id: str) -> None:
    """With its endpoints. Its limits stay until they are deleted, as in Keystone."""
    service.delete_service(request, id)


@route(
    "GET",
    "/endpoints",
    needs="reader",
    query=filters("interface", "service_id", "region_id", "region"),
    returns=_LINKS_RESPONSE,
)
def list_endpoints(request: Request) -> dict[str, Any]:
    return _list(request, "endpoint", service.list_endpoints(request))


@route("GET", "/endpoints/<id>", needs="reader")
def show_endpoint(request: Request, id: str) -> dict[str, Any]:
    return {"endpoint": _view(request, "endpoint", service.get_endpoint(request, id))}


@route("POST", "/endpoints", needs="admin", success=201, body=_body("endpoint", "service_id", "interface", "url"))
def create_endpoint(request: Request) -> dict[str, Any]:
    wanted = parse(service.EndpointAttributes, request.body["endpoint"])
    return {"endpoint": _view(request, "endpoint", service.create_endpoint(request, wanted))}


@route("PATCH", "/endpoints/<id>", needs="admin", body=_body("endpoint"))
def update_endpoint(request: Request, id: str) -> dict[str, Any]:
    wanted = parse(service.EndpointAttributes, request.body["endpoint"])
    return {"endpoint": _view(request, "endpoint", service.update_endpoint(request, id, wanted))}


@route("DELETE", "/endpoints/<id>", needs="admin", success=204)
def delete_endpoint(request: Request, id: str) -> None:
    service.delete_endpoint(request, id)


@route("GET", "/regions", needs="any", query=filters("parent_region_id"), returns=_LINKS_RESPONSE)
def list_regions(request: Request) -> dict[str, Any]:
    return _list(request, "region", service.list_regions(request))


@route("GET", "/regions/<id>", needs="any")
def show_region(request: Request, id: str) -> dict[str, Any]:
    return {"region": _view(request, "region", service.get_region(request, id))}


@route("POST", "/regions", needs="admin", success=201, body=_body("region"))
@route("PUT", "/regions/<id>", needs="admin", success=201, body=_body("region"))
def create_region(request: Request, id: str = "") -> dict[str, Any]:
    id = id or request.body["region"].get("id") or ""
    if id:
        v.check(_REGION_ID, id)
    if not request.body["region"].get("id"):
        request.body["region"].pop("id", None)
    wanted = parse(service.RegionAttributes, request.body["region"])
    return {"region": _view(request, "region", service.create_region(request, wanted, id))}


@route("PATCH", "/regions/<id>", needs="admin", body=_body("region"))
def update_region(request: Request, id: str) -> dict[str, Any]:
    wanted = parse(service.RegionAttributes, request.body["region"])
    return {"region": _view(request, "region", service.update_region(request, id, wanted))}


@route("DELETE", "/regions/<id>", needs="admin", success=204)
def delete_region(request: Request, id: str) -> None:
    """With the regions in it. Their limits stay, as a service's do."""
    service.delete_region(request, id)
