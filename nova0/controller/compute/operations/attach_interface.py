"""Attach an interface: the port is the server's from the request on, and is given up only if its host says that the
guest does not have it. A host that is silent or full, or can't take it back, owes the attach."""

from __future__ import annotations

import dataclasses
import logging
from typing import Any, Unpack

from msgspec.structs import replace

from nova0.controller.compute.operations.staged import StagedOperation, StagedState
from nova0.controller.conductor.base import CallOptions
from nova0.controller.conductor.operation import (
    UNDO_TIMEOUT_S,
    Done,
    Failed,
    HostHasEnough,
    HostSilent,
    ServerOperation,
    raise_generation,
    set_instance,
)
from nova0.controller.context import RequestContext
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.db.network_tables import NetworkRow, PortRow
from nova0.controller.db.operation_tables import OperationRow
from nova0.controller.errors import BadRequest, NotFound
from nova0.controller.hosts import deferred_calls
from nova0.controller.network import facade as networks
from nova0.controller.network import quotas, resources, sharing
from nova0.controller.scheduler import network_needs as needs
from nova0.mesh.errors import MeshError
from nova0.objects.errors import DriverError, InstanceNotFound, NotSupported
from nova0.objects.network.topology import Port

log = logging.getLogger(__name__)

MAX_INTERFACES = 64


class InterfaceState(StagedState):
    port_id: str = ""


class AttachInterface(StagedOperation[InterfaceState]):
    kind = "attach_interface"
    notified_as = "interface_attach"
    survives_reboot = True
    steps = ("begin", "attach", "finish")

    @classmethod
    def accept(cls, row: InstanceRow, context: RequestContext, body: Any) -> dict[str, Any]:
        entry = _entry(row, context, body)
        free = set(range(MAX_INTERFACES)) - {port.position for port in networks.rows_of(row.uuid)}
        if not free:
            raise BadRequest(f"Instance {row.uuid} has {MAX_INTERFACES} interfaces: detach one first.")
        if "port" not in entry:
            quotas.check(resources.PORT, row.project_id)
        port = networks.add_port(row, entry, min(free))
        if why := needs.of_ports([port.id]).refusal_of(row.host or ""):
            raise BadRequest(f"The host of instance {row.uuid} cannot connect to network {port.network_id}: {why}.")
        networks.bind(row.uuid, row.host)
        asked = list(row.spec.requested_networks) if isinstance(row.spec.requested_networks, list) else []
        asked[port.position : port.position + 1] = [entry]
        set_instance(row.uuid, spec=replace(row.spec, requested_networks=asked))
        return {"port_id": port.id}

    @classmethod
    def abandoned(cls, row: OperationRow) -> None:
        if row.taken_at is None:
            release(row)

    def attach(self) -> Done:
        row, host = self.placed()
        try:
            self.compute(host).attach_interface(self.uuid, row.generation, self.state.port_id)
        except (HostSilent, DriverError) as error:
            # A full host could not record a rollback either, so the port would stay although the request had failed.
            if isinstance(error, DriverError) and not error.data.get("is_disk_full"):
                raise
            return Done(commit=lambda: self.give_back(row), no_return=True)
        return Done(no_return=True)

    def finished(self) -> None:
        networks.activate(self.uuid)

    def roll_back(self) -> Done:
        self.write(lambda: raise_generation(self.uuid))
        try:
            detach(self, timeout_s=UNDO_TIMEOUT_S)
        except (InstanceNotFound, NotSupported, Failed) as error:
            log.info("%s of %s: nothing to roll back: %s", self.kind, self.uuid, error)
        except (MeshError, HostHasEnough):
            return super().roll_back()
        self.write(lambda: release(self.row))
        self.pay_debts()
        self.tell_networks()
        return Done()

    def give_back(self, row: InstanceRow) -> None:
        owe_attach(self, row)


def owe_attach(operation: ServerOperation[InterfaceState], row: InstanceRow) -> None:
    """In a transaction: the port stays the server's, so its guest is to have it."""
    deferred_calls.enqueue(row.host or "").attach_interface(row.uuid, row.generation, operation.state.port_id)


def detach(operation: ServerOperation[InterfaceState], **how: Unpack[CallOptions]) -> None:
    """Have the host take the operation's port from the guest, if it is the server's."""
    row, host = operation.placed()
    for port in operation.context.store.read(lambda: _ports(operation.row)):
        operation.compute(host, **how).detach_interface(row.uuid, row.generation, port)


def release(operation: OperationRow) -> None:
    """In a transaction: the port is the server's no more. Until now a host that compared itself with the store would
    have made its tap again, so it is asked once more."""
    uuid = operation.subject
    for port in _ports(operation):
        host = InstanceRow.known("uuid", uuid).host or ""
        deferred_calls.enqueue(host).detach_interface(uuid, raise_generation(uuid), port)
        networks.release(uuid, port.id)


def _ports(operation: OperationRow) -> list[Port]:
    """The operation's, or none where it is not the server's."""
    attached = networks.ports_of_each([operation.subject], rules=False)[operation.subject]
    return [port for port in attached if port.id == InterfaceState.of(operation.data).port_id]


def _entry(row: InstanceRow, context: RequestContext, body: dict[str, Any]) -> dict[str, Any]:
    """As one of `networks` of a create, for the server's project."""
    network_id, port_id, fixed = body.get("net_id"), body.get("port_id"), body.get("fixed_ips")
    if network_id and port_id:
        raise BadRequest("Must not input both net_id and port_id")
    if fixed and not network_id:
        raise BadRequest("Must input net_id when request IP address (fixed_ips)")
    if port_id and not ((port := PortRow.one("id", port_id)) and context.can_see(port.project_id)):
        raise NotFound.of("Port", port_id)
    if network_id and not ((net := NetworkRow.one("id", network_id)) and sharing.may_use(net, context)):
        raise NotFound.of("Network", network_id)
    named = [{"uuid": network_id, "port": port_id, "fixed_ip": fixed[0]["ip_address"] if fixed else None}]
    owner = dataclasses.replace(context, project_id=row.project_id)
    entries = networks.validate_request(owner, named if network_id or port_id else "auto")
    assert isinstance(entries, list)  # "none" is only for who asks for nothing
    return entries[0] | ({"tag": body["tag"]} if "tag" in body else {})
