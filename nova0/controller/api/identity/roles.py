"""Roles, and which implies which. The five that are built in can't be changed away."""

from __future__ import annotations

import uuid
from typing import Any

from nova0.controller import errors
from nova0.controller.api import validation as v
from nova0.controller.api.identity import access, attributes, domains
from nova0.controller.api.identity.listing import DESCRIPTION, REFERENCE, TEXT, collection, filters, matching, narrowed
from nova0.controller.api.identity.rows import found, missing, saved
from nova0.controller.api.request import Answer, Request
from nova0.controller.api.resource import route
from nova0.controller.db.identity_tables import ImplicationRow, RoleRow
from nova0.controller.identity import removal
from nova0.controller.identity.assignments import Roles, reached
from nova0.controller.identity.bootstrap import ROLES

_FIELDS = {
    "name": v.NAME | {"pattern": v.VISIBLE},
    "description": DESCRIPTION,
    "domain_id": REFERENCE,
    "options": attributes.IMMUTABLE,
}
_CREATE = v.wrapped("role", _FIELDS, ["name"], extra=True)
_UPDATE = v.wrapped("role", _FIELDS, extra=True)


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


def get(role_id: str) -> RoleRow:
    """Inside a store closure; ApiError 404."""
    return found(RoleRow, role_id, "role")


def _may_look(request: Request, action: str, domain_id: str | None = None) -> None:
    """Who gives or audits roles sees those that are no domain's."""
    if not domain_id and (request.who.domain or access.manages_project(request)):
        return
    access.require(request, action, domain_id)


@route("GET", "/roles", needs="reader", query=filters("name") | {"domain_id": TEXT})
def index(request: Request) -> dict[str, Any]:
    domain_id = request.query.values.pop("domain_id", [""])[-1]
    _may_look(request, "list_roles", domain_id)
    rows = narrowed(request, RoleRow, within=domain_id)
    return collection(request, "roles", matching(request, [view(request, row) for row in rows]))


@route("GET", "/roles/<role_id>", needs="reader")
def show(request: Request, role_id: str) -> dict[str, Any]:
    row = request.store.read(lambda: RoleRow.one("id", role_id))
    _may_look(request, "get_role", row.domain_id if row else None)
    return {"role": view(request, row or missing("role", role_id))}


@route("POST", "/roles", needs="admin", success=201, body=_CREATE)
def create(request: Request) -> dict[str, Any]:
    wanted = request.body["role"]

    def closure() -> RoleRow:
        domain_id = domains.get(wanted["domain_id"]).id if wanted.get("domain_id") else ""
        row = RoleRow(
            id=uuid.uuid4().hex, name=wanted["name"], domain_id=domain_id, description=wanted.get("description")
        )
        attributes.take(row, "role", wanted, _FIELDS)
        return saved(row, "role", row.name, new=True)

    return {"role": view(request, request.store.write(closure))}


@route("PATCH", "/roles/<role_id>", needs="admin", body=_UPDATE)
def update(request: Request, role_id: str) -> dict[str, Any]:
    wanted = request.body["role"]

    def closure() -> RoleRow:
        row = get(role_id)
        attributes.may_change(row, "role", wanted)
        if (wanted.get("domain_id") or row.domain_id) != row.domain_id:
            raise errors.BadRequest("domain_id of a role can't be changed.")
        if wanted.get("name", row.name) != row.name:
            _keep_built_in(row)
            row.name = wanted["name"]
        if "description" in wanted:
            row.description = wanted["description"]
        attributes.take(row, "role", wanted, _FIELDS)
        return saved(row, "role", row.name)

    return {"role": view(request, request.store.write(closure))}


@route("DELETE", "/roles/<role_id>", needs="admin", success=204)
def delete(request: Request, role_id: str) -> None:
    def closure() -> None:
        row = get(role_id)
        _keep_built_in(row)
        attributes.may_delete(row, "role")
        removal.role(role_id)

    request.store.write(closure)


def _keep_built_in(row: RoleRow) -> None:
    if row.name in ROLES and not row.domain_id:
        raise errors.Forbidden(
            f"The role {row.name} is built in and cannot be changed, because the cloud's policies refer to it."
        )


def _brief(request: Request, role_id: str) -> dict[str, Any]:
    """Inside a store closure."""
    return {"id": role_id, "name": get(role_id).name, "links": {"self": f"{request.prefix}/roles/{role_id}"}}


def _inferences(request: Request, role_id: str, implied_ids: list[str]) -> dict[str, Any]:
    return {"prior_role": _brief(request, role_id), "implies": [_brief(request, id) for id in implied_ids]}


def _inference(request: Request, role_id: str, implied_id: str) -> dict[str, Any]:
    """Inside a store closure; ApiError 404."""
    shown = {"prior_role": _brief(request, role_id), "implies": _brief(request, implied_id)}
    if implied_id not in Roles().implies.get(role_id, ()):
        raise errors.NotFound(f"{role_id} does not imply {implied_id}.")
    return {"role_inference": shown, "links": {"self": request.prefix + request.path}}


@route("GET", "/role_inferences", needs="reader")
def all_inferences(request: Request) -> dict[str, Any]:
    access.require(request, "list_role_inference_rules", None)
    rules = request.store.read(lambda: [_inferences(request, *rule) for rule in Roles().implies.items()])
    return collection(request, "role_inferences", rules)


@route("GET", "/roles/<role_id>/implies", needs="reader")
def list_inferences(request: Request, role_id: str) -> dict[str, Any]:
    access.require(request, "list_implied_roles", None)
    return {
        "role_inference": request.store.read(lambda: _inferences(request, role_id, Roles().implies.get(role_id, [])))
    }


@route("GET", "/roles/<role_id>/implies/<implied_id>", needs="reader")
def show_inference(request: Request, role_id: str, implied_id: str) -> dict[str, Any] | Answer:
    access.require(request, "get_implied_role", None)
    shown = request.store.read(lambda: _inference(request, role_id, implied_id))
    return Answer(status=204) if request.environ["REQUEST_METHOD"] == "HEAD" else shown


@route("PUT", "/roles/<role_id>/implies/<implied_id>", needs="admin", success=201)
def add_inference(request: Request, role_id: str, implied_id: str) -> dict[str, Any]:
    def closure() -> dict[str, Any]:
        prior, lower, implies = get(role_id), get(implied_id), Roles().implies
        if lower.name.lower() == "admin" and not lower.domain_id:
            raise errors.Forbidden("The role admin cannot be implied by another role: assign it directly.")
        if lower.domain_id and not prior.domain_id:
            raise errors.Forbidden("A domain-specific role cannot be implied by a global role.")
        if role_id in reached([implied_id], lambda id: implies.get(id, ())):
            raise errors.BadRequest(f"The role {prior.name} would imply itself.")
        if implied_id not in implies.get(role_id, ()):
            ImplicationRow.create(prior_id=role_id, implied_id=implied_id)
        return _inference(request, role_id, implied_id)

    return request.store.write(closure)


@route("DELETE", "/roles/<role_id>/implies/<implied_id>", needs="admin", success=204)
def remove_inference(request: Request, role_id: str, implied_id: str) -> None:
    def closure() -> None:
        _inference(request, role_id, implied_id)
        rule = ImplicationRow.get_or_none(prior_id=role_id, implied_id=implied_id)
        if rule is None:
            raise errors.Forbidden("This role inference rule is built in and cannot be deleted.")
        rule.delete_instance()

    request.store.write(closure)
