"""Get me a network: one is made for a project that asks for just any.

Where there is a default external network it gets a router to that; without one it has a way out through its hosts.
"""

from __future__ import annotations

from typing import Any

from nova0.controller.api.network import listing
from nova0.controller.api.network.resources import Resource
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.formats import validation as v
from nova0.controller.network.service import auto_allocated as service

RESOURCE = Resource(
    name="auto_allocated_topology",
    path="auto-allocated-topology",
    title="Auto-allocated topology",
    extensions={"auto-allocated-topology": ("Auto Allocated Topology Services", "Allocates a project's network.")},
)

_PROJECT = v.obj({"project_id": listing.DESCRIBED["name"]})
_AUTO_ALLOCATED_TOPOLOGY_RESPONSE = {"auto_allocated_topology": {"id": str, "project_id": str, "tenant_id": str}}


@route(
    "GET",
    "/auto-allocated-topology/<project_id>",
    needs="member",
    query=listing.FIELDS,
    returns=_AUTO_ALLOCATED_TOPOLOGY_RESPONSE,
)
def get_or_make(request: Request, project_id: str) -> dict[str, Any]:
    """With fields=dry-run nothing is made."""
    v.check(_PROJECT, {"project_id": project_id})
    row = service.get_or_create(request, project_id, dry_run=request.query.all("fields") == ["dry-run"])
    id = row.id if row else "dry-run=pass"
    return {"auto_allocated_topology": {"id": id, "project_id": project_id, "tenant_id": project_id}}


@route("DELETE", "/auto-allocated-topology/<project_id>", needs="member", success=204)
def delete(request: Request, project_id: str) -> None:
    service.delete(request, project_id)
