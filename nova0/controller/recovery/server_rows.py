"""Rewrites a server's rows from a host's record or from a backup. Call these in a transaction; they raise ApiError."""

from __future__ import annotations

from typing import Any

from msgspec.structs import replace

from nova0.controller.compute import migrations
from nova0.controller.compute.hosts import kept_copies
from nova0.controller.conductor.operation import set_instance
from nova0.controller.db.base_table import now
from nova0.controller.db.compute_tables import (
    HostRow,
    InstanceRow,
    PastInstanceRow,
    ShelvedFirmwareRow,
    StartPermissionRow,
    spec_columns,
)
from nova0.controller.db.image_tables import ImageRow
from nova0.controller.db.store import Topic, notify
from nova0.controller.errors import Conflict
from nova0.controller.hosts import deferred_calls, zones
from nova0.controller.network import facade as networks
from nova0.controller.recovery import adoption, port_rows, volume_rows
from nova0.controller.scheduler.hosts import claims
from nova0.controller.scheduler.request import Request
from nova0.controller.servers import instances
from nova0.objects.backup import SavedServer
from nova0.objects.backup_copy import TEST_PROJECT
from nova0.objects.fields import STRIDE
from nova0.objects.recovery import ServerCopy
from nova0.objects.server_spec import ServerSpec
from nova0.objects.states import PowerState, VmState

_STATES = {
    PowerState.RUNNING: VmState.ACTIVE,
    PowerState.PAUSED: VmState.PAUSED,
    PowerState.SUSPENDED: VmState.SUSPENDED,
}


def adopt(uuid: str, host: str, copies: dict[str, ServerCopy], details: adoption.Details | None) -> list[str]:
    """Create the rows of a guest that is newer than the store, and return notes for the administrator."""
    saved = _described(host, copies[host], details)
    other = InstanceRow.one("id", saved.instance.number)
    if other is not None and other.uuid != uuid:  # The number is part of the guest's name in the hypervisor.
        raise Conflict(
            f"Server {other.name} now has this server's internal ID. "
            f"Use `nova0 export --local SERVER` on {host} to save it."
        )
    port_rows.refuse_taken_addresses(saved.instance)
    create(saved)
    if details:
        set_instance(uuid, **details.columns)
        adoption.restore_relations(uuid, details)
    return follow(uuid, host, copies, details)


def create(saved: SavedServer) -> None:
    """Create or undelete the row of a server, without a host."""
    instance = saved.instance
    if instance.project_id != TEST_PROJECT:  # `copies.sweep` deletes the adopted copy of a lost boot test.
        volume_rows.require_project(instance.project_id)
    columns: dict[str, Any] = {
        "name": instance.name,
        "hostname": instance.hostname,
        "user_id": instance.user_id,
        "reservation_id": instance.reservation_id,
        "metadata": instance.metadata,
        "tags": saved.tags,
        "user_data": instance.user_data,
        "encrypted_password": instance.encrypted_password or None,
        "vm_state": VmState.ERROR,
    }
    spec = saved.spec or ServerSpec(**instance.for_host())
    if InstanceRow.one("uuid", instance.uuid):
        set_instance(instance.uuid, **columns, **spec_columns(spec), deleted_at=None, terminated_at=None)
        return
    past = PastInstanceRow.one("uuid", instance.uuid)
    if instance.number and InstanceRow.one("id", instance.number) is None:
        columns["id"] = instance.number
    InstanceRow.create(
        uuid=instance.uuid,
        generation=max(instance.generation, past.generation if past else 0),
        project_id=instance.project_id,
        created_at=instance.created_at,
        launched_at=instance.created_at,
        spec=spec,
        **columns,
    )
    PastInstanceRow.delete().where(PastInstanceRow.uuid == instance.uuid).execute()


def follow(uuid: str, host: str, copies: dict[str, ServerCopy], details: adoption.Details | None = None) -> list[str]:
    """Make the guest on `host` the server, with its claim, ports and volumes. Return notes for the administrator."""
    row, saved, guest = InstanceRow.known("uuid", uuid), _described(host, copies[host], details), copies[host].guest
    instance = saved.instance
    if instance.project_id != row.project_id:
        raise Conflict(f"{host} reports another project for the server. Check whether that host is compromised.")
    if HostRow.one("host", host) is None:
        raise Conflict(f"{host} has not reported its capacity yet. Run the command again in a minute.")
    generation = max(row.generation, *(copy.guest.generation for copy in copies.values()))
    if len(copies) > 1:  # From now on, the other copies are older than the store.
        generation = (generation // STRIDE + 1) * STRIDE
    for other in copies:
        kept_copies.keep(uuid, other)
    unplace(row)
    kept_copies.forget(uuid, host)
    set_instance(
        uuid,
        **spec_columns(replace(row.shown_spec, **instance.for_host(), shelved=False)),
        generation=generation,
        host=host,
        node=host,
        availability_zone=zones.zone_of(host),
        vm_state=VmState.RESCUED if instance.rescue else _STATES.get(guest.power_state, VmState.STOPPED),
        power_state=guest.power_state,
        launched_at=row.launched_at or now(),
    )
    claims.record_existing(uuid, host, Request.of(InstanceRow.known("uuid", uuid)).takes)
    StartPermissionRow.create(instance_uuid=uuid, host=host, until=now())
    notes = port_rows.rewrite(saved) + volume_rows.rewrite_attachments(saved)
    networks.bind(uuid, host)
    networks.activate(uuid)
    return notes


def unplace(row: InstanceRow, was_deleted: bool = False) -> None:
    """Remove the store's record of where a server is. A guest that its old host may still have is kept.

    If the server `was_deleted`, the hosts that have not yet received that deletion still remove their guests.
    """
    uuid = row.uuid
    if row.host:
        kept_copies.keep(uuid, row.host)
    if migration := instances.unconfirmed_migration(uuid):
        migrations.set_status(migration.uuid, "error")
    claims.free(uuid)
    deferred_calls.discard(uuid, except_method="delete" if was_deleted else "")
    StartPermissionRow.delete().where(StartPermissionRow.instance_uuid == uuid).execute()
    ShelvedFirmwareRow.drop(uuid)
    if row.shelved_image_id:  # It stays as an ordinary snapshot, which its owner can delete.
        ImageRow.change({"id": row.shelved_image_id}, protected=False)
    set_instance(uuid, host=None, node=None, task_state=None, shelved_image_id=None, power_state=PowerState.NOSTATE)
    notify(Topic.HOSTS)


def _described(host: str, copy: ServerCopy, details: adoption.Details | None) -> SavedServer:
    if copy.instance is None:
        raise Conflict(f"{host} has lost its record of the guest. Use `nova0 import FILE` on the guest's disk file.")
    saved = SavedServer(instance=copy.instance, host=host, runs=copy.guest.power_state == PowerState.RUNNING)
    if details is None or details.spec is None:
        return saved
    networks_of = {port.id: port.network_id for port in copy.instance.ports}
    return replace(
        saved,
        spec=replace(details.spec, **copy.instance.for_host()),
        port_groups={id: groups for id, (network, groups) in details.ports.items() if networks_of.get(id) == network},
        delete_on_termination=details.delete_on_termination,
    )
