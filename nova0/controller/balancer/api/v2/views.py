"""Formats load balancers and their parts. Call these functions inside a transaction."""

from __future__ import annotations

from nova0.controller.balancer import statuses
from nova0.controller.balancer.kinds import KINDS, LISTENER, MEMBER, MONITOR, POLICY, POOL, RULE, Kind
from nova0.controller.balancer.reports import ZERO
from nova0.controller.balancer.settings import Values
from nova0.controller.balancer.tables import BalancerRow
from nova0.controller.balancer.tree import Node, Part, Tree
from nova0.controller.caller import Caller
from nova0.controller.db.network_tables import PortRow
from nova0.controller.formats.times import iso_z


def resource(caller: Caller, tree: Tree, node: Node, *, nested: bool = False) -> Values:
    """Return a resource with the IDs of its children, or with the whole children if `nested` is set."""

    def children(kind: Kind) -> list[Values]:
        return [
            resource(caller, tree, one, nested=True) if nested else {"id": one.id} for one in tree.children(node, kind)
        ]

    shown: Values = (
        node.settings
        | brief(tree, node)
        | {
            "project_id": node.project_id,
            "tenant_id": node.project_id,
            "created_at": iso_z(node.created_at).removesuffix("Z"),
            "updated_at": iso_z(node.updated_at).removesuffix("Z"),
        }
    )
    if isinstance(node, BalancerRow):
        port = PortRow.known("id", node.vip_port_id)
        return (
            shown
            | placement(caller, node)
            | {
                "vip_port_id": port.id,
                "vip_qos_policy_id": port.qos_policy_id,
                "vip_sg_ids": port.security_groups,
                "vip_vnic_type": port.vnic_type,
                "additional_vips": [one | {"port_id": port.id} for one in shown["additional_vips"]],
                "listeners": children(LISTENER),
                "pools": children(POOL),
            }
        )
    kind, parents = KINDS[node.kind], [{"id": node.parent_id}]
    if kind is LISTENER:
        shown |= {"loadbalancers": parents, "l7policies": children(POLICY)}
    elif kind is POOL:
        monitor = next(iter(children(MONITOR)), None)
        shown |= {"loadbalancers": parents, "members": children(MEMBER), "healthmonitor_id": monitor and monitor["id"]}
        shown |= {"listeners": [{"id": one.id} for one in tree.listeners_by_pool[node.id]]}
        shown |= {"healthmonitor": monitor} if nested else {}
    elif kind is MEMBER:
        shown["vnic_type"] = "normal"
        del shown["request_sriov"]
    elif kind is MONITOR:
        shown["pools"] = parents
    elif kind is POLICY:
        shown |= {"listener_id": node.parent_id, "rules": children(RULE)}
    return shown


def placement(caller: Caller, row: BalancerRow) -> Values:
    """Return the attributes that nova0 adds to a load balancer."""
    return {"fault": row.stranded or row.fault or None, "host": row.host if caller.context.is_admin else None}


def brief(tree: Tree, node: Node, *names: str) -> Values:
    """Return a resource's ID and statuses, and some of its settings."""
    return {name: node.settings[name] for name in names} | {
        "id": node.id,
        "provisioning_status": statuses.provisioning(tree, node),
        "operating_status": statuses.operating(tree, node),
    }


def status_tree(tree: Tree, node: Node) -> Values:
    def of_pool(pool: Part) -> Values:
        members = [brief(tree, one, "name", "address", "protocol_port") for one in tree.children(pool, MEMBER)]
        shown = brief(tree, pool, "name") | {"members": members}
        for monitor in tree.children(pool, MONITOR):  # Octavia sends the first name, and its reference has the second.
            shown["health_monitor"] = shown["healthmonitor"] = brief(tree, monitor, "name", "type")
        return shown

    def of_listener(listener: Part) -> Values:
        policies = [
            brief(tree, one, "name", "action") | {"rules": [brief(tree, rule, "type") for rule in tree.children(one)]}
            for one in tree.children(listener, POLICY)
        ]
        return brief(tree, listener, "name") | {
            "pools": [pools[id] for id in tree.pool_ids(listener)],
            "l7policies": policies,
        }

    pools = {one.id: of_pool(one) for one in tree.all(POOL)}
    return brief(tree, node, "name") | {"listeners": [of_listener(one) for one in tree.all(LISTENER)]}


def statistics(tree: Tree, node: Node) -> dict[str, int]:
    """Return the counters of a listener, or their sums for a load balancer."""
    counted = [one for id, one in tree.row.statistics.items() if node is tree.row or node.id == id]
    return {name: sum(one[name] for one in counted) for name in ZERO}
