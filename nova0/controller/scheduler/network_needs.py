"""What a server's ports need of a host, and why a host cannot carry them."""

from __future__ import annotations

from typing import NamedTuple

from nova0.controller.db.base_table import placeholders
from nova0.controller.db.compute_tables import HostRow, InstanceRow
from nova0.controller.db.sql.connection import DATABASE
from nova0.controller.hosts import host_records
from nova0.objects.host import HostState, lacking
from nova0.objects.states import VmState

_READ = (
    'SELECT "physical_network", "vlan", "mtu", '
    'EXISTS (SELECT 1 FROM "subnet" WHERE "network_id" = "network"."id" AND "ip_version" = 6), '
    'EXISTS (SELECT 1 FROM "qos_policy" WHERE "qos_policy"."id" = {policy} AND "rules" != \'[]\') FROM "network" '
)
_OF_NETWORKS = _READ.format(policy='"network"."qos_policy_id"') + 'WHERE "id" IN '
_OF_PORTS = (
    _READ.format(policy='COALESCE("port"."qos_policy_id", "network"."qos_policy_id")')
    + 'JOIN "port" ON "port"."network_id" = "network"."id" WHERE '
)


class Needs(NamedTuple):
    """`kernel`: keys of `objects.host.KERNEL`. `physical_networks`: (name, MTU). `flat`: those that need a bridge."""

    kernel: frozenset[str] = frozenset()
    physical_networks: frozenset[tuple[str, int]] = frozenset()
    flat: frozenset[str] = frozenset()

    def refusal(self, state: HostState) -> str:
        """Why that host can't carry them, with the remedy; "" where it can."""
        host, has = state.host, state.carries.physical_networks
        for name, mtu in sorted(self.physical_networks):
            if name in self.flat and name in state.carries.unbridgeable:
                return f"{host} is not on the physical network {name}: its NIC cannot be bridged, see `nova0 doctor`"
            if name not in has:
                remedy = f"add {name}:INTERFACE to its physical_networks, or see `nova0 doctor`"
                return f"{host} is not on the physical network {name}: {remedy}"
            if has[name] < mtu:
                return f"{host} has an MTU of {has[name]} on the physical network {name}: raise it to {mtu}"
        return next((lacking(host, one) for one in state.carries.kernel_lacks if one in self.kernel), "")

    def refusal_of(self, host: str) -> str:
        """The same by its last report, where there is one. Inside a store closure."""
        state = host_records.state_of(row) if (row := HostRow.one("host", host)) else None
        return self.refusal(state) if state else ""


def of_server(row: InstanceRow) -> Needs:
    """Of its ports; while it is built, of those that it asked for. Inside a store closure."""
    if row.vm_state != VmState.BUILDING:
        return _needs(_OF_PORTS + '"device_id" = ? AND substr("device_owner", 1, 8) = \'compute:\'', [row.uuid])
    asked = row.spec.requested_networks if isinstance(row.spec.requested_networks, list) else []
    ports = of_ports([one["port"] for one in asked if "port" in one])
    ids = sorted({one["uuid"] for one in asked if "uuid" in one})
    networks = _needs(_OF_NETWORKS + placeholders(len(ids)), ids)
    physical = ports.physical_networks | networks.physical_networks
    return Needs(ports.kernel | networks.kernel, physical, ports.flat | networks.flat)


def of_ports(ids: list[str]) -> Needs:
    """Inside a store closure."""
    return _needs(f'{_OF_PORTS}"port"."id" IN {placeholders(len(ids))}', ids)


def _needs(statement: str, values: list[str]) -> Needs:
    kernel, physical, flat = set(), set(), set()
    for name, vlan, mtu, six, limited in DATABASE.rows(statement, tuple(values)) if values else ():
        used = {"vxlan": name is None, "vlan": vlan, "ipv6": six, "qos": limited}
        kernel |= {one for one, is_used in used.items() if is_used}
        physical |= {(name, mtu)} if name else set()
        flat |= {name} if name and not vlan else set()
    return Needs(frozenset(kernel), frozenset(physical), frozenset(flat))
