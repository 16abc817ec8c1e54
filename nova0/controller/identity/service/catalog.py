"""The services, endpoints and regions of the catalog. Administrators can add entries, but not change built-in ones."""

from __future__ import annotations

import re
import uuid
from typing import Any

from msgspec import UNSET, UnsetType

from nova0.controller import errors
from nova0.controller.auth import assignments
from nova0.controller.caller import Caller, service_call
from nova0.controller.db.identity_tables import CatalogServiceRow, EndpointRow, RegionRow
from nova0.controller.identity import attributes
from nova0.controller.identity import catalog as service_catalog
from nova0.controller.identity.attributes import Attributes
from nova0.controller.identity.rows import commit, duplicate, not_found, save_unique

MAX_ADDED = 256  # The limit for each kind of entry. Every token response includes the catalog.
_TABLES: dict[str, Any] = {"service": CatalogServiceRow, "endpoint": EndpointRow, "region": RegionRow}

Entry = dict[str, Any]  # The columns and custom attributes of an entry. Built-in entries have no rows.


class ServiceAttributes(Attributes, kw_only=True):
    type: str | UnsetType = UNSET
    name: str | UnsetType | None = UNSET
    enabled: bool | UnsetType = UNSET


class EndpointAttributes(Attributes, kw_only=True):
    service_id: str | UnsetType = UNSET
    interface: str | UnsetType = UNSET
    url: str | UnsetType = UNSET
    region_id: str | UnsetType | None = UNSET
    region: str | None = None  # The older name of `region_id`. It also creates a missing region.
    enabled: bool | UnsetType = UNSET


class RegionAttributes(Attributes, kw_only=True):
    description: str | UnsetType | None = UNSET
    parent_region_id: str | UnsetType | None = UNSET


@service_call("identity GET /services", needs="reader", resource="service")
def list_services(caller: Caller) -> list[Entry]:
    return list(_read(caller, "service").values())


@service_call("identity GET /services/{id}", needs="reader", resource="service")
def get_service(caller: Caller, id: str) -> Entry:
    return _read(caller, "service").get(id) or not_found("service", id)


@service_call("identity POST /services", needs="admin", resource="service")
def create_service(caller: Caller, wanted: ServiceAttributes) -> Entry:
    return _write(caller, "service", uuid.uuid4().hex, wanted, new=True)


@service_call("identity PATCH /services/{id}", needs="admin", resource="service")
def update_service(caller: Caller, id: str, wanted: ServiceAttributes) -> Entry:
    return _write(caller, "service", id, wanted, new=False)


@service_call("identity DELETE /services/{id}", needs="admin", resource="service")
def delete_service(caller: Caller, id: str) -> None:
    """Delete a service and its endpoints. As in Keystone, its limits remain."""

    def closure() -> None:
        _get_added(caller, "service", id).delete_instance()
        EndpointRow.delete().where(EndpointRow.service_id == id).execute()

    commit(caller, closure)


@service_call("identity GET /endpoints", needs="reader", resource="endpoint")
def list_endpoints(caller: Caller) -> list[Entry]:
    return list(_read(caller, "endpoint").values())


@service_call("identity GET /endpoints/{id}", needs="reader", resource="endpoint")
def get_endpoint(caller: Caller, id: str) -> Entry:
    return _read(caller, "endpoint").get(id) or not_found("endpoint", id)


@service_call("identity POST /endpoints", needs="admin", resource="endpoint")
def create_endpoint(caller: Caller, wanted: EndpointAttributes) -> Entry:
    return _write(caller, "endpoint", uuid.uuid4().hex, wanted, new=True)


@service_call("identity PATCH /endpoints/{id}", needs="admin", resource="endpoint")
def update_endpoint(caller: Caller, id: str, wanted: EndpointAttributes) -> Entry:
    return _write(caller, "endpoint", id, wanted, new=False)


@service_call("identity DELETE /endpoints/{id}", needs="admin", resource="endpoint")
def delete_endpoint(caller: Caller, id: str) -> None:
    commit(caller, lambda: _get_added(caller, "endpoint", id).delete_instance())


@service_call("identity GET /regions", needs="any", resource="region")
def list_regions(caller: Caller) -> list[Entry]:
    return list(_read(caller, "region").values())


@service_call("identity GET /regions/{id}", needs="any", resource="region")
def get_region(caller: Caller, id: str) -> Entry:
    return _read(caller, "region").get(id) or not_found("region", id)


@service_call("identity POST /regions", needs="admin", resource="region")
def create_region(caller: Caller, wanted: RegionAttributes, id: str = "") -> Entry:
    return _write(caller, "region", id or uuid.uuid4().hex, wanted, new=True)


@service_call("identity PATCH /regions/{id}", needs="admin", resource="region")
def update_region(caller: Caller, id: str, wanted: RegionAttributes) -> Entry:
    return _write(caller, "region", id, wanted, new=False)


@service_call("identity DELETE /regions/{id}", needs="admin", resource="region")
def delete_region(caller: Caller, id: str) -> None:
    """Delete a region and its child regions. Their limits remain."""

    def closure() -> None:
        ids = _subtree(_get_added(caller, "region", id).id)
        if EndpointRow.select().where(EndpointRow.region_id.in_(ids)).exists():
            raise errors.Forbidden(f"The region {id} or one of its child regions has endpoints: delete them first.")
        RegionRow.delete().where(RegionRow.id.in_(ids)).execute()

    commit(caller, closure)


def entries(caller: Caller, kind: str) -> dict[str, Entry]:
    """Return all services, endpoints or regions by ID. Call it inside a transaction."""
    if kind == "endpoint":
        found = service_catalog.endpoints(caller.services)
    else:
        found = service_catalog.services() if kind == "service" else service_catalog.regions(caller.services.region)
    return {one["id"]: one for one in found}


def must_exist(caller: Caller, kind: str, field: str, id: str | None) -> None:
    """Raise BadRequest if `field` refers to a missing entry. Call it inside a transaction."""
    if id and id not in entries(caller, kind):
        raise errors.BadRequest(f"{field}: there is no {kind} {id}.", resource=kind)


def _read(caller: Caller, kind: str) -> dict[str, Entry]:
    return caller.store.read(lambda: entries(caller, kind))


def _get_added(caller: Caller, kind: str, id: str) -> Any:
    row = _TABLES[kind].one("id", id)
    if row is None and id in entries(caller, kind):
        raise errors.Forbidden(
            f"The {kind} {id} is built in and cannot be changed: it is derived from the API's address."
        )
    return row or not_found(kind, id)


def _write(caller: Caller, kind: str, id: str, wanted: Attributes, *, new: bool) -> Entry:
    table, values = _TABLES[kind], wanted.specified()

    def closure() -> dict[str, Any]:
        if new and id in entries(caller, kind):
            raise duplicate(kind, id)
        row = table(id=id) if new else _get_added(caller, kind, id)
        for name, field in table._meta.fields.items():
            if name in values:
                setattr(row, name, field.default if values[name] is None else values[name])
        attributes.apply(row, kind, wanted, max_bytes=2048)
        if isinstance(wanted, EndpointAttributes):
            _check_endpoint(caller, row, wanted)
        elif isinstance(wanted, RegionAttributes):
            _check_region(caller, row)
        save_unique(row, kind, id, new=new)
        for name, one in _TABLES.items():
            if one.select().count() > MAX_ADDED:
                raise errors.Forbidden(
                    f"At most {MAX_ADDED} {name}s can be added to the catalog: delete one that is not needed."
                )
        return entries(caller, kind)[id]

    return commit(caller, closure)


def _check_endpoint(caller: Caller, row: EndpointRow, wanted: EndpointAttributes) -> None:
    if wanted.region and not wanted.region_id:
        row.region_id = wanted.region
        if row.region_id not in entries(caller, "region"):
            RegionRow.create(id=row.region_id)
    must_exist(caller, "service", "endpoint.service_id", row.service_id)
    must_exist(caller, "region", "endpoint.region_id", row.region_id)
    if re.search(r"[$%]\(", service_catalog.PLACEHOLDER.sub("", row.url)):
        raise errors.BadRequest(
            "endpoint.url: only the substitutions $(project_id)s, $(tenant_id)s and $(user_id)s are supported."
        )


def _subtree(region_id: str) -> set[str]:
    """Return the IDs of a region and all its descendants."""
    return assignments.reached([region_id], lambda id: [row.id for row in RegionRow.where("parent_region_id = ?", id)])


def _check_region(caller: Caller, row: RegionRow) -> None:
    if row.parent_region_id in _subtree(row.id):
        raise errors.BadRequest("region.parent_region_id: a region cannot be its own ancestor.")
    if row.parent_region_id and row.parent_region_id not in entries(caller, "region"):
        raise errors.NotFound(f"region.parent_region_id: there is no region {row.parent_region_id}.")
