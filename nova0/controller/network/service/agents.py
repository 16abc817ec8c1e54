"""Lists, enables and disables the network agents. Each host has one."""

from __future__ import annotations

import uuid
from typing import NamedTuple

from msgspec import UNSET, UnsetType

from nova0.controller import errors
from nova0.controller.caller import Caller, service_call
from nova0.controller.db.base_table import now
from nova0.controller.db.compute_tables import HostRow
from nova0.controller.network.routing.tables import NetworkAgentRow
from nova0.controller.network.service.arguments import Spec

_ID_NAMESPACE = uuid.UUID("3d0e5cb9-1f0e-4a3a-9f6b-6e6f76613001")


class AgentChanges(Spec, kw_only=True):
    description: str | UnsetType | None = UNSET
    admin_state_up: bool | None = None


class Agent(NamedTuple):
    id: str
    host: str
    alive: bool
    admin_state_up: bool
    description: str
    created_at: float | None
    seen_at: float | None


@service_call("network GET /agents", needs="reader", resource="agent")
def visible(caller: Caller) -> list[Agent]:
    """Return all agents for an admin, and none for other callers."""
    return sorted(_agents(caller), key=lambda one: one.id) if caller.context.is_admin else []


@service_call("network GET /agents/{id}", needs="reader", resource="agent")
def get(caller: Caller, id: str) -> Agent:
    for agent in visible(caller):
        if agent.id == id:
            return agent
    raise errors.NotFound.of("Agent", id, "AgentNotFound")


@service_call("network PUT /agents/{id}", needs="admin", resource="agent")
def update(caller: Caller, id: str, spec: AgentChanges) -> Agent:
    host, values = get(caller, id).host, spec.given()

    def transaction() -> None:
        if values and not NetworkAgentRow.change({"host": host}, **values):
            NetworkAgentRow.create(host=host, **values)

    caller.store.write(transaction)
    return get(caller, id)


def _agents(caller: Caller) -> list[Agent]:
    hosts, agents = caller.store.read(lambda: (list(HostRow.select()), list(NetworkAgentRow.select())))
    rows, disabled = {row.host: row for row in hosts}, {row.host for row in agents if not row.admin_state_up}
    statuses = {status.host: status for status in caller.services.hosts.all()}
    seen_at = {host: row.updated_at for host, row in rows.items()}
    seen_at |= {host: now() - status.age_s for host, status in statuses.items() if status.age_s is not None}
    described = {host: status.detail for host, status in statuses.items()}
    described |= {row.host: row.description for row in agents if row.description is not None}
    return [
        Agent(
            id=str(uuid.uuid5(_ID_NAMESPACE, host)),
            host=host,
            alive=host in statuses and statuses[host].alive,
            admin_state_up=host not in disabled,
            description=described.get(host, ""),
            created_at=rows[host].created_at if host in rows else None,
            seen_at=seen_at.get(host),
        )
        for host in sorted({*rows, *statuses})
    ]
