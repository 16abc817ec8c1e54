"""Starts the operations that restore lost servers and volumes from a backup. Refusals raise RecoveryRefused."""

from __future__ import annotations

import logging
from collections.abc import Callable
from typing import TypeVar

from msgspec.structs import replace

from nova0.controller.compute import server_snapshots, shares, start_permission
from nova0.controller.compute.operations import restore_backup
from nova0.controller.compute.operations.recover import Recover
from nova0.controller.compute.service import host_dependencies
from nova0.controller.conductor import instance_actions
from nova0.controller.conductor.operation import OperationContext, set_instance
from nova0.controller.context import RequestContext
from nova0.controller.db.base_table import new_id
from nova0.controller.db.compute_tables import InstanceRow, ShelvedFirmwareRow, spec_columns
from nova0.controller.db.operation_tables import UNFINISHED, OperationRow
from nova0.controller.errors import ApiError
from nova0.controller.hosts import deferred_calls
from nova0.controller.network import facade as networks
from nova0.controller.recovery import missing, port_rows, relations, server_rows, volume_rows
from nova0.controller.recovery.inventory import Inventory
from nova0.controller.servers import server_actions
from nova0.controller.servers.server_actions import system_context
from nova0.controller.volume import attachments, snapshots, work
from nova0.controller.volume.encryption import keys
from nova0.controller.volume.migration.targets import LEAP
from nova0.controller.volume.operations.recover import RESTORING, RecoverVolume
from nova0.controller.volume.tables import VolumeExportRow, VolumeKeyRow, VolumeRow
from nova0.mesh.errors import MeshError
from nova0.objects.backup import Item, OperationStatus, SavedServer, SavedVolume
from nova0.objects.devices import FirmwareState
from nova0.objects.errors import NoSpace, RecoveryRefused
from nova0.objects.fields import STRIDE
from nova0.objects.recovery import Kind
from nova0.objects.space import Transfer
from nova0.objects.states import TaskState, VmState
from nova0.rpcapi.compute import ComputeAPI

LOG = logging.getLogger(__name__)
T = TypeVar("T")
GENERATION_LEAP = 100 * STRIDE  # Hosts may remember deletions at generations that a restored store never saw.


def lost(context: OperationContext, items: list[Item]) -> list[Item]:
    """Return the items whose data no host has."""
    inventory = Inventory(context)
    return context.store.read(lambda: [one for one in items if _is_lost(inventory, one.kind, one.id)])


def begin_server(
    context: OperationContext, saved: SavedServer, disk_format: str, firmware: FirmwareState
) -> tuple[str, list[str]]:
    """Start to restore a server from its staged files. Return the operation's ID, and notes for the administrator."""
    uuid = saved.instance.uuid

    def begin() -> tuple[str, list[str]]:
        _require_volumes(saved)
        row = InstanceRow.one("uuid", uuid)
        was_deleted = row is None or row.deleted_at is not None
        if row is None or was_deleted:
            server_rows.create(saved)
            row = InstanceRow.known("uuid", uuid)
        start_permission.withdraw(uuid)
        server_rows.unplace(row, was_deleted)
        obstacles = {one: shares.obstacle(one, uuid) for one in row.spec.shares}
        usable = tuple(one for one, why in obstacles.items() if not why)
        current = {"rescue": None, "shares": usable, "metadata_options": row.spec.metadata_options}
        spec = replace(row.spec, **saved.instance.for_host() | current, shelved=False)
        generation = max(row.generation, saved.instance.generation) + GENERATION_LEAP
        set_instance(
            uuid, **spec_columns(spec), generation=generation, vm_state=VmState.ERROR, task_state=TaskState.SPAWNING
        )
        set_instance(uuid, user_data=saved.instance.user_data)
        if was_deleted:  # Otherwise the store has the current relations, and revoked access must not return.
            notes = relations.restore_group(row, saved.relations.group)
            notes += port_rows.rewrite(saved, floating_ip=not saved.relations.floating_ips)
            notes += relations.restore_access(row, saved)
        else:
            notes = port_rows.rewrite(saved)
        notes += volume_rows.rewrite_attachments(saved)
        notes += [
            f"share {one.name} {why}: see `nova0 share attach NAME SERVER`" for one, why in obstacles.items() if why
        ]
        if snapshots := saved.snapshots if was_deleted else server_snapshots.mark_lost(uuid):
            notes.append(f"its snapshots ({', '.join(snapshots)}) are not part of a backup")
        networks.bind(uuid, None)
        if spec.devices.keeps_state:
            ShelvedFirmwareRow.create(instance_uuid=uuid, state=firmware)
        data = Recover.data_for(InstanceRow.known("uuid", uuid), disk_format, saved.runs)
        return instance_actions.begin(Recover.kind, uuid, system_context(row), data).uuid, notes

    return _if_lost(context, "server", uuid, begin)


def begin_replacement(context: OperationContext, backup: restore_backup.Backup) -> str:
    """Start to replace the data of an existing server with its staged files. Return the operation's ID."""
    uuid, kind = backup.server.instance.uuid, restore_backup.RestoreBackup.kind

    def begin() -> OperationRow | None:
        caller = system_context(InstanceRow.known("uuid", uuid))
        return server_actions.begin_task(kind, restore_backup.RESTORE, uuid, caller, backup)

    try:
        operation = context.store.write(begin)
    except ApiError as error:
        raise RecoveryRefused(error.message) from error
    assert operation is not None
    return str(operation.uuid)


def begin_volume(context: OperationContext, saved: SavedVolume) -> str:
    """Start to restore a volume from its staged file, under a new name in its pool. Return the operation's ID."""
    id = saved.label.id

    def begin() -> str:
        row = VolumeRow.one("id", id) or volume_rows.create(saved)
        for snapshot in snapshots.of_volume(id):
            work.change(snapshot, status="error")
        VolumeExportRow.delete().where(VolumeExportRow.volume_id == id).execute()
        deferred_calls.discard(id)
        keys.release(row.key_id)
        work.change(
            row,
            status=RESTORING,
            host=None,
            backend=None,
            name_id=new_id(),
            size_gb=max(row.size_gb, saved.volume.size_gb),
            generation=max(row.generation, saved.volume.generation) + LEAP,
            key_id=VolumeKeyRow.create(wrapped=saved.wrapped_key).id if saved.wrapped_key else None,
        )
        caller = RequestContext(
            request_id=f"req-{new_id()}", user_id=row.user_id, project_id=row.project_id, roles=frozenset({"admin"})
        )
        return str(work.begin(RecoverVolume.kind, row, caller, copy=new_id()).uuid)

    return _if_lost(context, "volume", id, begin)


def check_space(context: OperationContext, host: str | None, transfers: list[Transfer]) -> None:
    """Raise NoSpace if a host answers that these disks do not fit beside its present ones."""
    if host and context.liveness.is_alive(host):
        try:
            context.bus.stub(ComputeAPI, host).check_move_space(transfers)
        except NoSpace as error:
            raise NoSpace(error.message.replace("for the move", "for the restore")) from None
        except MeshError as error:
            LOG.info("%s cannot check its space before a restore: %s", host, error)


def status(context: OperationContext, operation_id: str) -> OperationStatus:
    """Return the progress of an operation."""
    row = context.store.read(lambda: OperationRow.known("uuid", operation_id))
    notes = context.store.read(lambda: tuple(_notes(context, row))) if row.state == "done" else ()
    return OperationStatus(
        step=row.step or "",
        finished=row.state not in UNFINISHED,
        error=row.error or "",
        notes=notes,
        is_switched=row.past_return,
    )


def _notes(context: OperationContext, operation: OperationRow) -> list[str]:
    if operation.kind != RecoverVolume.kind:
        stopped = operation.data.get("neighbors", {}).values()
        restarts = [f"{name} uses one of its volumes too, and was stopped and started again" for name in stopped]
        return [*restarts, *host_dependencies.notes(operation.subject)]
    is_attached = "uuid IN (SELECT server_id FROM volume_attachment WHERE volume_id = ?)"
    servers = [one for one in InstanceRow.where(is_attached, operation.subject) if not missing.contains(one.uuid)]
    warning = RecoverVolume.state_of(operation).warning
    return [warning] * bool(warning) + [
        f"server {one.name} is still connected to the lost copy: stop it, and then start it"
        for one in servers
        if one.host and context.liveness.is_alive(one.host) and one.vm_state not in (VmState.STOPPED, VmState.SHELVED)
    ]


def _if_lost(context: OperationContext, kind: Kind, id: str, begin: Callable[[], T]) -> T:
    inventory = Inventory(context)

    def checked() -> T:
        if not _is_lost(inventory, kind, id):
            raise RecoveryRefused(f"the {kind} exists, and a restore never overwrites it")
        if inventory.is_busy(id):
            raise RecoveryRefused(f"an operation on the {kind} is in progress: try again when it has ended")
        missing.forget(id)
        return begin()

    try:
        return context.store.write(checked)
    except ApiError as error:
        raise RecoveryRefused(error.message) from error


def _is_lost(inventory: Inventory, kind: Kind, id: str) -> bool:
    if inventory.ahead:
        raise RecoveryRefused(f"{min(inventory.ahead)} has seen a newer database: run `nova0 store accept` first")
    if kind == "server":
        row = InstanceRow.one("uuid", id)
        is_placed = row is not None and bool(row.host)
        is_shelved = row is not None and row.deleted_at is None and (row.shelved_image_id or row.shown_spec.shelved)
        if inventory.servers.get(id) or (is_shelved and not is_placed):
            return False
    else:
        volume = VolumeRow.one("id", id)
        is_placed = volume is not None and bool(volume.host)
        if inventory.volumes.get(id):
            return False
    if is_placed and inventory.failed:
        host = min(inventory.failed)
        raise RecoveryRefused(
            f"{host} may still have {kind} {id} ({inventory.failed[host]}). If that host is lost, run "
            f"`nova0 fence {host}` first"
        )
    return True


def _require_volumes(saved: SavedServer) -> None:
    for one in saved.instance.volumes:
        volume = VolumeRow.one("id", one.volume_id)
        if volume is None or volume.status not in ("available", "in-use"):
            raise RecoveryRefused(f"its volume {one.volume_id} is {volume.status if volume else 'missing'}")
        others = [row for row in attachments.of_volume(volume.id) if row.server_id != saved.instance.uuid]
        others = [row for row in others if row.connector_id != one.connector_id]  # These are not its neighbors.
        if others and not volume.multiattach:
            raise RecoveryRefused(
                f"its volume {volume.id} is attached to server {others[0].server_id}: detach it first"
            )
        work.refuse_while_migrated(volume)
