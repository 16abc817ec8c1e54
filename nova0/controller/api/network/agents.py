"""Where hosts carry networks: an agent for each host. One that is disabled leaves the external addresses of routers to
others, and goes on serving its guests."""

from __future__ import annotations

import time
from typing import Any

from nova0.controller.api.network import listing
from nova0.controller.api.network.resources import Resource
from nova0.controller.api.network.values import TRUTH
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.formats import validation as v
from nova0.controller.network.service import agents as service

RESOURCE = Resource(
    name="agent",
    path="agents",
    title="Agent",
    extensions={
        "agent": ("agent", "The network agents of hosts."),
        "agent_sort_key": ("Agent sort keys", "Lists of agents can be sorted."),
    },
)
_UPDATE = v.obj({"description": v.or_null(v.TEXT), "admin_state_up": TRUTH})
_QUERY = listing.query("host", "agent_type", "binary", "topic", "alive", "admin_state_up", "availability_zone")


def _time(seconds: float) -> str:
    """As Neutron writes those of agents, and no others; clients read no other form."""
    return time.strftime("%Y-%m-%d %H:%M:%S", time.gmtime(seconds))


def view(agent: service.Agent) -> dict[str, Any]:
    return {
        "id": agent.id,
        "agent_type": "nova0 network agent",
        "binary": "nova0-network",
        "host": agent.host,
        "topic": "network",
        "alive": agent.alive,
        "admin_state_up": agent.admin_state_up,
        "availability_zone": "nova",
        "configurations": {},
        "created_at": None if agent.created_at is None else _time(agent.created_at),
        "started_at": None,
        "heartbeat_timestamp": None if agent.seen_at is None else _time(agent.seen_at),
        "description": agent.description,
        "resources_synced": None,
    }


@route("GET", "/agents", needs="reader", query=_QUERY, query_strict="2.1")
def index(request: Request) -> dict[str, Any]:
    """All for admins, none for others: as with everything here, what one may not see is not there."""
    return listing.page_in_memory(request, "agents", [view(one) for one in service.visible(request)])


@route("GET", "/agents/<id>", needs="reader", query=listing.FIELDS, returns={"agent": object})
def show(request: Request, id: str) -> dict[str, Any]:
    return {"agent": listing.only_fields(request, view(service.get(request, id)))}


@route("PUT", "/agents/<id>", needs="admin", takes=listing.body("agent", _UPDATE), returns={"agent": dict})
def update(request: Request, id: str) -> dict[str, Any]:
    [item], _ = listing.wanted(request, "agent", _UPDATE)
    return {"agent": view(service.update(request, id, listing.parse(service.AgentChanges, item)))}
