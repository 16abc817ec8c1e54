"""The part of the network service in the purge and the deletion of a project."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from nova0.controller import ownership
from nova0.controller.caller import Caller
from nova0.controller.db.network_tables import (
    NetworkRow,
    PortRow,
    RbacPolicyRow,
    SecurityGroupRow,
    SecurityGroupRuleRow,
    SubnetRow,
)
from nova0.controller.network import resources
from nova0.controller.network.routing.router_ports import INTERFACE
from nova0.controller.network.service import floating_ips, port_forwardings, routers
from nova0.controller.network.spec import SPEC
from nova0.controller.specs.model import Owned

# This adds to each port the server, router or floating IP that has it, and the project of that device.
_PORTS = """(
    SELECT port.id, port.network_id, port.project_id, port.qos_policy_id,
        coalesce('server ' || instance.uuid, 'router ' || router.id, 'floating IP ' || ip.id, 'port ' || port.id)
            AS device,
        coalesce(instance.project_id, router.project_id, ip.project_id, port.project_id) AS device_project
    FROM port LEFT JOIN instance ON instance.uuid = port.device_id AND substr(device_owner, 1, 8) = 'compute:'
        LEFT JOIN router ON router.id = port.device_id AND substr(device_owner, 1, 8) = 'network:'
        LEFT JOIN floating_ip AS ip ON ip.own_port_id = port.id
) AS p"""
_PORT_USES = (
    "SELECT 'port ' || p.id, p.project_id, device, device_project FROM {ports}",
    """SELECT 'network ' || n.id, n.project_id, device, device_project FROM {ports}
        JOIN network AS n ON n.id = p.network_id""",
    # Another project's port remains when the server that has it is deleted.
    """SELECT 'network ' || n.id, n.project_id, 'port ' || p.id, p.project_id FROM {ports}
        JOIN network AS n ON n.id = p.network_id
        WHERE p.project_id != device_project AND substr(device, 1, 6) = 'server'""",
    """SELECT 'subnet ' || s.id, s.project_id, device, device_project FROM {ports}
        JOIN fixed_address AS a ON a.port_id = p.id JOIN subnet AS s ON s.id = a.subnet_id
        JOIN network AS n ON n.id = s.network_id AND n.project_id != s.project_id""",
    """SELECT 'security group ' || g.id, g.project_id, device, device_project FROM {ports}
        JOIN port_security_groups AS m ON m.owner = p.id JOIN security_group AS g ON g.id = m.key""",
    """SELECT 'QoS policy ' || q.id, q.project_id, device, device_project FROM {ports}
        JOIN qos_policy AS q ON q.id = p.qos_policy_id""",
    # A policy for a third project's network or QoS policy is needed unless another one grants the same access.
    """SELECT 'RBAC policy ' || r.id, r.project_id, u.device, u.device_project FROM rbac_policy AS r
        JOIN (SELECT id, project_id FROM network UNION ALL SELECT id, project_id FROM qos_policy) AS o
            ON o.id = r.object_id AND o.project_id != r.project_id
        JOIN (SELECT network_id AS used_id, device, device_project FROM {ports}
            UNION ALL SELECT qos_policy_id, device, device_project FROM {ports}
            UNION ALL SELECT qos_policy_id, 'network ' || id, project_id FROM network) AS u
            ON u.used_id = o.id AND u.device_project != o.project_id AND r.target_tenant IN ('*', u.device_project)
        WHERE NOT EXISTS (SELECT 1 FROM rbac_policy AS k WHERE k.object_id = o.id AND k.action = r.action
            AND k.target_tenant IN ('*', u.device_project) AND k.project_id NOT IN (SELECT id FROM purged))""",
)
_USES = (
    *(query.format(ports=_PORTS) for query in _PORT_USES),
    """SELECT 'router ' || r.id, r.project_id, 'floating IP ' || f.id, f.project_id
        FROM floating_ip AS f JOIN router AS r ON r.id = f.router_id""",
    """SELECT 'QoS policy ' || q.id, q.project_id, 'network ' || n.id, n.project_id
        FROM network AS n JOIN qos_policy AS q ON q.id = n.qos_policy_id""",
    """SELECT 'subnet pool ' || p.id, p.project_id, 'subnet ' || s.id, s.project_id
        FROM subnet AS s JOIN subnet_pool AS p ON p.id = s.subnetpool_id""",
    """SELECT 'address group ' || a.id, a.project_id, 'security group ' || g.id, g.project_id
        FROM security_group_rule AS r JOIN address_group AS a ON a.id = r.remote_address_group_id
        JOIN security_group AS g ON g.id = r.security_group_id""",
)


def obstacles(project_ids: Sequence[str], alive: set[str]) -> Iterator[str]:
    """Describe what other projects depend on. Call this inside a transaction."""
    for query in _USES:
        yield from ownership.foreign_uses(project_ids, query)


def plugin_resources() -> list[Owned]:
    """Return the resources that only a plug-in of the Network API declares. A purge cannot delete them."""
    declared = {*SPEC.parts, *(one.table for one in SPEC.owned)}
    tables = {name: table._meta.table_name for name, table in resources.tables().items()}
    return [Owned(name, table, delete="") for name, table in tables.items() if table not in declared]


def release_project(project_id: str) -> None:
    """Delete a project's networks that are only a name, and the rules that belong or refer to its security groups."""
    for row in NetworkRow.where("project_id = ?", project_id):
        if not any(table.where("network_id = ? LIMIT 1", row.id) for table in (SubnetRow, PortRow)):
            RbacPolicyRow.delete().where(RbacPolicyRow.object_id == row.id).execute()
            row.delete_instance()
    groups = SecurityGroupRow.select(SecurityGroupRow.id).where(SecurityGroupRow.project_id == project_id)
    rules = SecurityGroupRuleRow
    rules.delete().where(rules.security_group_id.in_(groups) | rules.remote_group_id.in_(groups)).execute()


def delete_floating_ip(caller: Caller, id: str) -> None:
    """Delete a floating IP with its port forwardings."""
    for forwarding in floating_ips.get(caller, id).forwardings:
        port_forwardings.delete(caller, id, forwarding.id)
    floating_ips.delete(caller, id)


def delete_router(caller: Caller, id: str) -> None:
    """Delete a router with its routes and interfaces."""
    routers.update(caller, id, routers.RouterChanges(routes=[]))
    for port in caller.store.read(lambda: PortRow.where("device_id = ? AND device_owner = ?", id, INTERFACE)):
        routers.remove_interface(caller, id, port_id=port.id)
    routers.delete(caller, id)
