"""Compares the server snapshots of a restored database with those that the hosts have."""

from __future__ import annotations

import re
from functools import partial

from nova0.controller.compute import server_snapshots
from nova0.controller.compute.server_snapshots import AVAILABLE, LOST, Contents, ServerSnapshotRow
from nova0.controller.conductor.operation import OperationContext
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.errors import Conflict
from nova0.controller.hosts import deferred_calls
from nova0.controller.recovery.differences import Finding
from nova0.controller.recovery.inventory import Inventory
from nova0.mesh.errors import MeshError
from nova0.objects.instance import Instance
from nova0.objects.recovery import Difference
from nova0.rpcapi.compute import ComputeAPI


def find(context: OperationContext, inventory: Inventory) -> list[Finding]:
    """Return a finding for each snapshot that only one side has. A server with conflicting copies is left out."""
    found = []
    for uuid, copies in inventory.servers.items():
        host, copy = next(iter(copies.items()))
        if len(copies) > 1 or copy.instance is None:
            continue
        names, failure = set(), ""
        try:
            names = set(context.bus.stub(ComputeAPI, host).snapshot_names(uuid, copy.guest.generation))
        except MeshError as error:  # Older hosts and some drivers have no snapshots.
            failure = error.message
        found += context.store.read(partial(_compare, inventory, copy.instance, names, failure))
    return found


def _compare(inventory: Inventory, instance: Instance, names: set[str], failure: str) -> list[Finding]:
    uuid, found = instance.uuid, []
    if inventory.is_busy(uuid):
        return []
    for row in server_snapshots.on_host(uuid):
        shown = partial(Difference, kind="snapshot", id=row.id, name=f"{instance.name}/{row.name}")
        if failure:
            found.append(Finding(shown(state="unreachable", detail=f"was not compared: {failure}")))
        elif set(row.contents.disks.values()) - names:
            update = partial(_mark_lost, inventory, uuid, names)
            found.append(Finding(shown(state="missing", detail="has no data on the server's host"), update))
    doomed = {call.arguments[2] for call in deferred_calls.of_server(uuid) if call.method == "delete_snapshot"}
    for id in sorted({name[:16] for name in names if re.match("[0-9a-f]{16}", name)} - doomed):
        if ServerSnapshotRow.one("id", id) is None:
            name, detail = f"{instance.name}/adopted-{id}", "is newer than the database"
            lost = ["name", "time", "volumes", *(["UEFI and TPM state"] if instance.devices.keeps_state else [])]
            difference = Difference(kind="snapshot", id=id, name=name, state="new", detail=detail, lost=lost)
            found.append(Finding(difference, partial(_adopt, inventory, uuid, id, names), is_optional=True))
    return found


def _idle_server(inventory: Inventory, uuid: str) -> InstanceRow:
    row = InstanceRow.one("uuid", uuid)
    if row is None or row.host not in inventory.servers[uuid] or inventory.is_busy(uuid):
        raise Conflict("Its server is busy or was not adopted. Run the command again.")
    return row


def _mark_lost(inventory: Inventory, uuid: str, names: set[str]) -> list[str]:
    server_snapshots.mark_lost(_idle_server(inventory, uuid).uuid, names)
    return ["its status is now lost"]


def _adopt(inventory: Inventory, uuid: str, id: str, names: set[str]) -> list[str]:
    """Add a snapshot with the server's current settings. One that is incomplete can only be deleted."""
    spec = _idle_server(inventory, uuid).spec
    disks = {device: name for device, name in spec.local_disks(id).items() if name in names}
    status = LOST if spec.devices.keeps_state or id not in names else AVAILABLE
    contents = Contents(image=spec.image, root_volume=spec.root_volume, devices=spec.devices, disks=disks)
    ServerSnapshotRow.create(id=id, instance_uuid=uuid, name=f"adopted-{id}", status=status, contents=contents)
    return [f"its status is {status}"]
