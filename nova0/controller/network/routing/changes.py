"""How hosts learn that a router has changed. Inside a store closure."""

from __future__ import annotations

from nova0.controller.db.base_table import now
from nova0.controller.db.operation_tables import FactRow
from nova0.controller.db.store import Topic, notify
from nova0.controller.network.revision import touch
from nova0.controller.network.routing.tables import CandidateRow, FloatingIpRow, InterfaceRow, RouterRow

_GENERATION = "routing_generation"


def changed(*router_ids: str | None) -> None:
    """The views of these differ now: their networks are touched, and hosts notified after the commit."""
    for router_id in set(filter(None, router_ids)):
        touch(networks_of(router_id))
    translation_changed(*router_ids)


def translation_changed(*router_ids: str | None) -> None:
    """Only their floating addresses differ, which no network's view has."""
    for router_id in set(filter(None, router_ids)):
        notify(Topic.ROUTERS, router_id)


def save(row: RouterRow | FloatingIpRow) -> None:
    """As a new revision."""
    row.revision, row.updated_at = row.revision + 1, now()
    row.save()


def next_generation() -> int:
    """One count for all routers and floating addresses: an address that passes from one to another never goes back."""
    fact = FactRow.one("name", _GENERATION)
    generation = int(fact.value) + 1 if fact else 1
    FactRow.put(name=_GENERATION, value=generation)
    return generation


def networks_of(router_id: str) -> list[str]:
    """Those that it has an interface on."""
    return [row.network_id for row in InterfaceRow.where("router_id = ?", router_id)]


def candidates_of(router_id: str) -> tuple[str, ...]:
    """The preferred first."""
    return tuple(row.host for row in CandidateRow.where('router_id = ? ORDER BY "position"', router_id))
