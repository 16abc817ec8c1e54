"""Trusts, which let a trustee obtain tokens with some of the trustor's roles on one project."""

from __future__ import annotations

import time
import uuid
from typing import Any, NamedTuple

from nova0.controller import errors
from nova0.controller.auth import assignments
from nova0.controller.caller import Caller, service_call
from nova0.controller.db.identity_tables import ProjectRow, RoleRow, TrustRow
from nova0.controller.identity import access, attributes
from nova0.controller.identity.attributes import Attributes
from nova0.controller.identity.rows import check_user_limit, commit, not_found
from nova0.controller.identity.service import users

MAX_PER_TRUSTOR = 256


class TrustAttributes(Attributes, kw_only=True):
    trustor_user_id: str
    trustee_user_id: str
    impersonation: bool
    project_id: str | None = None
    roles: list[dict[str, str]] | None = None  # Each role has an "id" or a "name".
    expires_at: str | None = None  # ISO 8601
    remaining_uses: int | None = None


class Trust(NamedTuple):
    row: TrustRow
    roles: list[RoleRow]


@service_call("identity POST /OS-TRUST/trusts", needs="any", resource="trust")
def create(caller: Caller, wanted: TrustAttributes) -> Trust:
    trustor = caller.context.user_id
    access.require_not_delegated(caller, "create_trust")
    if wanted.trustor_user_id != trustor:
        access.refuse("create_trust", " Only the trustor can create a trust.")
    if bool(wanted.project_id) != bool(wanted.roles):
        raise errors.Forbidden("project_id and roles must be specified together.")
    expires_at = attributes.parse_expiry(wanted.expires_at)

    def closure() -> Trust:
        users.find(wanted.trustee_user_id)
        project = ProjectRow.one("id", wanted.project_id or "")
        held = assignments.Roles().given_by(assignments.role_ids(trustor, project)) if project else []
        given = assignments.chosen(held, wanted.roles or [])
        if given is None:
            raise errors.NotFound(
                "roles: the trustor does not have all of these roles on the project.", resource="role"
            )
        TrustRow.delete().where(TrustRow.trustor_user_id == trustor, TrustRow.expires_at < time.time()).execute()
        check_user_limit(TrustRow.trustor_user_id, trustor, MAX_PER_TRUSTOR, "trusts")
        row = TrustRow(id=uuid.uuid4().hex, project_id=project and project.id, expires_at=expires_at)
        row.role_ids = [id for id, _ in given]
        attributes.assign(row, wanted, "trustor_user_id", "trustee_user_id", "impersonation", "remaining_uses")
        attributes.apply(row, "trust", wanted, max_bytes=1024)
        row.save(force_insert=True)
        return with_roles(row, roles_by_id())

    return commit(caller, closure)


@service_call("identity GET /OS-TRUST/trusts", needs="any", resource="trust")
def search(caller: Caller, *, trustor_user_id: str | None = None, trustee_user_id: str | None = None) -> Any:
    """Select the matching trusts. Expired and exhausted trusts are included, so that they can be deleted."""
    parties = {"trustor_user_id": trustor_user_id, "trustee_user_id": trustee_user_id}
    filters = {column: id for column, id in parties.items() if id is not None}
    if caller.context.user_id not in filters.values():
        access.require(caller, "list_trusts", None)
    return TrustRow.select().filter(**filters)


@service_call("identity GET /OS-TRUST/trusts/{id}", needs="any", resource="trust")
def get(caller: Caller, trust_id: str) -> Trust:
    return _read(caller, trust_id, "get_trust")


@service_call("identity GET /OS-TRUST/trusts/{id}/roles", needs="any", resource="trust")
def list_roles(caller: Caller, trust_id: str) -> list[RoleRow]:
    return _read(caller, trust_id, "list_roles_for_trust").roles


@service_call("identity GET /OS-TRUST/trusts/{id}/roles/{id}", needs="any", resource="trust")
def get_role(caller: Caller, trust_id: str, role_id: str) -> RoleRow:
    roles = _read(caller, trust_id, "get_role_for_trust").roles
    return next((role for role in roles if role.id == role_id), None) or not_found("role", role_id)


@service_call("identity DELETE /OS-TRUST/trusts/{id}", needs="any", resource="trust")
def delete(caller: Caller, trust_id: str) -> None:
    def closure() -> None:
        row = TrustRow.one("id", trust_id) or not_found("trust", trust_id)
        if row.trustor_user_id != caller.context.user_id:
            access.require(caller, "delete_trust", None, "admin")
        elif caller.who.claims.trust_id != trust_id:
            access.require_not_delegated(caller, "delete_trust")
        row.delete_instance()

    commit(caller, closure)


def roles_by_id() -> dict[str, RoleRow]:
    """Return all roles for `with_roles`. Call this inside a transaction."""
    return {role.id: role for role in RoleRow.select()}


def with_roles(row: TrustRow, roles: dict[str, RoleRow]) -> Trust:
    """Return a trust with those of its roles that still exist."""
    return Trust(row, [roles[id] for id in row.role_ids if id in roles])


def _read(caller: Caller, trust_id: str, action: str) -> Trust:
    """Return a usable trust to its trustor, its trustee, or a reader of all domains."""

    def closure() -> Trust:
        row = TrustRow.one("id", trust_id)
        if row is None or not _is_usable(row):
            not_found("trust", trust_id)
        if caller.context.user_id not in (row.trustor_user_id, row.trustee_user_id):
            access.require(caller, action, None)
        return with_roles(row, roles_by_id())

    return caller.store.read(closure)


def _is_usable(row: TrustRow) -> bool:
    return row.remaining_uses != 0 and not (row.expires_at and row.expires_at < time.time())
