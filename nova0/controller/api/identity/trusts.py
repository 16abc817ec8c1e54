"""Trusts: a user lets another get tokens with some of its roles on one project, as itself or as the trustor."""

from __future__ import annotations

import time
import uuid
from typing import Any

from nova0.controller import errors
from nova0.controller.api import validation as v
from nova0.controller.api.identity import access, attributes, roles, users
from nova0.controller.api.identity.listing import REFERENCE, ROLES, collection, filters, future
from nova0.controller.api.identity.rows import missing, room_for_one
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.api.times import iso_micro_z
from nova0.controller.db.identity_tables import ProjectRow, RoleRow, TrustRow
from nova0.controller.identity import assignments

TRUSTS_MOST = 256  # of one trustor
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


def _view(request: Request, row: TrustRow, known: dict[str, RoleRow]) -> dict[str, Any]:
    link = f"{request.prefix}/OS-TRUST/trusts/{row.id}"
    return {
        **row.extra,
        **{key: getattr(row, key) for key in ("id", *_PARTIES, "project_id", "impersonation", "remaining_uses")},
        "expires_at": iso_micro_z(row.expires_at) if row.expires_at else None,
        "redelegation_count": 0,
        "redelegated_trust_id": None,
        "roles": [roles.view(request, known[id]) for id in row.role_ids if id in known],
        "roles_links": {"self": f"{link}/roles", "previous": None, "next": None},
        "links": {"self": link},
    }


def _views(request: Request, rows: list[TrustRow]) -> list[dict[str, Any]]:
    """Inside a store closure."""
    known = {role.id: role for role in RoleRow.select()}
    return [_view(request, row, known) for row in rows]


def _stands(row: TrustRow) -> bool:
    return row.remaining_uses != 0 and not (row.expires_at and row.expires_at < time.time())


def _shown(request: Request, trust_id: str, action: str) -> dict[str, Any]:
    """For its two parties, and who sees all."""

    def closure() -> dict[str, Any]:
        row = TrustRow.one("id", trust_id)
        if row is None or not _stands(row):
            missing("trust", trust_id)
        if request.context.user_id not in (row.trustor_user_id, row.trustee_user_id):
            access.require(request, action, None)
        return _views(request, [row])[0]

    return request.store.read(closure)


@route("POST", "/OS-TRUST/trusts", needs="any", success=201, body=_CREATE)
def create(request: Request) -> dict[str, Any]:
    wanted, trustor = request.body["trust"], request.context.user_id
    access.not_delegated(request, "create_trust")
    if wanted["trustor_user_id"] != trustor:
        access.refuse("create_trust", " Only the trustor can create a trust.")
    if bool(wanted.get("project_id")) != bool(wanted.get("roles")):
        raise errors.Forbidden("project_id and roles must be specified together.")
    expires_at = future(wanted.get("expires_at"))

    def closure() -> dict[str, Any]:
        users.get(wanted["trustee_user_id"])
        project = ProjectRow.one("id", wanted.get("project_id") or "")
        held = assignments.Roles().given_by(assignments.role_ids(trustor, project)) if project else []
        given = assignments.chosen(held, wanted.get("roles") or [])
        if given is None:
            raise errors.NotFound("roles: the trustor does not have all of these roles on the project.")
        TrustRow.delete().where(TrustRow.trustor_user_id == trustor, TrustRow.expires_at < time.time()).execute()
        room_for_one(TrustRow.trustor_user_id, trustor, TRUSTS_MOST, "trusts")
        row = TrustRow(id=uuid.uuid4().hex, project_id=project and project.id, expires_at=expires_at)
        row.role_ids = [id for id, _ in given]
        for key in (*_PARTIES, "impersonation", "remaining_uses"):
            setattr(row, key, wanted.get(key))
        attributes.take(row, "trust", wanted, _FIELDS, most_bytes=1024)
        row.save(force_insert=True)
        return _views(request, [row])[0]

    return {"trust": request.store.write(closure)}


@route("GET", "/OS-TRUST/trusts", needs="any", query=filters(*_PARTIES))
def index(request: Request) -> dict[str, Any]:
    """Those that are used up or over, too, so that they can be deleted."""
    asked = {key: request.query.get(key) for key in _PARTIES if key in request.query}
    if request.context.user_id not in asked.values():
        access.require(request, "list_trusts", None)
    rows = TrustRow.select().filter(**asked).order_by(TrustRow.id)
    return collection(request, "trusts", request.store.read(lambda: _views(request, list(rows.clone()))))


@route("GET", "/OS-TRUST/trusts/<trust_id>", needs="any")
def show(request: Request, trust_id: str) -> dict[str, Any]:
    return {"trust": _shown(request, trust_id, "get_trust")}


@route("GET", "/OS-TRUST/trusts/<trust_id>/roles", needs="any")
def list_roles(request: Request, trust_id: str) -> dict[str, Any]:
    return collection(request, "roles", _shown(request, trust_id, "list_roles_for_trust")["roles"])


@route("GET", "/OS-TRUST/trusts/<trust_id>/roles/<role_id>", needs="any")
def show_role(request: Request, trust_id: str, role_id: str) -> dict[str, Any]:
    given = _shown(request, trust_id, "get_role_for_trust")["roles"]
    return {"role": next((role for role in given if role["id"] == role_id), None) or missing("role", role_id)}


@route("DELETE", "/OS-TRUST/trusts/<trust_id>", needs="any", success=204)
def delete(request: Request, trust_id: str) -> None:
    def closure() -> None:
        row = TrustRow.one("id", trust_id) or missing("trust", trust_id)
        if row.trustor_user_id != request.context.user_id:
            access.require(request, "delete_trust", None, "admin")
        elif request.who.claims.trust_id != trust_id:
            access.not_delegated(request, "delete_trust")
        row.delete_instance()

    request.store.write(closure)
