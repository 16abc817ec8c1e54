"""Shows and sets a project's quotas in all services."""

from __future__ import annotations

from typing import Any

from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.compute.service import project_quotas
from nova0.controller.formats import validation as v
from nova0.controller.quota.overview import Entry

_LIMIT = {"type": ["integer", "null"], "minimum": -1, "maximum": 2**31 - 1}
_UPDATE = v.obj({"limits": v.mapping(_LIMIT, v.KEY | {"maxLength": 300}, most=1024)}, ["limits"])
_QUERY = {"user_id": v.TEXT}
_RESPONSE = {"quotas": [{"name": str, "service": str, "limit": int, "used": object}]}


@route("GET", "/quotas/<project_id>", needs="reader", query=_QUERY, returns=_RESPONSE)
def show(request: Request, project_id: str) -> dict[str, Any]:
    """List the limits and the usage of a project, or with `user_id` those of a user in it."""
    return _view(project_quotas.get(request, project_id, request.query.get("user_id")))


@route("PUT", "/quotas/<project_id>", needs="admin", query=_QUERY, body=_UPDATE, returns=_RESPONSE)
def update(request: Request, project_id: str) -> dict[str, Any]:
    """Set limits by name. The value -1 means no limit, and null restores the default."""
    return _view(project_quotas.update(request, project_id, request.body["limits"], request.query.get("user_id")))


def _view(entries: list[Entry]) -> dict[str, Any]:
    return {
        "quotas": [{"name": one.name, "service": one.service, "limit": one.limit, "used": one.used} for one in entries]
    }
