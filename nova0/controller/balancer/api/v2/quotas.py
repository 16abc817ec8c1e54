"""The quota routes of the Load Balancer API."""

from __future__ import annotations

from typing import Any

from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.balancer import quotas
from nova0.controller.balancer.api.v2 import listing
from nova0.controller.balancer.kinds import KINDS
from nova0.controller.formats import validation as v

_OLD_NAMES = {"load_balancer": "loadbalancer", "health_monitor": "healthmonitor"}
# The OpenStack client sends numbers as text.
_LIMIT = {
    "type": ["integer", "string", "null"],
    "minimum": -1,
    "maximum": 2_000_000_000,
    "pattern": "-1|[0-9]{1,9}",
    "maxLength": 9,
}
_UPDATE = v.wrapped("quota", dict.fromkeys([*KINDS, *_OLD_NAMES], _LIMIT))


@route("GET", "/lbaas/quotas", query=listing.QUERY, query_open=True, returns={"quotas": list})
def index(request: Request) -> dict[str, Any]:
    found = [_view(limits) | {"project_id": id} for id, limits in quotas.customized(request).items()]
    return listing.page(request, "quotas", found, "project_id")


@route("GET", "/lbaas/quotas/defaults", returns={"quota": dict})
@route("GET", "/lbaas/quotas/<project_id>/default", returns={"quota": dict})
def defaults(request: Request, project_id: str = "") -> dict[str, Any]:
    return {"quota": _view(quotas.defaults(request))}


@route("GET", "/lbaas/quotas/<project_id>", query=listing.FIELDS, returns={"quota": dict})
def show(request: Request, project_id: str) -> dict[str, Any]:
    return {"quota": listing.selected(request, _view(quotas.get(request, project_id)))}


@route("PUT", "/lbaas/quotas/<project_id>", needs="admin", success=202, body=_UPDATE, returns={"quota": dict})
def update(request: Request, project_id: str) -> dict[str, Any]:
    limits = {
        _OLD_NAMES.get(name, name): None if one is None else int(one) for name, one in request.body["quota"].items()
    }
    return {"quota": _view(quotas.update(request, project_id, limits))}


@route("DELETE", "/lbaas/quotas/<project_id>", needs="admin", success=202)
def reset(request: Request, project_id: str) -> None:
    quotas.reset(request, project_id)


def _view(limits: dict[str, int]) -> dict[str, Any]:
    return limits | {old: limits[name] for old, name in _OLD_NAMES.items()}
