"""Moves of servers as rows, with Nova's states. All functions run inside a transaction of the store.

accepted, pre-migrating, migrating, post-migrating -> finished -> confirming -> confirmed
             |                                           '------> reverting  -> reverted
             '-> error
live:        accepted, queued, preparing, running, post-migrating -> completed, cancelled or error
evacuation:  accepted, pre-migrating -> done or failed
"""

from __future__ import annotations

from functools import partial
from typing import Any

from nova0.controller.compute import start_permission
from nova0.controller.conductor import instance_actions
from nova0.controller.db.base_table import now
from nova0.controller.db.compute_tables import ClaimRow, FlavorRow, HostRow, InstanceRow, MigrationRow
from nova0.controller.db.store import after_commit
from nova0.controller.hosts import deferred_calls, zones
from nova0.controller.network import facade as networks
from nova0.controller.quota import check as quota
from nova0.controller.scheduler.hosts import claims
from nova0.controller.scheduler.scheduler import Scheduler
from nova0.controller.servers.instances import UNCONFIRMED, unconfirmed_migration
from nova0.controller.volume.servers import exports
from nova0.objects.flavor import Flavor
from nova0.objects.states import PowerState

MOVING = ("accepted", "pre-migrating", "migrating", "post-migrating", "queued", "preparing", "running")


def is_live_and_under_way(row: MigrationRow) -> bool:
    return row.migration_type == "live-migration" and row.status in MOVING


def is_sending(host: str) -> bool:
    """Whether a guest is on its way from or to that host, or has been and nobody knows yet where it runs."""
    table = MigrationRow
    unsettled = (table.migration_type == "live-migration") & table.status.in_(("running", "post-migrating"))
    return bool(table.select().where(unsettled, (table.source_compute == host) | (table.dest_compute == host)).exists())


def hosts_of(row: MigrationRow) -> dict[str, str | None]:
    """As the API shows them to an administrator."""
    source, target = row.source_compute, row.dest_compute
    return {"source_compute": source, "source_node": source, "dest_compute": target, "dest_node": target,
            "dest_host": row.dest_host}  # fmt: skip


def set_status(migration_uuid: str, status: str, was: tuple[str, ...] = MOVING + UNCONFIRMED, **columns: Any) -> None:
    """Unless it is in none of `was`. Where it comes to rest it holds no quota any more."""
    free = {} if status in (*MOVING, "reverting") else {"more_vcpus": 0, "more_memory_mb": 0}
    which = (MigrationRow.uuid == migration_uuid) & MigrationRow.status.in_(was)
    MigrationRow.update(status=status, updated_at=now(), **free, **columns).where(which).execute()


def record(row: InstanceRow, user_id: str, migration_type: str, flavor: Flavor) -> MigrationRow:
    """A new one, of a server that is to have that flavor. Raises Forbidden."""
    return MigrationRow.create(
        instance_uuid=row.uuid,
        project_id=row.project_id,
        user_id=user_id,
        migration_type=migration_type,
        status="accepted",
        source_compute=row.host,
        old_flavor=row.spec.flavor,
        old_instance_type_id=_number(row.spec.flavor),
        new_instance_type_id=_number(flavor),
        old_disk=row.spec.disk,
        old_vm_state=row.vm_state,
        **reserve(row, flavor),
    )


def set_target(migration_uuid: str, status: str, host: str) -> None:
    set_status(migration_uuid, status, dest_compute=host, dest_host=HostRow.known("host", host).state.get("address"))


def reserve(row: InstanceRow, flavor: Flavor) -> dict[str, Any]:
    """The columns by which a move holds what that flavor takes more of the quota. Raises Forbidden."""
    vcpus, memory_mb = max(0, flavor.vcpus - row.vcpus), max(0, flavor.memory_mb - row.memory_mb)
    quota.more(row.project_id, row.user_id, {"cores": vcpus, "ram": memory_mb})
    return {"more_vcpus": vcpus, "more_memory_mb": memory_mb}


def arrive(old: InstanceRow, host: str) -> None:
    """The server is on the host that was claimed for its move, with its ports, and stopped. What it had on the one
    before is held for the way back."""
    claims.swap(old.uuid)
    if host != old.host:
        start_permission.withdraw(old.uuid, next_host=host)
        instance_actions.happened_on(old.uuid, old.host)
        networks.activate_binding(old.uuid, host)
        networks.activate(old.uuid)
    place = {"host": host, "node": host, "availability_zone": zones.zone_of(host)}
    InstanceRow.change({"uuid": old.uuid}, power_state=PowerState.SHUTDOWN, updated_at=now(), **place)


def leave(uuid: str, host: str, scheduler: Scheduler, disk: str | None = None) -> None:
    """The server needs nothing any more of what it has on that host for a move. `disk` goes by its name, too: the
    host refuses the delete if the server has come there again before it."""
    claims.free(uuid, host, claims.MOVE)
    after_commit(partial(scheduler.refused, host, uuid))
    _remove_guest(uuid, host, disk)


def _remove_guest(uuid: str, host: str, disk: str | None = None) -> None:
    row = InstanceRow.known("uuid", uuid)
    if host != row.host:
        networks.drop_binding(uuid, host)
        exports.withdraw_of_server(uuid, host=host)
        deferred_calls.enqueue(host).delete(uuid, row.generation)
        if disk is not None:
            deferred_calls.enqueue(host).drop_disk(uuid, row.generation, disk)


def leave_other_hosts(uuid: str, scheduler: Scheduler) -> None:
    """Remove a server that is ending from the other hosts of its moves.

    A host that may be running the guest keeps its allocation, which the caller frees after the removal.
    """
    for claim in ClaimRow.where("instance_uuid = ? AND purpose = ?", uuid, claims.MOVE):
        if claim.host == start_permission.unsettled_target(uuid):
            _remove_guest(uuid, claim.host)
        else:
            leave(uuid, claim.host, scheduler)
    if migration := unconfirmed_migration(uuid):
        set_status(migration.uuid, "confirmed")


def _number(flavor: Flavor) -> int | None:
    newest = FlavorRow.select(FlavorRow.id).where(FlavorRow.flavor_id == flavor.flavor_id).order_by(FlavorRow.id.desc())
    return newest.scalar()
