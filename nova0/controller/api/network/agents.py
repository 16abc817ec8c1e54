"""Where hosts carry networks: an agent for each host. One that is disabled leaves the external addresses of routers to
others, and goes on serving its guests."""

from __future__ import annotations

import time
import uuid
from typing import Any

from nova0.controller import errors
from nova0.controller.api import validation as v
from nova0.controller.api.network import listing
from nova0.controller.api.network.resources import Resource
from nova0.controller.api.network.values import TRUTH
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.db.base_table import now
from nova0.controller.db.compute_tables import HostRow
from nova0.controller.network.routing.tables import NetworkAgentRow

RESOURCE = Resource(
    name="agent", path="agents", title="Agent", extensions={"agent": ("agent", "The network agents of hosts.")}
)
_SPACE = uuid.UUID("3d0e5cb9-1f0e-4a3a-9f6b-6e6f76613001")
_UPDATE = v.obj({"description": v.or_null(v.TEXT), "admin_state_up": TRUTH})
_QUERY = listing.query("host", "agent_type", "binary", "topic", "alive", "admin_state_up", "availability_zone")


def _time(seconds: float) -> str:
    """As Neutron writes those of agents, and no others; clients read no other form."""
    return time.strftime("%Y-%m-%d %H:%M:%S", time.gmtime(seconds))


def _agents(request: Request) -> list[dict[str, Any]]:
    hosts, agents = request.store.read(lambda: (list(HostRow.select()), list(NetworkAgentRow.select())))
    rows, disabled = {row.host: row for row in hosts}, {row.host for row in agents if not row.admin_state_up}
    statuses = {status.host: status for status in request.services.hosts.all()}
    seen_at = {host: row.updated_at for host, row in rows.items()}
    seen_at |= {host: now() - status.age_s for host, status in statuses.items() if status.age_s is not None}
    described = {host: status.detail for host, status in statuses.items()}
    described |= {row.host: row.description for row in agents if row.description is not None}
    return [
        {
            "id": str(uuid.uuid5(_SPACE, host)),
            "agent_type": "nova0 network agent",
            "binary": "nova0-network",
            "host": host,
            "topic": "network",
            "alive": host in statuses and statuses[host].alive,
            "admin_state_up": host not in disabled,
            "availability_zone": "nova",
            "configurations": {},
            "created_at": _time(rows[host].created_at) if host in rows else None,
            "started_at": None,
            "heartbeat_timestamp": _time(seen_at[host]) if host in seen_at else None,
            "description": described.get(host, ""),
            "resources_synced": None,
        }
        for host in sorted({*rows, *statuses})
    ]


@route("GET", "/agents", needs="reader", query=_QUERY, query_strict="2.1")
def index(request: Request) -> dict[str, Any]:
    """All for admins, none for others: as with everything here, what one may not see is not there."""
    found = _agents(request) if request.context.is_admin else []  # the mesh knows them, not SQL
    return listing.page_in_memory(request, "agents", sorted(found, key=lambda one: one["id"]))


@route("GET", "/agents/<id>", needs="reader", query=listing.FIELDS)
def show(request: Request, id: str) -> dict[str, Any]:
    return {"agent": listing.only_fields(request, _get(request, id))}


@route("PUT", "/agents/<id>", needs="admin", takes=listing.body("agent", _UPDATE))
def update(request: Request, id: str) -> dict[str, Any]:
    [item], _ = listing.wanted(request, "agent", _UPDATE)
    host = _get(request, id)["host"]

    def closure() -> None:
        if item and not NetworkAgentRow.change({"host": host}, **item):
            NetworkAgentRow.create(host=host, **item)

    request.store.write(closure)
    return {"agent": _get(request, id)}


def _get(request: Request, id: str) -> dict[str, Any]:
    for found in _agents(request) if request.context.is_admin else []:
        if found["id"] == id:
            return found
    raise errors.NotFound.of("Agent", id, "AgentNotFound")
