"""Detach an interface: its address is free only once its host has said that the tap is gone."""

from __future__ import annotations

from typing import Any

from nova0.controller.compute.operations.attach_interface import InterfaceState, detach, owe_attach, release
from nova0.controller.compute.operations.staged import StagedOperation
from nova0.controller.conductor.operation import Done
from nova0.controller.context import RequestContext
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.errors import NotFound
from nova0.controller.network import facade as networks


class DetachInterface(StagedOperation[InterfaceState]):
    kind = "detach_interface"
    notified_as = "interface_detach"
    survives_reboot = True
    steps = ("begin", "detach", "finish")

    @classmethod
    def accept(cls, row: InstanceRow, context: RequestContext, body: Any) -> dict[str, Any]:
        if all(port.id != body["port_id"] for port in networks.rows_of(row.uuid)):
            raise NotFound(f"Port {body['port_id']} is not attached to instance {row.uuid}.")
        return {"port_id": body["port_id"]}

    def detach(self) -> Done:
        detach(self)
        return Done(commit=lambda: release(self.row), no_return=True)

    def give_back(self, row: InstanceRow) -> None:
        owe_attach(self, row)
