"""Roles, and which implies which. The five that are built in can't be changed away."""

from __future__ import annotations

from typing import Any

from nova0.controller.api.identity.bodies import IMMUTABLE, parse
from nova0.controller.api.identity.listing import DESCRIPTION, REFERENCE, TEXT, collection, filters, page
from nova0.controller.api.request import Answer, Request
from nova0.controller.api.resource import route
from nova0.controller.db.identity_tables import RoleRow
from nova0.controller.formats import validation as v
from nova0.controller.identity.service import roles as service

_FIELDS = {
    "name": v.NAME | {"pattern": v.VISIBLE},
    "description": DESCRIPTION,
    "domain_id": REFERENCE,
    "options": IMMUTABLE,
}
_CREATE = v.wrapped("role", _FIELDS, ["name"], extra=True)
_UPDATE = v.wrapped("role", _FIELDS, extra=True)
_LINKS_RESPONSE = {"links": {"self": object, "previous": None, "next": object}}
_ROLE_RESPONSE = {
    "role": {
        "id": object,
        "name": object,
        "domain_id": object,
        "description": object,
        "options": object,
        "links": {"self": str},
    }
}


def view(request: Request, row: RoleRow) -> dict[str, Any]:
    return {
        **row.extra,
        "id": row.id,
        "name": row.name,
        "domain_id": row.domain_id or None,
        "description": row.description,
        "options": row.options,
        "links": {"self": f"{request.prefix}/roles/{row.id}"},
    }


@route("GET", "/roles", needs="reader", query=filters("name") | {"domain_id": TEXT}, returns=_LINKS_RESPONSE)
def index(request: Request) -> dict[str, Any]:
    domain_id = request.query.values.pop("domain_id", [""])[-1]
    return page(request, "roles", service.visible(request, domain_id), view)


@route("GET", "/roles/<role_id>", needs="reader", returns=_ROLE_RESPONSE)
def show(request: Request, role_id: str) -> dict[str, Any]:
    return {"role": view(request, service.get(request, role_id))}


@route("POST", "/roles", needs="admin", success=201, body=_CREATE, returns=_ROLE_RESPONSE)
def create(request: Request) -> dict[str, Any]:
    wanted = parse(service.RoleAttributes, request.body["role"])
    return {"role": view(request, service.create(request, wanted))}


@route("PATCH", "/roles/<role_id>", needs="admin", body=_UPDATE, returns=_ROLE_RESPONSE)
def update(request: Request, role_id: str) -> dict[str, Any]:
    wanted = parse(service.RoleAttributes, request.body["role"])
    return {"role": view(request, service.update(request, role_id, wanted))}


@route("DELETE", "/roles/<role_id>", needs="admin", success=204)
def delete(request: Request, role_id: str) -> None:
    service.delete(request, role_id)


def _brief(request: Request, row: RoleRow) -> dict[str, Any]:
    return {"id": row.id, "name": row.name, "links": {"self": f"{request.prefix}/roles/{row.id}"}}


def _inferences(request: Request, prior: RoleRow, implied: list[RoleRow]) -> dict[str, Any]:
    return {"prior_role": _brief(request, prior), "implies": [_brief(request, row) for row in implied]}


def _inference(request: Request, prior: RoleRow, implied: RoleRow) -> dict[str, Any]:
    shown = {"prior_role": _brief(request, prior), "implies": _brief(request, implied)}
    return {"role_inference": shown, "links": {"self": request.prefix + request.path}}


@route("GET", "/role_inferences", needs="reader", returns=_LINKS_RESPONSE)
def all_inferences(request: Request) -> dict[str, Any]:
    rules = [_inferences(request, *rule) for rule in service.all_inferences(request)]
    return collection(request, "role_inferences", rules)


@route("GET", "/roles/<role_id>/implies", needs="reader", returns={"role_inference": object})
def list_inferences(request: Request, role_id: str) -> dict[str, Any]:
    return {"role_inference": _inferences(request, *service.list_inferences(request, role_id))}


@route(
    "GET", "/roles/<role_id>/implies/<implied_id>", needs="reader", returns={200: {"role_inference": dict}, 204: None}
)
def show_inference(request: Request, role_id: str, implied_id: str) -> dict[str, Any] | Answer:
    shown = _inference(request, *service.get_inference(request, role_id, implied_id))
    return Answer(status=204) if request.environ["REQUEST_METHOD"] == "HEAD" else shown


@route("PUT", "/roles/<role_id>/implies/<implied_id>", needs="admin", success=201)
def add_inference(request: Request, role_id: str, implied_id: str) -> dict[str, Any]:
    return _inference(request, *service.add_inference(request, role_id, implied_id))


@route("DELETE", "/roles/<role_id>/implies/<implied_id>", needs="admin", success=204)
def remove_inference(request: Request, role_id: str, implied_id: str) -> None:
    service.remove_inference(request, role_id, implied_id)
