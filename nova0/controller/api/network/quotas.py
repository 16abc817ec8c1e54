"""Quotas of the network service: limits to show, change and put back, and what is used of them."""

from __future__ import annotations

from functools import cache
from typing import Any

from nova0.controller import errors
from nova0.controller.api.network import listing
from nova0.controller.api.network.resources import Resource
from nova0.controller.api.network.values import TRUTH
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.formats import validation as v
from nova0.controller.network import quotas
from nova0.controller.network.service import quotas as service

RESOURCE = Resource(
    name="quota",
    path="quotas",
    title="Quota",
    extensions={
        "quotas": ("Quota management support", "Limits of each project."),
        "quota-check-limit": ("Quota engine limit check", "check_limit rejects a limit below current usage."),
        "quota_details": ("Quota details management support", "Quota limits and usage."),
    },
)
_LIMIT = {"type": "integer", "minimum": -1, "maximum": 2**31 - 1}
_MISSING = {  # until a resource of that name is declared
    "rbac_policy": v.missing("RBAC policy quotas"),
    "subnetpool": v.missing("subnet pool quotas"),
    "trunk": v.missing("trunks"),
}


@cache
def update_schema() -> dict[str, Any]:
    """Made when it is first needed: it names every resource that is counted."""
    limited = dict.fromkeys(quotas.defaults(), _LIMIT)
    return v.obj(_MISSING | limited | listing.OWNED | {"force": TRUTH, "check_limit": TRUTH})


@route("GET", "/quotas", needs="admin", returns={"quotas": object})
def index(request: Request) -> dict[str, Any]:
    """Projects whose limits differ from the defaults."""

    projects = service.customized(request)
    return {"quotas": [quota | {"project_id": id, "tenant_id": id} for id, quota in projects.items()]}


@route("GET", "/quotas/project", needs="reader")
@route("GET", "/quotas/tenant", needs="reader")
def own_project(request: Request) -> dict[str, Any]:
    """Return the ID of the caller's project, under the name that the path uses."""
    if not request.context.project_id:
        raise errors.BadRequest("The token has no project. Use a project-scoped token.", "QuotaMissingTenant")
    key = request.path.rpartition("/")[2]
    return {key: {f"{key}_id": request.context.project_id}}


@route("GET", "/quotas/<project_id>", needs="reader", returns={"quota": object})
def show(request: Request, project_id: str) -> dict[str, Any]:
    return {"quota": service.get(request, project_id)}


@route("GET", "/quotas/<project_id>/default", needs="reader", returns={"quota": dict})
def defaults(request: Request, project_id: str) -> dict[str, Any]:
    return {"quota": service.defaults(request, project_id)}


@route("GET", "/quotas/<project_id>/details.json", needs="reader", returns={"quota": object})
@route("GET", "/quotas/<project_id>/details", needs="reader", returns={"quota": object})
def details(request: Request, project_id: str) -> dict[str, Any]:
    usage = dict.fromkeys(_MISSING, service.Usage(0, 0)) | service.usage(
        request, project_id
    )  # libcloud needs them all.
    return {"quota": {name: {"limit": one.limit, "used": one.used, "reserved": 0} for name, one in usage.items()}}


@route(
    "PUT",
    "/quotas/<project_id>",
    needs="admin",
    takes=lambda: listing.body("quota", update_schema()),
    returns={"quota": object},
)
def update(request: Request, project_id: str) -> dict[str, Any]:
    """With `check_limit`, and without `force`, a limit below what is used is refused."""
    [item], _ = listing.wanted(request, "quota", update_schema())
    for name in listing.OWNED:
        if item.get(name, project_id) != project_id:
            raise errors.BadRequest(f"{name} must match the project in the URL, {project_id}.", "HTTPBadRequest")

    new_limits = {name: item[name] for name in quotas.defaults() if name in item}
    check_usage = bool(item.get("check_limit") and not item.get("force"))
    return {"quota": service.update(request, project_id, new_limits, check_usage=check_usage)}


@route("DELETE", "/quotas/<project_id>", needs="admin", success=204)
def delete(request: Request, project_id: str) -> None:
    service.reset(request, project_id)
