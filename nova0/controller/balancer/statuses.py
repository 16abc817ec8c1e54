"""Derives the statuses of a load balancer and its parts from the last report of its host."""

from __future__ import annotations

from collections.abc import Iterable

from nova0.controller.balancer.kinds import LISTENER, MEMBER, MONITOR, POOL
from nova0.controller.balancer.tables import BalancerRow
from nova0.controller.balancer.tree import Node, Part, Tree
from nova0.controller.health.issues import Issue
from nova0.controller.services import Services


def provisioning(tree: Tree, node: Node) -> str:
    row = tree.row
    if row.fault and (node is row or node.revision > row.applied):
        return "ERROR"
    if node.revision <= row.applied:
        return "ACTIVE"
    is_new = not row.applied or (node is not row and node.created_at == node.updated_at)
    return "PENDING_CREATE" if is_new else "PENDING_UPDATE"


def operating(tree: Tree, node: Node) -> str:
    if node.id not in tree.statuses:
        tree.statuses[node.id] = _operating(tree, node)
    return tree.statuses[node.id]


def issues(services: Services) -> list[Issue]:
    """Return an issue for each load balancer that its host cannot run. Failed members concern only their project."""
    return [
        Issue(
            row.host,
            f"load balancer {row.id} needs attention: {(row.stranded or row.fault).rstrip('.')}",
            "start nova0 on the host, or power it off and provide another host"
            if row.stranded
            else f"fix the cause, and run `openstack loadbalancer failover {row.id}`",
            key=f"{row.id} {'stranded' if row.stranded else 'fault'}",
        )
        for row in services.store.read(lambda: BalancerRow.where("fault != '' OR stranded != '' ORDER BY created_at"))
    ]


def _operating(tree: Tree, node: Node) -> str:
    row = tree.row
    is_enabled = node.settings["admin_state_up"] and row.settings["admin_state_up"] and not row.is_suspended
    if not (is_enabled and row.applied) or provisioning(tree, node) == "PENDING_CREATE":
        return "OFFLINE"
    if row.stranded or (row.fault and node is row):
        return "ERROR"
    if isinstance(node, BalancerRow):
        return _combined(tree, tree.all(LISTENER))
    if node.kind == LISTENER.name:
        return _combined(tree, map(tree.node, tree.pool_ids(node)))
    if node.kind == POOL.name:
        return _combined(tree, tree.children(node, MEMBER)) if tree.listeners_by_pool[node.id] else "OFFLINE"
    return _of_member(tree, node) if node.kind == MEMBER.name else "ONLINE"


def _of_member(tree: Tree, member: Part) -> str:
    pool = tree.parts[member.parent_id]
    is_monitored = bool(tree.enabled(pool, MONITOR))
    if not pool.settings["admin_state_up"] or (is_monitored and member.id not in tree.row.healthy):
        return "OFFLINE"
    if is_monitored and not tree.row.healthy[member.id]:
        return "ERROR"
    if member.settings["weight"] == 0:
        return "DRAINING"
    return "ONLINE" if is_monitored else "NO_MONITOR"


def _combined(tree: Tree, nodes: Iterable[Node]) -> str:
    found = {operating(tree, one) for one in nodes} - {"OFFLINE"}
    return "ERROR" if found == {"ERROR"} else "DEGRADED" if found & {"ERROR", "DEGRADED"} else "ONLINE"
