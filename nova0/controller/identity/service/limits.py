"""Unified limits. A registered limit is the default for all projects, and a limit overrides it for one owner."""

from __future__ import annotations

import uuid
from typing import Any

from msgspec import UNSET, Struct, UnsetType

from nova0.controller import errors
from nova0.controller.auth import assignments
from nova0.controller.caller import Caller, service_call
from nova0.controller.db.identity_tables import DomainRow, LimitRow, ProjectRow
from nova0.controller.identity import access
from nova0.controller.identity.attributes import or_default
from nova0.controller.identity.rows import commit, not_found, save_unique
from nova0.controller.identity.service import catalog
from nova0.controller.specs import registry

_RESOURCE_COLUMNS = ("service_id", "region_id", "resource_name")


class LimitAttributes(Struct, kw_only=True):
    service_id: str | UnsetType = UNSET
    region_id: str | UnsetType | None = UNSET
    resource_name: str | UnsetType = UNSET
    value: int | UnsetType = UNSET
    description: str | UnsetType | None = UNSET
    project_id: str | None = None  # The owner is used only by `create`.
    domain_id: str | None = None


@service_call("identity GET /registered_limits", needs="any", resource="registered_limit")
def list_registered(caller: Caller) -> list[LimitRow]:
    return caller.store.read(lambda: LimitRow.where("owner_id = '' ORDER BY resource_name"))


@service_call("identity GET /registered_limits/{id}", needs="any", resource="registered_limit")
def get_registered(caller: Caller, id: str) -> LimitRow:
    return caller.store.read(lambda: _get("registered_limit", id))


@service_call("identity POST /registered_limits", needs="admin", resource="registered_limit")
def create_registered(caller: Caller, limits: list[LimitAttributes]) -> list[LimitRow]:
    """Create all the registered limits, or none of them."""
    return commit(caller, lambda: [_save(caller, LimitRow(id=uuid.uuid4().hex), one, True) for one in limits])


@service_call("identity PATCH /registered_limits/{id}", needs="admin", resource="registered_limit")
def update_registered(caller: Caller, id: str, wanted: LimitAttributes) -> LimitRow:
    def closure() -> LimitRow:
        row = _get("registered_limit", id)
        if any(value != getattr(row, key) for key, value in _resource_columns(wanted).items()):
            _check_unused(row)
        return _save(caller, row, wanted, False)

    return commit(caller, closure)


@service_call("identity DELETE /registered_limits/{id}", needs="admin", resource="registered_limit")
def delete_registered(caller: Caller, id: str) -> None:
    def closure() -> None:
        row = _get("registered_limit", id)
        _check_unused(row)
        row.delete_instance()

    commit(caller, closure)


@service_call("identity GET /limits", needs="any", resource="limit")
def search(caller: Caller, project_id: str | None = None) -> Any:
    """Select the limits of one project, or of all projects and domains, that the caller may see."""
    owners = caller.store.read(lambda: _visible_owners(caller))
    rows = LimitRow.select().where(LimitRow.owner_id == project_id if project_id else LimitRow.owner_id != "")
    return rows if owners is None else rows.where(LimitRow.owner_id.in_(owners))


@service_call("identity GET /limits/{id}", needs="any", resource="limit")
def get(caller: Caller, id: str) -> LimitRow:
    row, owners = caller.store.read(lambda: (_get("limit", id), _visible_owners(caller)))
    if owners is not None and row.owner_id not in owners:
        access.refuse("get_limit")
    return row


@service_call("identity POST /limits", needs="admin", resource="limit")
def create(caller: Caller, limits: list[LimitAttributes]) -> list[LimitRow]:
    """Create all the limits, or none of them."""

    def insert(wanted: LimitAttributes) -> LimitRow:
        if bool(wanted.project_id) == bool(wanted.domain_id):
            raise errors.BadRequest("limits: each limit must have exactly one of project_id and domain_id.")
        kind, table = ("project", ProjectRow) if wanted.project_id else ("domain", DomainRow)
        owner_id = wanted.project_id or wanted.domain_id or ""
        if table.one("id", owner_id) is None:
            raise errors.BadRequest(f"{kind}_id: there is no {kind} {owner_id}.", resource=kind)
        return _save(caller, LimitRow(id=uuid.uuid4().hex, owner_type=kind, owner_id=owner_id), wanted, True)

    return commit(caller, lambda: [insert(one) for one in limits])


@service_call("identity PATCH /limits/{id}", needs="admin", resource="limit")
def update(caller: Caller, id: str, wanted: LimitAttributes) -> LimitRow:
    return commit(caller, lambda: _save(caller, _get("limit", id), wanted, False))


@service_call("identity DELETE /limits/{id}", needs="admin", resource="limit")
def delete(caller: Caller, id: str) -> None:
    commit(caller, lambda: _get("limit", id).delete_instance())


def kind_of(row: LimitRow) -> str:
    return "limit" if row.owner_id else "registered_limit"


def _get(kind: str, id: str) -> LimitRow:
    row = LimitRow.one("id", id)
    return row if row and kind_of(row) == kind else not_found(kind.replace("_", " "), id)


def _visible_owners(caller: Caller) -> set[str] | None:
    """Return the owners whose limits the caller may see, or None for all owners."""
    if access.has_role(caller, None) or "service" in caller.context.roles:
        return None
    domain = caller.who.domain
    return {domain[0], *assignments.below(domain[0])} if domain else {caller.context.project_id}


def _exists_for_resource(row: LimitRow, *, registered: bool) -> bool:
    same = LimitRow.select().filter(**{key: getattr(row, key) for key in _RESOURCE_COLUMNS})
    return bool(same.where(LimitRow.owner_id == "" if registered else LimitRow.owner_id != "").exists())


def _check_unused(row: LimitRow) -> None:
    if _exists_for_resource(row, registered=False):
        raise errors.Forbidden(f"Projects have limits for the registered limit {row.id}: delete them first.")


def _resource_columns(wanted: LimitAttributes) -> dict[str, str]:
    return {key: value or "" for key in _RESOURCE_COLUMNS if (value := getattr(wanted, key)) is not UNSET}


def _save(caller: Caller, row: LimitRow, wanted: LimitAttributes, new: bool) -> LimitRow:
    for key, value in _resource_columns(wanted).items():
        setattr(row, key, value)
    row.value, row.description = or_default(wanted.value, row.value), or_default(wanted.description, row.description)
    catalog.must_exist(caller, "service", "service_id", row.service_id)
    catalog.must_exist(caller, "region", "region_id", row.region_id)
    is_enforced = any(spec.quotas and row.service_id in spec.catalog_ids for spec in registry.specs())
    if is_enforced and row.region_id not in ("", caller.services.region):
        raise errors.BadRequest(f"region_id: this service exists only in {caller.services.region}.")
    if row.owner_id and not _exists_for_resource(row, registered=True):
        raise errors.Forbidden(f"There is no registered limit for {row.resource_name} of that service and region.")
    return save_unique(row, kind_of(row), row.resource_name, new=new)
