"""Who is on the mesh, what can be asked of them, and what they have counted."""

from __future__ import annotations

from typing import Any

import msgspec

from nova0.controller.api.mesh.calls import AGENT, MESH_ERRORS, mesh_of, raised
from nova0.controller.api.request import Answer, Request
from nova0.controller.api.resource import route
from nova0.controller.errors import ApiError
from nova0.metrics import CONTENT_TYPE, Family, render
from nova0.system.threads import offload

_OF_AGENT = {"agent": AGENT}
_NODES_RESPONSE = {"nodes": [{"node": object, "links": object, "error": object}]}


@route("GET", "/agents", needs="admin", returns={"agents": object})
def members(request: Request) -> dict[str, Any]:
    """Every node as this controller sees it: node, host, roles, topics, address, version, status, load ..."""
    return {"agents": mesh_of(request).members()}


@route("GET", "/links", needs="admin", returns=_NODES_RESPONSE)
def links(request: Request) -> dict[str, Any]:
    """Every node is asked whom it has dialled; one that does not answer is there with the reason."""
    answers = mesh_of(request).links()
    return {"nodes": [{"node": one["node"], "links": one["answer"], "error": one["error"]} for one in answers]}


@route(
    "GET",
    "/surfaces",
    needs="admin",
    query=_OF_AGENT,
    query_strict="2.1",
    also=MESH_ERRORS,
    returns={"surfaces": object},
)
def surfaces(request: Request) -> dict[str, Any]:
    """Methods with types, units, timeouts and callers: of one agent, or of every topic there is, listed once."""
    mesh = mesh_of(request)
    with raised():
        return {"surfaces": mesh.surfaces(request.query.get("agent"))}


@route("GET", "/metrics", needs="admin", query=_OF_AGENT, query_strict="2.1", also=MESH_ERRORS, gives="text/plain")
def metrics(request: Request) -> Answer:
    """What this controller's node, or an agent's, has counted, as Prometheus reads it."""
    mesh = mesh_of(request)
    with raised():
        families = mesh.metrics(request.query.get("agent"))
    try:
        text = offload(render, msgspec.convert(families, list[Family]))
    except (ValueError, LookupError, TypeError) as error:  # an agent may say anything
        raise ApiError(502, f"The agent's metrics cannot be displayed: {error}") from error
    return Answer(text, headers={"Content-Type": CONTENT_TYPE})
