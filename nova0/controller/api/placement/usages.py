"""What is used: of a provider, and by a project."""

from __future__ import annotations

from collections import Counter
from typing import Any

from nova0.controller.api.placement import queries
from nova0.controller.api.placement.providers import ONE
from nova0.controller.api.placement.service import route
from nova0.controller.api.placement.values import UPPER_NAME, with_generation
from nova0.controller.api.request import Request
from nova0.controller.formats import validation as v
from nova0.controller.placement.service import allocations, providers

_WHOSE = {"project_id": v.NAME, "user_id": v.NAME}
_QUERY = {"1.9": _WHOSE, "1.38": _WHOSE | {"consumer_type": UPPER_NAME | {"pattern": "[A-Z0-9_]+|all|unknown"}}}


@route("GET", f"{ONE}/usages")
def of_provider(request: Request, provider_id: str) -> dict[str, Any]:
    provider = providers.get(request, provider_id)
    return with_generation(provider, usages=dict.fromkeys(provider.inventories, 0) | +provider.used)


@route("GET", "/usages", needs="reader", since="1.9", query=_QUERY, query_strict="1.0", returns={"usages": dict})
def of_project(request: Request) -> dict[str, Any]:
    project_id, kind = request.query.get("project_id"), request.query.get("consumer_type")
    if project_id is None:
        raise queries.invalid("project_id", "it is required")
    by_type = allocations.usages(request, project_id, request.query.get("user_id"))
    together: Counter[str] = Counter()
    for used in by_type.values():
        together.update(used)
    if not request.at_least("1.38"):
        return {"usages": {name: used for name, used in together.items() if name != "consumer_count"}}
    if kind == "all":
        by_type = {kind: together}
    return {"usages": {name: used for name, used in by_type.items() if used and kind in (None, name)}}
