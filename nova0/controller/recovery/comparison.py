"""Lists the differences between the store and the hosts, and makes the store follow the hosts."""

from __future__ import annotations

from collections.abc import Collection
from contextlib import suppress
from functools import partial

from nova0.controller.compute.hosts import kept_copies, outdated_servers
from nova0.controller.conductor.operation import OperationContext
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.db.network_tables import NetworkRow
from nova0.controller.errors import ApiError
from nova0.controller.recovery import (
    adoption,
    differences,
    lost_snapshots,
    missing,
    server_rows,
    server_snapshot_rows,
    volume_rows,
)
from nova0.controller.recovery.differences import Finding
from nova0.controller.recovery.inventory import Inventory
from nova0.controller.servers import instances
from nova0.controller.volume.servers import exports
from nova0.controller.volume.tables import VolumeAttachmentRow, VolumeRow
from nova0.mesh.errors import BadArguments
from nova0.objects.recovery import Difference
from nova0.rpcapi.compute import ComputeAPI
from nova0.rpcapi.volume import VolumeAPI


def compare(context: OperationContext, *, apply: bool, adopt: bool, choose: Collection[str]) -> list[Difference]:
    """Return all differences, and with `apply` update the store. No guest or volume is deleted.

    `adopt` adds the servers and volumes that the store does not know. `choose` names conflicting copies (ID@HOST)
    that are to become current. Raise BadArguments if one of those is not part of a conflict.
    """
    store, inventory = context.store, Inventory(context)
    findings = _find(context, inventory, choose)
    chosen = [set(choose) & set(one.difference.copies) for one in findings if one.difference.state == "conflict"]
    if unknown := set(choose).difference(*chosen):
        raise BadArguments(f"{min(unknown)} is not a conflicting copy: `nova0 store accept --dry-run` lists them")
    if any(len(copies) > 1 for copies in chosen):
        raise BadArguments("choose only one copy of each server or volume")
    lost = {one.difference.id for one in findings if one.difference.state == "missing"}
    findings += lost_snapshots.find(context, inventory, lost) + server_snapshot_rows.find(context, inventory)
    if apply:
        for finding in findings:
            if finding.update and (adopt or not finding.is_optional):
                try:
                    notes = store.write(partial(_update, inventory, finding))
                    finding.difference.applied = True
                    finding.difference.detail = "; ".join([finding.difference.detail, *notes])
                except ApiError as error:
                    finding.difference.error = error.message
            if finding.difference.kind == "server" and finding.difference.state != "new":
                store.write(partial(_keep_other_copies, inventory, finding.difference.id))
        store.write(partial(_forget_absent_copies, inventory))
        shown = [one.difference for one in findings]
        is_complete = not inventory.failed and all(one.state not in ("busy", "unreachable") for one in shown)
        store.write(partial(missing.record, shown, is_complete=is_complete))
        updated = {one.difference.id for one in findings if one.difference.applied}
        pending = {one.id for one in shown} - updated
        for volume_id in list(inventory.volumes):
            store.write(partial(volume_rows.follow_exports, inventory, volume_id, updated))
        for uuid in sorted((store.read(_servers_with_volumes) & inventory.servers.keys()) - pending):
            store.write(partial(volume_rows.end_lost_change, inventory, uuid, updated, pending))
        store.write(partial(outdated_servers.forget, set(inventory.servers) - pending))
        if updated:
            adoption.update(context.state_dir, {}, removed=updated)
            context.networks_changed(store.read(lambda: [row.id for row in NetworkRow.select(NetworkRow.id)]))
    hosts = [
        Difference(kind="host", id=host, name=host, state="unreachable", detail=f"was not compared: {reason}")
        for host, reason in sorted(inventory.failed.items())
    ]
    return hosts + [one.difference for one in findings]


def discard(context: OperationContext, name: str) -> None:
    """Delete a conflicting copy (ID@HOST). Raise BadArguments unless the store uses another, or it has no owner."""
    inventory, (id, _, host) = Inventory(context), name.partition("@")
    found = next((one.difference for one in _find(context, inventory, ()) if name in one.spare_copies), None)
    if found is None:
        raise BadArguments(f"{name} is not an unused conflicting copy: `nova0 store accept --dry-run` lists them")
    if found.kind == "server":
        discarded = inventory.servers[id].pop(host)
        context.bus.stub(ComputeAPI, host).delete(id, discarded.guest.generation)
        context.store.write(partial(_forget_guest, id, host))
        with suppress(ApiError):  # The next comparison reports the move.
            context.store.write(partial(_confirm_move_from, inventory, id, host))
        for one in discarded.instance.volumes if discarded.instance else ():
            context.store.write(partial(volume_rows.follow_exports, inventory, one.volume_id, {one.volume_id}))
    else:
        volume = next(copy.volume for at, copy in inventory.volumes[found.id] if (copy.volume.id, at) == (id, host))
        context.bus.stub(VolumeAPI, host).delete(volume)


def _forget_guest(uuid: str, host: str) -> None:
    kept_copies.forget(uuid, host)
    exports.withdraw_of_server(uuid, host=host)


def _confirm_move_from(inventory: Inventory, uuid: str, host: str) -> None:
    """Confirm a server's move if its copy on the source, to which it could return, has been discarded."""
    migration = instances.unconfirmed_migration(uuid)
    if migration and migration.source_compute == host and not inventory.is_busy(uuid):
        server_rows.follow(uuid, str(InstanceRow.known("uuid", uuid).host), inventory.servers[uuid])


def _find(context: OperationContext, inventory: Inventory, choose: Collection[str]) -> list[Finding]:
    """Return the findings in the order in which they can be applied: volumes, known servers, new servers."""
    read = context.store.read
    volumes = read(lambda: {row.id for row in VolumeRow.select(VolumeRow.id)})
    servers = read(lambda: {row.uuid for row in InstanceRow.where("deleted_at IS NULL", names=("uuid",))})
    instances = [copy.instance for uuid in servers for copy in inventory.servers.get(uuid, {}).values()]
    needed = {one.volume_id for instance in instances if instance for one in instance.volumes}
    found = [
        read(partial(differences.of_volume, inventory, id, choose, id in needed))
        for id in sorted(volumes | set(inventory.volumes))
    ]
    for uuid in (*sorted(servers), *sorted(set(inventory.servers) - servers)):
        found.append(read(partial(differences.of_server, inventory, uuid, choose)))
    return [one for one in found if one]


def _update(inventory: Inventory, finding: Finding) -> list[str]:
    assert finding.update is not None
    if inventory.is_busy(finding.difference.id):
        raise ApiError(409, "An operation has started in the meantime. Run the command again.")
    return finding.update()


def _servers_with_volumes() -> set[str]:
    return {str(row.server_id) for row in VolumeAttachmentRow.where("server_id IS NOT NULL", names=("server_id",))}


def _keep_other_copies(inventory: Inventory, uuid: str) -> None:
    row = InstanceRow.one("uuid", uuid)
    for host in inventory.servers.get(uuid, {}):
        if row is not None and host != row.host:
            kept_copies.keep(uuid, host)


def _forget_absent_copies(inventory: Inventory) -> None:
    for uuid, host in kept_copies.listed():
        if host in inventory.answered and host not in inventory.servers.get(uuid, {}):
            kept_copies.forget(uuid, host)
