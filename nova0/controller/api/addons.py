"""Lists, enables and disables the add-ons."""

from __future__ import annotations

from typing import Any

from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.heat import service


@route("GET", "/addons", needs="admin", returns={"addons": [{"name": str, "status": str, "error": str}]})
def index(request: Request) -> dict[str, Any]:
    """List the add-ons. A status is disabled, starting, running or failed."""
    return {"addons": [service.get(request)._asdict()]}


@route("PUT", "/addons/heat", needs="admin", success=202)
def enable(request: Request) -> None:
    """Start Heat, which `nova0 addon install heat` must have installed on the controller."""
    service.enable(request)


@route(
    "DELETE",
    "/addons/heat",
    needs="admin",
    query={"abandon_stacks": {"enum": ["true", "false"]}},
    query_strict="2.1",
    returns={"abandoned_stacks": int},
)
def disable(request: Request) -> dict[str, Any]:
    """Stop Heat, and delete its data and accounts. The resources of abandoned stacks remain."""
    return {"abandoned_stacks": service.disable(request, abandon_stacks=request.query.get("abandon_stacks") == "true")}
