"""Limits of bandwidth: a port has those of its own policy, else those of its network's. Inside a store closure."""

from __future__ import annotations

from typing import Any

from nova0.controller.db.network_tables import NetworkRow, PortRow, QosPolicyRow
from nova0.controller.network import revision
from nova0.objects.network.topology import BandwidthLimit


def limits(policy_ids: set[str]) -> dict[str | None, tuple[BandwidthLimit, ...]]:
    """policy id -> its limits. A rule of 0 kilobits limits nothing."""
    rows = QosPolicyRow.select().where(QosPolicyRow.id.in_(policy_ids)) if policy_ids else ()
    return {
        row.id: tuple(
            BandwidthLimit(direction=rule["direction"], kbps=rule["max_kbps"], burst_kb=rule["max_burst_kbps"])
            for rule in row.rules
            if rule["max_kbps"]
        )
        for row in rows
    }


def default_of(project_id: str) -> str | None:
    """The id of the policy that its new networks get."""
    return next((row.id for row in QosPolicyRow.where("project_id = ? AND is_default", project_id)), None)


def user_of(policy_id: str) -> str | None:
    """Describe one network or port that has the policy, or return None if none has it."""
    tables: dict[str, Any] = {"network": NetworkRow, "port": PortRow}
    for what, table in tables.items():
        for row in table.where("qos_policy_id = ? LIMIT 1", policy_id):
            return f"{what} {row.id}"
    return None


def policy_changed(policy_id: str) -> list[str]:
    """Touches the networks on which it limits a port, and returns their ids."""
    of_ports = PortRow.select(PortRow.network_id).where(PortRow.qos_policy_id == policy_id)
    rows = NetworkRow.select(NetworkRow.id).where((NetworkRow.qos_policy_id == policy_id) | NetworkRow.id.in_(of_ports))
    return revision.touch(row.id for row in rows)
