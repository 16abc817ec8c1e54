"""Quotas of the network service: limits to show, change and put back, and what is used of them."""

from __future__ import annotations

from functools import cache
from typing import Any

from nova0.controller import errors
from nova0.controller.api import validation as v
from nova0.controller.api.network import limits, listing
from nova0.controller.api.network.resources import Resource, declared
from nova0.controller.api.network.values import TRUTH
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.db.compute_tables import QuotaRow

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
    limited = dict.fromkeys(limits.defaults(), _LIMIT)
    return v.obj(_MISSING | limited | listing.OWNED | {"force": TRUTH, "check_limit": TRUTH})


def _may_see(request: Request, project_id: str) -> None:
    if not request.context.can_see(project_id):
        raise errors.ApiError(404, f"Quota for project {project_id} could not be found.", kind="TenantQuotaNotFound")


@route("GET", "/quotas", needs="admin")
def index(request: Request) -> dict[str, Any]:
    """Projects whose limits differ from the defaults."""

    def closure() -> list[dict[str, Any]]:
        rows = QuotaRow.select().where(QuotaRow.resource.in_(list(limits.defaults())))
        ids = sorted({row.project_id for row in rows})
        return [limits.of_project(id) | {"project_id": id, "tenant_id": id} for id in ids]

    return {"quotas": request.store.read(closure)}


@route("GET", "/quotas/<project_id>", needs="reader")
def show(request: Request, project_id: str) -> dict[str, Any]:
    _may_see(request, project_id)
    return {"quota": request.store.read(lambda: limits.of_project(project_id))}


@route("GET", "/quotas/<project_id>/default", needs="reader")
def defaults(request: Request, project_id: str) -> dict[str, Any]:
    _may_see(request, project_id)
    return {"quota": limits.defaults()}


@route("GET", "/quotas/<project_id>/details.json", needs="reader")
@route("GET", "/quotas/<project_id>/details", needs="reader")
def details(request: Request, project_id: str) -> dict[str, Any]:
    _may_see(request, project_id)

    def closure() -> dict[str, Any]:
        set_to = limits.of_project(project_id)
        none = {name: {"limit": 0, "used": 0, "reserved": 0} for name in _MISSING}  # libcloud needs them named
        return none | {
            one.name: {"limit": set_to[one.name], "used": limits.used(project_id, one), "reserved": 0}
            for one in declared()
            if one.name in set_to
        }

    return {"quota": request.store.read(closure)}


@route("PUT", "/quotas/<project_id>", needs="admin", takes=lambda: listing.body("quota", update_schema()))
def update(request: Request, project_id: str) -> dict[str, Any]:
    """With `check_limit`, and without `force`, a limit below what is used is refused."""
    [item], _ = listing.wanted(request, "quota", update_schema())
    for name in listing.OWNED:
        if item.get(name, project_id) != project_id:
            raise errors.BadRequest(f"{name} must match the project in the URL, {project_id}.", "HTTPBadRequest")

    def closure() -> dict[str, int]:
        for one in declared():
            if one.quota is not None and one.name in item:
                limit = item[one.name]
                if item.get("check_limit") and not item.get("force"):
                    _check_used(project_id, one, limit)
                QuotaRow.insert(project_id=project_id, resource=one.name, hard_limit=limit).on_conflict(
                    conflict_target=[QuotaRow.project_id, QuotaRow.resource], update={"hard_limit": limit}
                ).execute()
        return limits.of_project(project_id)

    return {"quota": request.store.write(closure)}


def _check_used(project_id: str, resource: Resource, limit: int) -> None:
    used = limits.used(project_id, resource)
    if 0 <= limit < used:
        raise errors.BadRequest(
            f"Quota limit {limit} for {resource.name} must be greater than or equal to already used {used}.",
            "HTTPBadRequest",
        )


@route("DELETE", "/quotas/<project_id>", needs="admin", success=204)
def delete(request: Request, project_id: str) -> None:
    request.store.write(
        lambda: (
            QuotaRow.delete()
            .where(QuotaRow.project_id == project_id, QuotaRow.resource.in_(list(limits.defaults())))
            .execute()
        )
    )
