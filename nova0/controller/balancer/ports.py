"""The ports of load balancers. Call these functions inside a transaction. They notify the hosts after the commit."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from nova0.controller.balancer.spec import DEVICE_OWNER
from nova0.controller.db.base_table import now
from nova0.controller.db.network_tables import FixedAddressRow, NetworkRow, PortBindingRow, PortRow
from nova0.controller.db.store import Topic, notify
from nova0.controller.errors import Conflict
from nova0.controller.network import allocation, groups, quotas, resources, revision
from nova0.controller.network.routing import floating, router_ports


def of(balancer_id: str) -> list[PortRow]:
    return PortRow.where("device_id = ? AND device_owner = ? ORDER BY created_at, id", balancer_id, DEVICE_OWNER)


def create(balancer_id: str, project_id: str, network: NetworkRow) -> PortRow:
    """Create a port that has no address yet."""
    quotas.check(resources.PORT, project_id)
    return allocation.port(
        network,
        fixed=(),
        name=f"lb-{balancer_id}",
        project_id=project_id,
        device_id=balancer_id,
        device_owner=DEVICE_OWNER,
        port_security_enabled=network.port_security_enabled,
        made_by_us=True,
    )


def adopt(balancer_id: str, port: PortRow) -> None:
    """Use a port of the user. If it is only in the default security group, which blocks clients, it leaves that."""
    if port.device_id or PortBindingRow.where("port_id = ?", port.id):
        raise Conflict(f"Port {port.id} is in use by {port.device_id or 'a host'}.", "PortInUse")
    kept = [] if port.security_groups == [groups.default_group(port.project_id).id] else port.security_groups
    _update(port, device_id=balancer_id, device_owner=DEVICE_OWNER, security_groups=kept, made_by_us=False)


def release(port: PortRow) -> None:
    """Delete a port, or return it to the user who created it."""
    PortBindingRow.delete().where(PortBindingRow.port_id == port.id).execute()
    if port.made_by_us:
        announce(revision.ports_changed([port]))
        router_ports.remove(port.id)
    else:
        default = [groups.default_group(port.project_id).id] if port.port_security_enabled else []
        _update(port, device_id="", device_owner="", status="DOWN", security_groups=port.security_groups or default)
    floating.follow([port.id])


def add_address(port: PortRow, subnet_id: str, wanted: str | None) -> str:
    """Give a port one more address, and return it."""
    allocation.give_addresses(port, [{"subnet_id": subnet_id, "ip_address": wanted}])
    _update(port)
    return router_ports.held_by(port.id)[-1].ip


def remove_address(port: PortRow, subnet_id: str) -> None:
    FixedAddressRow.delete().where(FixedAddressRow.port_id == port.id, FixedAddressRow.subnet_id == subnet_id).execute()
    _update(port)
    floating.follow([port.id])


def bind(balancer_id: str, host: str, standby: str) -> None:
    """Direct the traffic of all ports to `host`. The host `standby`, if there is one, only builds their networks."""
    for port in of(balancer_id):
        PortBindingRow.delete().where(PortBindingRow.port_id == port.id).execute()
        for one in filter(None, (host, standby)):
            PortBindingRow.create(port_id=port.id, host=one, generation=0, active=one == host)
        _update(port, status="ACTIVE")
        floating.follow([port.id])


def announce(network_ids: Iterable[str]) -> None:
    """Notify the hosts of these networks after the commit."""
    for network_id in set(network_ids):
        notify(Topic.NETWORKS, network_id)


def _update(port: PortRow, **values: Any) -> None:
    groups_before = port.security_groups
    for name, value in (values | {"revision": port.revision + 1, "updated_at": now()}).items():
        setattr(port, name, value)
    port.save()
    announce(revision.ports_changed([port], groups_before))
