"""Gives a project what its first server needs: a network, and rules that allow SSH and ping."""

from __future__ import annotations

from nova0.controller.caller import Caller, service_call
from nova0.controller.db.identity_tables import ProjectRow
from nova0.controller.db.network_tables import (
    NetworkRow,
    SubnetRow,
)
from nova0.controller.identity.rows import get_row
from nova0.controller.network import groups
from nova0.controller.network.service import networks, security_group_rules, security_groups, subnets
from nova0.system import free_range

NAME = "private"


@service_call("compute POST /projects/{id}/default-network", needs="admin", resource="network")
def ensure(caller: Caller, project_id: str) -> None:
    """Create whichever of the network, its subnet and the two rules are missing."""
    routed = free_range.routed_here()

    def create_network() -> str:
        get_row(ProjectRow, project_id, "project")
        found = NetworkRow.where("project_id = ? AND name = ?", project_id, NAME)
        network = found[0] if found else networks.insert(caller, networks.NetworkSpec(name=NAME, project_id=project_id))
        if not SubnetRow.where("network_id = ?", network.id):
            own = SubnetRow.where("project_id = ? AND ip_version = 4", project_id)
            # Networks are isolated, so a routed range is still usable if there is no other.
            cidr = (
                free_range.find([*routed, *(free_range.Network(one.cidr) for one in own)]) or free_range.CANDIDATES[0]
            )
            subnets.insert(caller, subnets.SubnetSpec(network_id=network.id, name=f"{NAME}-v4", cidr=str(cidr)))
        return str(groups.default_group(project_id).id)

    group, rules = security_groups.get(caller, caller.store.write(create_network))
    allowed = {(one.direction, one.ethertype, one.protocol, one.port_range_min) for one in rules}
    for protocol, port, description in (("tcp", 22, "Allow SSH"), ("icmp", None, "Allow ping")):
        if ("ingress", "IPv4", protocol, port) not in allowed:
            rule = security_group_rules.RuleSpec(
                security_group_id=group.id,
                direction="ingress",
                protocol=protocol,
                port_range_min=port,
                port_range_max=port,
                description=description,
            )
            security_group_rules.create(caller, rule)
