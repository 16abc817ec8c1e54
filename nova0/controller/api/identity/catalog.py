"""Services, endpoints and regions. nova0's own follow from the public address; an administrator adds others."""

from __future__ import annotations

import re
import uuid
from collections.abc import Callable
from typing import Any
from urllib.parse import quote

from nova0.controller import errors
from nova0.controller.api import validation as v
from nova0.controller.api.identity import attributes
from nova0.controller.api.identity.listing import DESCRIPTION, REFERENCE, collection, filters, matching
from nova0.controller.api.identity.rows import missing, saved, taken
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.api.versions.identity import document
from nova0.controller.db.identity_tables import CatalogServiceRow, EndpointRow, RegionRow
from nova0.controller.identity import assignments
from nova0.controller.identity import catalog as service_catalog

ADDED_MOST = 256  # of each kind: every token carries them
_SWITCH = {"type": "boolean"}
_REGION_ID = v.NAME | {"pattern": r"[^/\x00-\x1f\x7f]+"}
_TABLES: dict[str, Any] = {"service": CatalogServiceRow, "endpoint": EndpointRow, "region": RegionRow}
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


def _body(kind: str, *required: str) -> dict[str, Any]:
    return v.wrapped(kind, _FIELDS[kind], list(required), extra=True)


@route("GET", "/", needs="public")
def version(request: Request) -> dict[str, Any]:
    return {"version": document(request)}


def every(request: Request, kind: str) -> dict[str, dict[str, Any]]:
    """Inside a store closure: all of a kind as they are shown, by id."""
    if kind == "endpoint":
        found = service_catalog.endpoints(request.services)
    else:
        found = service_catalog.services() if kind == "service" else service_catalog.regions(request.services.region)
    return {one["id"]: one | {"links": {"self": f"{request.prefix}/{kind}s/{quote(one['id'])}"}} for one in found}


def must_exist(request: Request, kind: str, field: str, id: str | None) -> None:
    """Inside a store closure: ApiError 400 where a field names one that is not there."""
    if id and id not in every(request, kind):
        raise errors.BadRequest(f"{field}: there is no {kind} {id}.")


def _list(request: Request, kind: str) -> dict[str, Any]:
    found = request.store.read(lambda: every(request, kind))
    return collection(request, f"{kind}s", matching(request, list(found.values())))


def _show(request: Request, kind: str, id: str) -> dict[str, Any]:
    return {kind: request.store.read(lambda: every(request, kind)).get(id) or missing(kind, id)}


def _added(request: Request, kind: str, id: str) -> Any:
    """Inside a store closure: its row. ApiError 403, 404."""
    row = _TABLES[kind].one("id", id)
    if row is None and id in every(request, kind):
        raise errors.Forbidden(
            f"The {kind} {id} is built in and cannot be changed: it is derived from the API's address."
        )
    return row or missing(kind, id)


def _write(
    request: Request, kind: str, id: str, check: Callable[[Request, Any], None] | None = None, *, new: bool
) -> dict[str, Any]:
    """Make or change one. `check` is given the row as it would be."""
    table, wanted = _TABLES[kind], request.body[kind]

    def closure() -> dict[str, Any]:
        if new and id in every(request, kind):
            raise taken(kind, id)
        row = table(id=id) if new else _added(request, kind, id)
        for name, field in table._meta.fields.items():
            if name in wanted and name in _FIELDS[kind].keys() - {"id"}:
                setattr(row, name, field.default if wanted[name] is None else wanted[name])
        attributes.take(row, kind, wanted, _FIELDS[kind], most_bytes=2048)
        if check:
            check(request, row)
        saved(row, kind, id, new=new)
        for name, one in _TABLES.items():
            if one.select().count() > ADDED_MOST:
                raise errors.Forbidden(
                    f"At most {ADDED_MOST} {name}s can be added to the catalog: delete one that is not needed."
                )
        return every(request, kind)[id]

    return {kind: request.store.write(closure)}


@route("GET", "/services", needs="reader", query=filters("name", "type"))
def list_services(request: Request) -> dict[str, Any]:
    return _list(request, "service")


@route("GET", "/services/<id>", needs="reader")
def show_service(request: Request, id: str) -> dict[str, Any]:
    return _show(request, "service", id)


@route("POST", "/services", needs="admin", success=201, body=_body("service", "type"))
def create_service(request: Request) -> dict[str, Any]:
    return _write(request, "service", uuid.uuid4().hex, new=True)


@route("PATCH", "/services/<id>", needs="admin", body=_body("service"))
def update_service(request: Request, id: str) -> dict[str, Any]:
    return _write(request, "service", id, new=False)


@route("DELETE", "/services/<id>", needs="admin", success=204)
def delete_service(request: Request, id: str) -> None:
    """With its endpoints. Its limits stay until they are deleted, as in Keystone."""

    def closure() -> None:
        _added(request, "service", id).delete_instance()
        EndpointRow.delete().where(EndpointRow.service_id == id).execute()

    request.store.write(closure)


@route("GET", "/endpoints", needs="reader", query=filters("interface", "service_id", "region_id", "region"))
def list_endpoints(request: Request) -> dict[str, Any]:
    return _list(request, "endpoint")


@route("GET", "/endpoints/<id>", needs="reader")
def show_endpoint(request: Request, id: str) -> dict[str, Any]:
    return _show(request, "endpoint", id)


def _check_endpoint(request: Request, row: EndpointRow) -> None:
    wanted = request.body["endpoint"]
    if wanted.get("region") and not wanted.get("region_id"):
        row.region_id = wanted["region"]
        if row.region_id not in every(request, "region"):
            RegionRow.create(id=row.region_id)
    must_exist(request, "service", "endpoint.service_id", row.service_id)
    must_exist(request, "region", "endpoint.region_id", row.region_id)
    if re.search(r"[$%]\(", service_catalog.PLACEHOLDER.sub("", row.url)):
        raise errors.BadRequest(
            "endpoint.url: only the substitutions $(project_id)s, $(tenant_id)s and $(user_id)s are supported."
        )


@route("POST", "/endpoints", needs="admin", success=201, body=_body("endpoint", "service_id", "interface", "url"))
def create_endpoint(request: Request) -> dict[str, Any]:
    return _write(request, "endpoint", uuid.uuid4().hex, _check_endpoint, new=True)


@route("PATCH", "/endpoints/<id>", needs="admin", body=_body("endpoint"))
def update_endpoint(request: Request, id: str) -> dict[str, Any]:
    return _write(request, "endpoint", id, _check_endpoint, new=False)


@route("DELETE", "/endpoints/<id>", needs="admin", success=204)
def delete_endpoint(request: Request, id: str) -> None:
    request.store.write(lambda: _added(request, "endpoint", id).delete_instance())


@route("GET", "/regions", needs="any", query=filters("parent_region_id"))
def list_regions(request: Request) -> dict[str, Any]:
    return _list(request, "region")


@route("GET", "/regions/<id>", needs="any")
def show_region(request: Request, id: str) -> dict[str, Any]:
    return _show(request, "region", id)


def _within(region_id: str) -> set[str]:
    """Inside a store closure: it, and all regions in it."""
    return assignments.reached([region_id], lambda id: [row.id for row in RegionRow.where("parent_region_id = ?", id)])


def _check_region(request: Request, row: RegionRow) -> None:
    if row.parent_region_id in _within(row.id):
        raise errors.BadRequest("region.parent_region_id: a region cannot be its own ancestor.")
    if row.parent_region_id and row.parent_region_id not in every(request, "region"):
        raise errors.NotFound(f"region.parent_region_id: there is no region {row.parent_region_id}.")


@route("POST", "/regions", needs="admin", success=201, body=_body("region"))
@route("PUT", "/regions/<id>", needs="admin", success=201, body=_body("region"))
def create_region(request: Request, id: str = "") -> dict[str, Any]:
    id = id or request.body["region"].get("id") or uuid.uuid4().hex
    v.check(_REGION_ID, id)
    request.body["region"]["id"] = request.body["region"].get("id") or id
    return _write(request, "region", id, _check_region, new=True)


@route("PATCH", "/regions/<id>", needs="admin", body=_body("region"))
def update_region(request: Request, id: str) -> dict[str, Any]:
    return _write(request, "region", id, _check_region, new=False)


@route("DELETE", "/regions/<id>", needs="admin", success=204)
def delete_region(request: Request, id: str) -> None:
    """With the regions in it. Their limits stay, as a service's do."""

    def closure() -> None:
        ids = _within(_added(request, "region", id).id)
        if EndpointRow.select().where(EndpointRow.region_id.in_(ids)).exists():
            raise errors.Forbidden(f"The region {id} or one of its child regions has endpoints: delete them first.")
        RegionRow.delete().where(RegionRow.id.in_(ids)).execute()

    request.store.write(closure)
