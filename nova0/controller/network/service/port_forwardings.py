"""Forwards single TCP and UDP ports of a floating IP to fixed IPs."""

from __future__ import annotations

from typing import Any

from msgspec import structs

from nova0.controller import errors
from nova0.controller.caller import Caller, service_call
from nova0.controller.db.network_tables import PortRow
from nova0.controller.network.routing import floating
from nova0.controller.network.routing.tables import FloatingIpRow, ForwardingRow
from nova0.controller.network.service import access, floating_ips
from nova0.controller.network.service.arguments import Spec, or_default


class ForwardingSpec(Spec, kw_only=True):
    external_port: int
    internal_port: int
    internal_port_id: str
    internal_ip_address: str
    protocol: str | None = None
    description: str | None = None


class ForwardingChanges(Spec, kw_only=True):
    external_port: int | None = None
    internal_port: int | None = None
    internal_port_id: str | None = None
    internal_ip_address: str | None = None
    protocol: str | None = None
    description: str | None = None


@service_call("network GET /floatingips/{id}/port_forwardings", needs="reader", resource="port_forwarding")
def visible(caller: Caller, floatingip_id: str) -> Any:
    caller.store.read(lambda: floating_ips.find(caller, floatingip_id))
    return ForwardingRow.select().where(ForwardingRow.floating_ip_id == floatingip_id)


@service_call("network GET /floatingips/{id}/port_forwardings/{id}", needs="reader", resource="port_forwarding")
def get(caller: Caller, floatingip_id: str, id: str) -> ForwardingRow:
    _, row = caller.store.read(lambda: _find(caller, floatingip_id, id))
    return row


@service_call("network POST /floatingips/{id}/port_forwardings", needs="member", resource="port_forwarding")
def create(caller: Caller, floatingip_id: str, spec: ForwardingSpec) -> ForwardingRow:
    return caller.store.write(lambda: _insert(caller, floating_ips.find(caller, floatingip_id), spec))


@service_call("network PUT /floatingips/{id}/port_forwardings/{id}", needs="member", resource="port_forwarding")
def update(caller: Caller, floatingip_id: str, id: str, spec: ForwardingChanges) -> ForwardingRow:
    def transaction() -> ForwardingRow:
        address, row = _find(caller, floatingip_id, id)
        floating.stop_forwarding(address, row)
        current = ForwardingSpec(
            external_port=row.external_port,
            internal_port=row.internal_port,
            internal_port_id=row.port_id,
            internal_ip_address=row.fixed_ip,
            protocol=row.protocol,
            description=row.description,
        )
        return _insert(caller, address, structs.replace(current, **spec.given()), id=row.id)

    return caller.store.write(transaction)


@service_call("network DELETE /floatingips/{id}/port_forwardings/{id}", needs="member", resource="port_forwarding")
def delete(caller: Caller, floatingip_id: str, id: str) -> None:
    caller.store.write(lambda: floating.stop_forwarding(*_find(caller, floatingip_id, id)))


def _find(caller: Caller, floatingip_id: str, id: str) -> tuple[FloatingIpRow, ForwardingRow]:
    address, row = floating_ips.find(caller, floatingip_id), ForwardingRow.one("id", id)
    if row is None or row.floating_ip_id != address.id:
        raise errors.NotFound.of("Port Forwarding", id)
    return address, row


def _insert(caller: Caller, address: FloatingIpRow, spec: ForwardingSpec, **values: Any) -> ForwardingRow:
    port = access.find(caller, PortRow, spec.internal_port_id, "Port")
    values |= spec.given("description", "external_port", "internal_port")
    protocol = or_default(spec.protocol, "tcp").lower()
    return floating.forward(address, port, spec.internal_ip_address, protocol=protocol, **values)
