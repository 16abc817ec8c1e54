"""Trusts: a user lets another get tokens with some of its roles on one project, as itself or as the trustor."""

from __future__ import annotations

from typing import Any

from nova0.controller.api.identity import roles
from nova0.controller.api.identity.bodies import parse
from nova0.controller.api.identity.listing import REFERENCE, ROLES, collection, filters, page
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.db.identity_tables import RoleRow, TrustRow
from nova0.controller.formats import validation as v
from nova0.controller.formats.times import iso_micro_z
from nova0.controller.identity.service import trusts as service

_PARTIES = ("trustor_user_id", "trustee_user_id")
_FIELDS = {
    **dict.fromkeys(_PARTIES, v.NAME),
    "project_id": REFERENCE,
    "roles": v.or_null(ROLES),
    "impersonation": {"type": "boolean"},
    "expires_at": {"anyOf": [{"type": "null"}, v.TIME]},
    "remaining_uses": {"type": ["integer", "null"], "minimum": 1, "maximum": 0x7FFFFFFF},
    "allow_redelegation": v.missing("trust redelegation", False),
    "redelegation_count": v.missing("trust redelegation", 0),
    "redelegated_trust_id": v.missing("trust redelegation"),
}
_CREATE = v.wrapped("trust", _FIELDS, [*_PARTIES, "impersonation"], extra=True)
_LINKS_RESPONSE = {"links": {"self": object, "previous": None, "next": object}}


def _view(request: Request, row: TrustRow, delegated: list[RoleRow]) -> dict[str, Any]:
    link = f"{request.prefix}/OS-TRUST/trusts/{row.id}"
    return {
        **row.extra,
        **{key: getattr(row, key) for key in ("id", *_PARTIES, "project_id", "impersonation", "remaining_uses")},
        "expires_at": iso_micro_z(row.expires_at) if row.expires_at else None,
        "redelegation_count": 0,
        "redelegated_trust_id": None,
        "roles": [roles.view(request, role) for role in delegated],
        "roles_links": {"self": f"{link}/roles", "previous": None, "next": None},
        "links": {"self": link},
    }


@route("POST", "/OS-TRUST/trusts", needs="any", success=201, body=_CREATE, returns={"trust": object})
def create(request: Request) -> dict[str, Any]:
    wanted = parse(
        service.TrustAttributes,
        request.body["trust"],
        "allow_redelegation",
        "redelegation_count",
        "redelegated_trust_id",
    )
    return {"trust": _view(request, *service.create(request, wanted))}


@route("GET", "/OS-TRUST/trusts", needs="any", query=filters(*_PARTIES), returns=_LINKS_RESPONSE)
def index(request: Request) -> dict[str, Any]:
    """Those that are used up or over, too, so that they can be deleted."""
    selected = service.search(request, **{key: request.query.get(key) for key in _PARTIES})
    known = request.store.read(service.roles_by_id)
    return page(request, "trusts", selected, lambda request, row: _view(request, *service.with_roles(row, known)))


@route("GET", "/OS-TRUST/trusts/<trust_id>", needs="any", returns={"trust": dict})
def show(request: Request, trust_id: str) -> dict[str, Any]:
    return {"trust": _view(request, *service.get(request, trust_id))}


@route("GET", "/OS-TRUST/trusts/<trust_id>/roles", needs="any", returns=_LINKS_RESPONSE)
def list_roles(request: Request, trust_id: str) -> dict[str, Any]:
    return collection(request, "roles", [roles.view(request, row) for row in service.list_roles(request, trust_id)])


@route("GET", "/OS-TRUST/trusts/<trust_id>/roles/<role_id>", needs="any", returns={"role": object})
def show_role(request: Request, trust_id: str, role_id: str) -> dict[str, Any]:
    return {"role": roles.view(request, service.get_role(request, trust_id, role_id))}


@route("DELETE", "/OS-TRUST/trusts/<trust_id>", needs="any", success=204)
def delete(request: Request, trust_id: str) -> None:
    service.delete(request, trust_id)
