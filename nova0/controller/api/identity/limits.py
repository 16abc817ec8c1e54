"""Unified limits: a registered one for all projects, and those of single projects. nova0's own quotas heed them."""

from __future__ import annotations

import uuid
from typing import Any

from nova0.controller import errors
from nova0.controller.api import validation as v
from nova0.controller.api.identity import access, catalog
from nova0.controller.api.identity.listing import DESCRIPTION, REFERENCE, collection, filters, matching
from nova0.controller.api.identity.rows import missing, saved
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.db.identity_tables import DomainRow, LimitRow, ProjectRow
from nova0.controller.identity import assignments
from nova0.controller.quota.limits import UNIFIED

_VALUE = {"type": "integer", "minimum": -1, "maximum": 0x7FFFFFFF}
_WHAT = {"service_id": v.NAME, "region_id": REFERENCE, "resource_name": v.NAME | {"pattern": v.VISIBLE}}
_REGISTERED = _WHAT | {"default_limit": _VALUE, "description": DESCRIPTION}
_CHANGED = {"resource_limit": _VALUE, "description": DESCRIPTION}
_OWN = _WHAT | _CHANGED | {"project_id": REFERENCE, "domain_id": REFERENCE}
_VALUES = {"registered_limit": "default_limit", "limit": "resource_limit"}  # by kind
_MODEL = {"name": "flat", "description": "Each project's limits are independent of the project hierarchy."}


def _several(kind: str, fields: dict[str, Any]) -> dict[str, Any]:
    one = v.obj(fields, ["service_id", "resource_name", _VALUES[kind]])
    return v.obj({f"{kind}s": {"type": "array", "minItems": 1, "maxItems": 32, "items": one}}, [f"{kind}s"])


def _kind(row: LimitRow) -> str:
    return "limit" if row.owner_id else "registered_limit"


def _view(request: Request, row: LimitRow) -> dict[str, Any]:
    owner = {f"{kind}_id": row.owner_id if kind == row.owner_type else None for kind in ("project", "domain")}
    return {
        **{key: getattr(row, key) for key in ("id", "service_id", "resource_name", "description")},
        **(owner if row.owner_id else {}),
        "region_id": row.region_id or None,
        _VALUES[_kind(row)]: row.value,
        "links": {"self": f"{request.prefix}/{_kind(row)}s/{row.id}"},
    }


def _get(kind: str, id: str) -> LimitRow:
    row = LimitRow.one("id", id)
    return row if row and _kind(row) == kind else missing(kind.replace("_", " "), id)


def _alike(row: LimitRow, *, registered: bool) -> bool:
    """Whether there is one for the same resource."""
    same = LimitRow.select().filter(**{key: getattr(row, key) for key in _WHAT})
    return bool(same.where(LimitRow.owner_id == "" if registered else LimitRow.owner_id != "").exists())


def _saved(request: Request, row: LimitRow, wanted: dict[str, Any], new: bool) -> dict[str, Any]:
    """In a transaction: its view."""
    for key in wanted.keys() & _WHAT.keys():
        setattr(row, key, wanted[key] or "")
    row.value, row.description = wanted.get(_VALUES[_kind(row)], row.value), wanted.get("description", row.description)
    catalog.must_exist(request, "service", "service_id", row.service_id)
    catalog.must_exist(request, "region", "region_id", row.region_id)
    if row.service_id in UNIFIED and row.region_id not in ("", request.services.region):
        raise errors.BadRequest(f"region_id: this service exists only in {request.services.region}.")
    if row.owner_id and not _alike(row, registered=True):
        raise errors.Forbidden(f"There is no registered limit for {row.resource_name} of that service and region.")
    return _view(request, saved(row, _kind(row), row.resource_name, new=new))


def _keep_if_used(row: LimitRow) -> None:
    if _alike(row, registered=False):
        raise errors.Forbidden(f"Projects have limits for the registered limit {row.id}: delete them first.")


@route("GET", "/limits/model", needs="any")
def model(request: Request) -> dict[str, Any]:
    return {"model": _MODEL}


@route("GET", "/registered_limits", needs="any", query=filters(*_WHAT))
def list_registered(request: Request) -> dict[str, Any]:
    rows = request.store.read(lambda: LimitRow.where("owner_id = '' ORDER BY resource_name"))
    return collection(request, "registered_limits", matching(request, [_view(request, row) for row in rows]))


@route("GET", "/registered_limits/<id>", needs="any")
def show_registered(request: Request, id: str) -> dict[str, Any]:
    return {"registered_limit": _view(request, request.store.read(lambda: _get("registered_limit", id)))}


@route("POST", "/registered_limits", needs="admin", success=201, body=_several("registered_limit", _REGISTERED))
def create_registered(request: Request) -> dict[str, Any]:
    def closure() -> list[dict[str, Any]]:
        return [_saved(request, LimitRow(id=uuid.uuid4().hex), one, True) for one in request.body["registered_limits"]]

    return {"registered_limits": request.store.write(closure)}


@route("PATCH", "/registered_limits/<id>", needs="admin", body=v.wrapped("registered_limit", _REGISTERED))
def update_registered(request: Request, id: str) -> dict[str, Any]:
    wanted = request.body["registered_limit"]

    def closure() -> dict[str, Any]:
        row = _get("registered_limit", id)
        if any((wanted[key] or "") != getattr(row, key) for key in wanted.keys() & _WHAT.keys()):
            _keep_if_used(row)
        return _saved(request, row, wanted, False)

    return {"registered_limit": request.store.write(closure)}


@route("DELETE", "/registered_limits/<id>", needs="admin", success=204)
def delete_registered(request: Request, id: str) -> None:
    def closure() -> None:
        row = _get("registered_limit", id)
        _keep_if_used(row)
        row.delete_instance()

    request.store.write(closure)


def _visible(request: Request) -> set[str] | None:
    """Inside a store closure: the owners whose limits the caller sees; None for all."""
    if access.reaches(request, None) or "service" in request.context.roles:
        return None
    domain = request.who.domain
    return {domain[0], *assignments.below(domain[0])} if domain else {request.context.project_id}


@route("GET", "/limits", needs="any", query=filters(*_WHAT, "project_id", "domain_id"))
def index(request: Request) -> dict[str, Any]:
    def closure() -> list[LimitRow]:
        owners, asked = _visible(request), request.query.get("project_id")
        rows = LimitRow.select().where(LimitRow.owner_id == asked if asked else LimitRow.owner_id != "")
        return list((rows if owners is None else rows.where(LimitRow.owner_id.in_(owners))).order_by(LimitRow.id))

    return collection(
        request, "limits", matching(request, [_view(request, row) for row in request.store.read(closure)])
    )


@route("GET", "/limits/<id>", needs="any")
def show(request: Request, id: str) -> dict[str, Any]:
    row, owners = request.store.read(lambda: (_get("limit", id), _visible(request)))
    if owners is not None and row.owner_id not in owners:
        access.refuse("get_limit")
    return {"limit": _view(request, row)}


@route("POST", "/limits", needs="admin", success=201, body=_several("limit", _OWN))
def create(request: Request) -> dict[str, Any]:
    def made(wanted: dict[str, Any]) -> dict[str, Any]:
        if bool(wanted.get("project_id")) == bool(wanted.get("domain_id")):
            raise errors.BadRequest("limits: each limit must have exactly one of project_id and domain_id.")
        kind, table = ("project", ProjectRow) if wanted.get("project_id") else ("domain", DomainRow)
        if table.one("id", wanted[f"{kind}_id"]) is None:
            raise errors.BadRequest(f"{kind}_id: there is no {kind} {wanted[f'{kind}_id']}.")
        return _saved(
            request, LimitRow(id=uuid.uuid4().hex, owner_type=kind, owner_id=wanted[f"{kind}_id"]), wanted, True
        )

    return {"limits": request.store.write(lambda: [made(one) for one in request.body["limits"]])}


@route("PATCH", "/limits/<id>", needs="admin", body=v.wrapped("limit", _CHANGED))
def update(request: Request, id: str) -> dict[str, Any]:
    return {"limit": request.store.write(lambda: _saved(request, _get("limit", id), request.body["limit"], False))}


@route("DELETE", "/limits/<id>", needs="admin", success=204)
def delete(request: Request, id: str) -> None:
    request.store.write(lambda: _get("limit", id).delete_instance())
