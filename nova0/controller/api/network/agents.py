"""Where hosts carry networks: an agent for each host."""

from __future__ import annotations

import uuid
from typing import Any

from nova0.controller import errors
from nova0.controller.api import paging
from nova0.controller.api.network import listing
from nova0.controller.api.network.resources import Resource
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.api.times import iso_z
from nova0.controller.db.base_table import now
from nova0.controller.db.compute_tables import HostRow

RESOURCE = Resource(
    name="agent", path="agents", title="Agent", extensions={"agent": ("agent", "Where hosts carry networks.")}
)
_SPACE = uuid.UUID("3d0e5cb9-1f0e-4a3a-9f6b-6e6f76613001")


def _agents(request: Request) -> list[dict[str, Any]]:
    rows = {row.host: row for row in request.store.read(lambda: list(HostRow.select()))}
    statuses = {status.host: status for status in request.services.hosts.all()}
    seen_at = {host: row.updated_at for host, row in rows.items()}
    seen_at |= {host: now() - status.age_s for host, status in statuses.items() if status.age_s is not None}
    return [
        {
            "id": str(uuid.uuid5(_SPACE, host)),
            "agent_type": "nova0 network agent",
            "binary": "nova0-network",
            "host": host,
            "topic": "network",
            "alive": host in statuses and statuses[host].alive,
            "admin_state_up": True,
            "availability_zone": "nova",
            "configurations": {},
            "created_at": iso_z(rows[host].created_at) if host in rows else None,
            "started_at": None,
            "heartbeat_timestamp": iso_z(seen_at[host]) if host in seen_at else None,
            "description": statuses[host].detail if host in statuses else "",
            "resources_synced": None,
        }
        for host in sorted({*rows, *statuses})
    ]


@route(
    "GET", "/agents", needs="reader", query=listing.query("host", "agent_type", "binary", "alive", "availability_zone")
)
def index(request: Request) -> dict[str, Any]:
    """All for admins, none for others: as with everything here, what one may not see is not there."""
    query = request.query
    found = _agents(request) if request.context.is_admin else []  # the mesh knows them, not SQL
    for key, way in reversed(paging.sort_keys(query, [("id", "asc")], list(found[0]) if found else None)):
        found.sort(key=lambda one, key=key: str(one[key] or ""), reverse=way == "desc")  # type: ignore[misc]
    for key in set(query) - set(listing.CONTROLS):
        found = [one for one in found if key.startswith("not-") or listing.matches(one.get(key), query.all(key))]
    limit, reverse = paging.network_window(query)
    line = paging.after_marker(
        found[::-1] if reverse else found, query.get("marker"), lambda one: one["id"], missing=404
    )
    page, more = paging.cut(line, limit)
    return paging.network_page(request, "agents", {one["id"]: listing.only_fields(request, one) for one in page}, more)


@route("GET", "/agents/<id>", needs="reader")
def show(request: Request, id: str) -> dict[str, Any]:
    for found in _agents(request) if request.context.is_admin else []:
        if found["id"] == id:
            return {"agent": found}
    raise errors.NotFound.of("Agent", id)
