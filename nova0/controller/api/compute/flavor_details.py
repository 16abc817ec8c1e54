"""What belongs to a flavor: extra specs, and which projects a private one is shown to."""

from __future__ import annotations

from typing import Any

from nova0.controller.api.compute.schemas.server import KEY
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.compute.service import flavors as service
from nova0.controller.db.compute_tables import FlavorRow
from nova0.controller.errors import BadRequest, NotFound
from nova0.controller.formats import validation as v

SPECS = "/flavors/<flavor_id>/os-extra_specs"
_VALUE = {"type": ["string", "number"], "maxLength": 255, "minimum": -(2**53), "maximum": 2**53}
_SPECS = v.mapping(_VALUE, KEY)
_ONE = {**_SPECS, "minProperties": 1, "maxProperties": 1}
_ACCESS = v.obj({"tenant": v.NAME}, ["tenant"])
_FLAVOR_ACCESS_RESPONSE = {"flavor_access": [{"flavor_id": object, "tenant_id": object}]}


@route("GET", SPECS, needs="reader", returns={"extra_specs": object})
def specs(request: Request, flavor_id: str) -> dict[str, Any]:
    return {"extra_specs": service.get(request, flavor_id).extra_specs}


@route(
    "POST", SPECS, needs="admin", body=v.obj({"extra_specs": _SPECS}, ["extra_specs"]), returns={"extra_specs": dict}
)
def set_specs(request: Request, flavor_id: str) -> dict[str, Any]:
    return {"extra_specs": _set(request, flavor_id, request.body["extra_specs"])}


@route("GET", SPECS + "/<key>", needs="reader")
def spec(request: Request, flavor_id: str, key: str) -> dict[str, Any]:
    known = service.get(request, flavor_id).extra_specs
    if key not in known:
        raise NotFound(f"Flavor {flavor_id} has no extra specs with key {key}.")
    return {key: known[key]}


@route("PUT", SPECS + "/<key>", needs="admin", body=_ONE)
def set_spec(request: Request, flavor_id: str, key: str) -> dict[str, Any]:
    if key not in request.body:
        raise BadRequest("Request body and URI mismatch")
    return _set(request, flavor_id, request.body)


@route("DELETE", SPECS + "/<key>", needs="admin")
def delete_spec(request: Request, flavor_id: str, key: str) -> None:
    service.delete_extra_spec(request, flavor_id, key)


@route("GET", "/flavors/<flavor_id>/os-flavor-access", needs="admin", returns=_FLAVOR_ACCESS_RESPONSE)
def access(request: Request, flavor_id: str) -> dict[str, Any]:
    row = service.get(request, flavor_id)
    if row.is_public:
        raise NotFound("Access list not available for public flavors.")
    return _access(row)


@route(
    "POST",
    "/flavors/<flavor_id>/action",
    action="addTenantAccess",
    needs="admin",
    body=_ACCESS,
    returns=_FLAVOR_ACCESS_RESPONSE,
)
def grant(request: Request, flavor_id: str) -> dict[str, Any]:
    return _access(service.grant(request, flavor_id, request.body["tenant"], private_only=request.at_least("2.7")))


@route(
    "POST",
    "/flavors/<flavor_id>/action",
    action="removeTenantAccess",
    needs="admin",
    body=_ACCESS,
    returns=_FLAVOR_ACCESS_RESPONSE,
)
def revoke(request: Request, flavor_id: str) -> dict[str, Any]:
    return _access(service.revoke(request, flavor_id, request.body["tenant"]))


def _set(request: Request, flavor_id: str, given: dict[str, Any]) -> dict[str, str]:
    texts = {key: str(value) for key, value in given.items()}
    service.set_extra_specs(request, flavor_id, texts, validate=request.at_least("2.86"))
    return texts


def _access(row: FlavorRow) -> dict[str, Any]:
    return {"flavor_access": [{"flavor_id": row.flavor_id, "tenant_id": project} for project in row.projects]}
