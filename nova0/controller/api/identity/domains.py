"""Domains: the outermost namespace of users and projects. An enabled one can't be deleted."""

from __future__ import annotations

from typing import Any

from nova0.controller.api.identity.bodies import IMMUTABLE, parse
from nova0.controller.api.identity.listing import DESCRIPTION, filters, page
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.db.identity_tables import DomainRow
from nova0.controller.formats import validation as v
from nova0.controller.identity import login
from nova0.controller.identity.service import domains as service
from nova0.controller.identity.service.projects import TAGS

_FIELDS = {
    "name": v.NAME | {"maxLength": 64, "pattern": v.VISIBLE},
    "description": DESCRIPTION,
    "enabled": {"type": "boolean"},
    "options": IMMUTABLE,
    "tags": TAGS,
}
_ID = {"type": ["string", "null"], "maxLength": 32, "pattern": "[0-9a-f]{32}"}
_CREATE = v.wrapped("domain", _FIELDS | {"explicit_domain_id": _ID}, ["name"], extra=True)
_UPDATE = v.wrapped("domain", _FIELDS, extra=True)
_LINKS_RESPONSE = {"links": {"self": object, "previous": None, "next": object}}
_DOMAIN_RESPONSE = {
    "domain": {
        "id": object,
        "name": object,
        "description": object,
        "enabled": object,
        "tags": object,
        "options": object,
        "links": {"self": str},
    }
}


def view(request: Request, row: DomainRow) -> dict[str, Any]:
    return {
        **row.extra,
        "id": row.id,
        "name": row.name,
        "description": row.description,
        "enabled": row.enabled,
        "tags": row.tags,
        "options": row.options,
        "links": {"self": f"{request.prefix}/domains/{row.id}"},
    }


@route("GET", "/domains", needs="reader", query=filters("name", "enabled"), returns=_LINKS_RESPONSE)
def index(request: Request) -> dict[str, Any]:
    return page(request, "domains", selected(request), view)


def selected(request: Request) -> Any:
    """Select the domains that the caller may see, and correct the case of the query's name."""
    visible = service.visible(request)
    if asked := request.query.get("name"):
        named = request.store.read(lambda: login.domain_named(asked))
        request.query.values["name"] = [named.name if named else asked]
    return visible


@route("GET", "/domains/<domain_id>", needs="any", returns=_DOMAIN_RESPONSE)
def show(request: Request, domain_id: str) -> dict[str, Any]:
    return {"domain": view(request, service.get(request, domain_id))}


@route("POST", "/domains", needs="admin", success=201, body=_CREATE, returns=_DOMAIN_RESPONSE)
def create(request: Request) -> dict[str, Any]:
    id = request.body["domain"].pop("explicit_domain_id", None)
    wanted = parse(service.DomainAttributes, request.body["domain"])
    return {"domain": view(request, service.create(request, wanted, id))}


@route("PATCH", "/domains/<domain_id>", needs="admin", body=_UPDATE, returns=_DOMAIN_RESPONSE)
def update(request: Request, domain_id: str) -> dict[str, Any]:
    wanted = parse(service.DomainAttributes, request.body["domain"])
    return {"domain": view(request, service.update(request, domain_id, wanted))}


@route("DELETE", "/domains/<domain_id>", needs="admin", success=204)
def delete(request: Request, domain_id: str) -> None:
    service.delete(request, domain_id)
