"""Roles, and the inference rules by which one role implies another."""

from __future__ import annotations

import uuid
from typing import Any

from msgspec import UNSET, UnsetType

from nova0.controller import errors
from nova0.controller.auth.assignments import Roles, reached
from nova0.controller.caller import Caller, service_call
from nova0.controller.db.identity_tables import ImplicationRow, RoleRow
from nova0.controller.identity import access, attributes, removal
from nova0.controller.identity.attributes import AttributesWithOptions, or_default
from nova0.controller.identity.bootstrap import ROLES
from nova0.controller.identity.rows import commit, get_row, not_found, save_unique
from nova0.controller.identity.service import domains


class RoleAttributes(AttributesWithOptions, kw_only=True):
    name: str | UnsetType = UNSET
    description: str | UnsetType | None = UNSET
    domain_id: str | UnsetType | None = UNSET


@service_call("identity GET /roles", needs="reader", resource="role")
def visible(caller: Caller, domain_id: str = "") -> Any:
    """Select the roles of a domain, or by default the global roles."""
    _require_reader(caller, "list_roles", domain_id)
    return RoleRow.select().where(RoleRow.domain_id == domain_id)


@service_call("identity GET /roles/{id}", needs="reader", resource="role")
def get(caller: Caller, role_id: str) -> RoleRow:
    row = caller.store.read(lambda: RoleRow.one("id", role_id))
    _require_reader(caller, "get_role", row.domain_id if row else None)
    return row or not_found("role", role_id)


@service_call("identity POST /roles", needs="admin", resource="role")
def create(caller: Caller, wanted: RoleAttributes) -> RoleRow:

    def closure() -> RoleRow:
        domain_id = domains.find(wanted.domain_id).id if wanted.domain_id else ""
        row = RoleRow(id=uuid.uuid4().hex, domain_id=domain_id)
        attributes.assign(row, wanted, "name", "description")
        attributes.apply(row, "role", wanted)
        return save_unique(row, "role", row.name, new=True)

    return commit(caller, closure)


@service_call("identity PATCH /roles/{id}", needs="admin", resource="role")
def update(caller: Caller, role_id: str, wanted: RoleAttributes) -> RoleRow:

    def closure() -> RoleRow:
        row = find(role_id)
        attributes.check_mutable(row, "role", wanted)
        if (wanted.domain_id or row.domain_id) != row.domain_id:
            raise errors.BadRequest("domain_id of a role can't be changed.")
        if or_default(wanted.name, row.name) != row.name:
            _check_not_built_in(row)
        attributes.assign(row, wanted, "name", "description")
        attributes.apply(row, "role", wanted)
        return save_unique(row, "role", row.name)

    return commit(caller, closure)


@service_call("identity DELETE /roles/{id}", needs="admin", resource="role")
def delete(caller: Caller, role_id: str) -> None:
    def closure() -> None:
        row = find(role_id)
        _check_not_built_in(row)
        attributes.check_deletable(row, "role")
        removal.role(role_id)

    commit(caller, closure)


@service_call("identity GET /role_inferences", needs="reader", resource="role_inference")
def all_inferences(caller: Caller) -> list[tuple[RoleRow, list[RoleRow]]]:
    """Return each prior role with the roles that it directly implies."""
    access.require(caller, "list_role_inference_rules", None)
    return caller.store.read(lambda: [_inferences(*rule) for rule in Roles().implies.items()])


@service_call("identity GET /roles/{id}/implies", needs="reader", resource="role_inference")
def list_inferences(caller: Caller, role_id: str) -> tuple[RoleRow, list[RoleRow]]:
    access.require(caller, "list_implied_roles", None)
    return caller.store.read(lambda: _inferences(role_id, Roles().implies.get(role_id, [])))


@service_call("identity GET /roles/{id}/implies/{id}", needs="reader", resource="role_inference")
def get_inference(caller: Caller, role_id: str, implied_id: str) -> tuple[RoleRow, RoleRow]:
    access.require(caller, "get_implied_role", None)
    return caller.store.read(lambda: _inference(role_id, implied_id))


@service_call("identity PUT /roles/{id}/implies/{id}", needs="admin", resource="role_inference")
def add_inference(caller: Caller, role_id: str, implied_id: str) -> tuple[RoleRow, RoleRow]:
    def closure() -> tuple[RoleRow, RoleRow]:
        prior, lower, implies = find(role_id), find(implied_id), Roles().implies
        if lower.name.lower() == "admin" and not lower.domain_id:
            raise errors.Forbidden("The role admin cannot be implied by another role: assign it directly.")
        if lower.domain_id and not prior.domain_id:
            raise errors.Forbidden("A domain-specific role cannot be implied by a global role.")
        if role_id in reached([implied_id], lambda id: implies.get(id, ())):
            raise errors.BadRequest(f"The role {prior.name} would imply itself.")
        if implied_id not in implies.get(role_id, ()):
            ImplicationRow.create(prior_id=role_id, implied_id=implied_id)
        return _inference(role_id, implied_id)

    return commit(caller, closure)


@service_call("identity DELETE /roles/{id}/implies/{id}", needs="admin", resource="role_inference")
def remove_inference(caller: Caller, role_id: str, implied_id: str) -> None:
    def closure() -> None:
        _inference(role_id, implied_id)
        rule = ImplicationRow.get_or_none(prior_id=role_id, implied_id=implied_id)
        if rule is None:
            raise errors.Forbidden("This role inference rule is built in and cannot be deleted.")
        rule.delete_instance()

    commit(caller, closure)


def find(role_id: str) -> RoleRow:
    return get_row(RoleRow, role_id, "role")


def _require_reader(caller: Caller, action: str, domain_id: str | None) -> None:
    """Check read access to a domain's roles. Anyone who grants or audits roles may read the global roles."""
    if not domain_id and caller.identity and (caller.who.domain or access.manages_project(caller)):
        return
    access.require(caller, action, domain_id)


def _check_not_built_in(row: RoleRow) -> None:
    if row.name in ROLES and not row.domain_id:
        raise errors.Forbidden(
            f"The role {row.name} is built in and cannot be changed, because the cloud's policies refer to it."
        )


def _inferences(role_id: str, implied_ids: list[str]) -> tuple[RoleRow, list[RoleRow]]:
    return find(role_id), [find(id) for id in implied_ids]


def _inference(role_id: str, implied_id: str) -> tuple[RoleRow, RoleRow]:
    prior, implied = find(role_id), find(implied_id)
    if implied_id not in Roles().implies.get(role_id, ()):
        raise errors.NotFound(f"{role_id} does not imply {implied_id}.")
    return prior, implied
