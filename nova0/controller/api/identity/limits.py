"""Unified limits: a registered one for all projects, and those of single projects. nova0's own quotas heed them."""

from __future__ import annotations

from typing import Any

from nova0.controller.api.identity.listing import DESCRIPTION, REFERENCE, collection, filters, matching, page
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.db.identity_tables import LimitRow
from nova0.controller.formats import validation as v
from nova0.controller.identity.service import limits as service

_VALUE = {"type": "integer", "minimum": -1, "maximum": 0x7FFFFFFF}
_WHAT = {"service_id": v.NAME, "region_id": REFERENCE, "resource_name": v.NAME | {"pattern": v.VISIBLE}}
_REGISTERED = _WHAT | {"default_limit": _VALUE, "description": DESCRIPTION}
_CHANGED = {"resource_limit": _VALUE, "description": DESCRIPTION}
_OWN = _WHAT | _CHANGED | {"project_id": REFERENCE, "domain_id": REFERENCE}
_COLUMNS = {name: getattr(LimitRow, name) for name in _WHAT} | {"domain_id": LimitRow.owner_id}
_VALUES = {"registered_limit": "default_limit", "limit": "resource_limit"}  # by kind
_MODEL = {"name": "flat", "description": "Each project's limits are independent of the project hierarchy."}
_LINKS_RESPONSE = {"links": {"self": object, "previous": None, "next": object}}
_REGISTERED_LIMIT_RESPONSE = {"registered_limit": {"region_id": object, "links": {"self": str}}}


def _several(kind: str, fields: dict[str, Any]) -> dict[str, Any]:
    one = v.obj(fields, ["service_id", "resource_name", _VALUES[kind]])
    return v.obj({f"{kind}s": {"type": "array", "minItems": 1, "maxItems": 32, "items": one}}, [f"{kind}s"])


def _parse(body: dict[str, Any]) -> service.LimitAttributes:
    return service.LimitAttributes(**{"value" if key in _VALUES.values() else key: body[key] for key in body})


def _view(request: Request, row: LimitRow) -> dict[str, Any]:
    owner = {f"{kind}_id": row.owner_id if kind == row.owner_type else None for kind in ("project", "domain")}
    return {
        **{key: getattr(row, key) for key in ("id", "service_id", "resource_name", "description")},
        **(owner if row.owner_id else {}),
        "region_id": row.region_id or None,
        _VALUES[service.kind_of(row)]: row.value,
        "links": {"self": f"{request.prefix}/{service.kind_of(row)}s/{row.id}"},
    }


@route("GET", "/limits/model", needs="any", returns={"model": object})
def model(request: Request) -> dict[str, Any]:
    return {"model": _MODEL}


@route("GET", "/registered_limits", needs="any", query=filters(*_WHAT), returns=_LINKS_RESPONSE)
def list_registered(request: Request) -> dict[str, Any]:
    rows = service.list_registered(request)
    return collection(request, "registered_limits", matching(request, [_view(request, row) for row in rows]))


@route("GET", "/registered_limits/<id>", needs="any", returns=_REGISTERED_LIMIT_RESPONSE)
def show_registered(request: Request, id: str) -> dict[str, Any]:
    return {"registered_limit": _view(request, service.get_registered(request, id))}


@route(
    "POST",
    "/registered_limits",
    needs="admin",
    success=201,
    body=_several("registered_limit", _REGISTERED),
    returns={"registered_limits": object},
)
def create_registered(request: Request) -> dict[str, Any]:
    rows = service.create_registered(request, [_parse(one) for one in request.body["registered_limits"]])
    return {"registered_limits": [_view(request, row) for row in rows]}


@route(
    "PATCH",
    "/registered_limits/<id>",
    needs="admin",
    body=v.wrapped("registered_limit", _REGISTERED),
    returns={"registered_limit": object},
)
def update_registered(request: Request, id: str) -> dict[str, Any]:
    row = service.update_registered(request, id, _parse(request.body["registered_limit"]))
    return {"registered_limit": _view(request, row)}


@route("DELETE", "/registered_limits/<id>", needs="admin", success=204)
def delete_registered(request: Request, id: str) -> None:
    service.delete_registered(request, id)


@route("GET", "/limits", needs="any", query=filters(*_WHAT, "project_id", "domain_id"), returns=_LINKS_RESPONSE)
def index(request: Request) -> dict[str, Any]:
    return page(request, "limits", service.search(request, request.query.get("project_id")), _view, **_COLUMNS)


@route("GET", "/limits/<id>", needs="any", returns={"limit": {"region_id": object, "links": {"self": str}}})
def show(request: Request, id: str) -> dict[str, Any]:
    return {"limit": _view(request, service.get(request, id))}


@route("POST", "/limits", needs="admin", success=201, body=_several("limit", _OWN), returns={"limits": object})
def create(request: Request) -> dict[str, Any]:
    rows = service.create(request, [_parse(one) for one in request.body["limits"]])
    return {"limits": [_view(request, row) for row in rows]}


@route("PATCH", "/limits/<id>", needs="admin", body=v.wrapped("limit", _CHANGED), returns={"limit": object})
def update(request: Request, id: str) -> dict[str, Any]:
    row = service.update(request, id, _parse(request.body["limit"]))
    return {"limit": _view(request, row)}


@route("DELETE", "/limits/<id>", needs="admin", success=204)
def delete(request: Request, id: str) -> None:
    service.delete(request, id)
