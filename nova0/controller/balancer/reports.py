"""Records what hosts report about their load balancers. Call this inside a write transaction."""

from __future__ import annotations

from msgspec.structs import asdict

from nova0.controller.balancer.settings import Values
from nova0.controller.balancer.tables import BalancerPartRow, BalancerRow
from nova0.objects.network.balancers import BalancerState, Statistics

ZERO = asdict(Statistics())


def record(host: str, states: list[BalancerState]) -> None:
    for state in states:
        row = BalancerRow.one("id", state.id)
        if row is None or row.host != host or not row.applied <= state.revision <= row.revision:
            continue
        parts = {one.id for one in BalancerPartRow.where("balancer_id = ?", row.id, names=("id",))}
        values = _counted(row, state, parts) | {
            "applied": row.applied if state.error else state.revision,
            "fault": state.error if state.revision == row.revision else row.fault,
            "healthy": {id: is_healthy for id, is_healthy in state.healthy.items() if id in parts},
        }
        if changed := {name: value for name, value in values.items() if getattr(row, name) != value}:
            BalancerRow.change({"id": row.id}, **changed)


def _counted(row: BalancerRow, state: BalancerState, parts: set[str]) -> Values:
    """Add the growth of the host's counters to the statistics, so that those survive a restart or a takeover."""
    counters = {id: one for id, one in row.counters.items() if id in parts and state.counted_since == row.counted_since}
    totals = {id: one | {"active_connections": 0} for id, one in row.statistics.items() if id in parts}
    for id in state.statistics.keys() & parts:
        before, total, counters[id] = counters.get(id, ZERO), totals.get(id, ZERO), asdict(state.statistics[id])
        totals[id] = {name: total[name] + max(count - before[name], 0) for name, count in counters[id].items()}
        totals[id]["active_connections"] = counters[id]["active_connections"]
    return {"counted_since": state.counted_since, "counters": counters, "statistics": totals}
