"""A host leaves the cluster for good: what the store says of its servers, its room and its name.

Its guests are about to be removed, so its servers end in ERROR, on no host, with a fault that says so: their
users see why, and delete them like any other. Deletes under way end as with a host that was fenced.
A server whose disk is also elsewhere is not lost: an unconfirmed move goes back, a shelved one is offloaded, and so
is one whose root is a volume of another host.
"""

from __future__ import annotations

import datetime
from collections.abc import Collection
from functools import partial
from typing import Any

from msgspec.structs import replace

from nova0.controller.compute import migrations, server_snapshots, shares, start_permission
from nova0.controller.conductor.cancellation import supersede
from nova0.controller.conductor.operation import OperationContext, raise_generation, record_fault, set_instance
from nova0.controller.db.compute_tables import AggregateRow, ClaimRow, HostRow, InstanceRow, spec_columns
from nova0.controller.db.operation_tables import UNFINISHED, DeferredCallRow, OperationRow
from nova0.controller.db.store import Store, Topic, notify
from nova0.controller.hosts import privacy
from nova0.controller.network import exposure
from nova0.controller.network import facade as networks
from nova0.controller.network.wireguard import vpns
from nova0.controller.placement import allocations
from nova0.controller.scheduler.hosts import claims
from nova0.controller.servers import instances, server_actions
from nova0.controller.volume import messages, volumes, work
from nova0.controller.volume.migration import targets
from nova0.controller.volume.scheduler import takeover
from nova0.controller.volume.servers import mappings
from nova0.controller.volume.tables import VolumeAttachmentRow, VolumeExportRow, VolumeRow, VolumeSnapshotRow
from nova0.mesh.errors import Busy
from nova0.objects.states import PowerState, VmState

AT_ONCE = 50  # servers settled in one transaction, for which other commits wait


def leave(context: OperationContext, host: str) -> list[str]:
    """Settle everything of `host` and forget it; the uuids of the servers that end in ERROR. Asked again it goes on
    where it was. The caller sees to it that the host runs nothing new meanwhile. Raises Busy during a live
    migration or a volume migration."""
    context.store.write(lambda: _close(host))
    settled: list[str] = []
    while some := context.store.write(lambda: _settle(context, host)):
        for uuid, network_ids, lost in some:
            if lost:
                settled.append(uuid)
                context.scheduler.release(uuid)
            context.networks_changed(network_ids)
    states = context.liveness.is_alive, context.liveness.is_down
    context.store.write(lambda: takeover.hand_over(takeover.successors(*states, leaving=host)))
    context.store.write(lambda: _lose_volumes(host))
    context.store.write(lambda: _forget(host))
    return settled


def forget_evicted(store: Store, evicted: Collection[str]) -> list[str]:
    """Forget those of these hosts that have no servers left: under their keys they never come back. Their names.

    A deleted server that its host may still run, with its address, is one until that host is fenced."""

    def with_nothing() -> list[str]:
        known: Any = HostRow.select(HostRow.host)
        out = [host for (host,) in known.tuples() if host in evicted]
        empty = [host for host in out if not InstanceRow.select().where(InstanceRow.host == host).exists()]
        return [host for host in empty if not migrations.is_sending(host)]

    def forget(host: str) -> None:
        """It may not be known to be down yet, and so have volumes of a shared pool still."""
        takeover.hand_over(takeover.successors(lambda one: one not in evicted, lambda _: False, leaving=host))
        _forget(host)

    withdraw_shares(store, evicted)
    gone = store.read(with_nothing)
    for host in gone:
        store.write(partial(forget, host))
    return gone


def withdraw_shares(store: Store, evicted: Collection[str]) -> None:
    """Delete the shares of evicted and forgotten hosts, so that the next machine of that name exposes no files."""

    def orphaned() -> list[shares.ShareRow]:
        unknown = shares.ShareRow.where("host != '' AND host NOT IN (SELECT host FROM host)")
        return unknown + [
            row for row in shares.ShareRow.where("host IN (SELECT host FROM host)") if row.host in evicted
        ]

    def withdraw() -> None:
        for row in orphaned():
            shares.withdraw(row)

    if store.read(orphaned):
        store.write(withdraw)


def _close(host: str) -> None:
    """In a transaction: nothing more is placed there, and nothing waits for its word."""
    if migrations.is_sending(host):
        raise Busy(
            f"{host} may have the only disk of a server that is live-migrating: run `nova0 up` there, and wait for "
            "the migration to finish"
        )
    if volume_id := targets.depending_on(host):
        raise Busy(f"volume {volume_id} is migrating to or from {host}: run `nova0 up` there, and let that finish")
    if HostRow.change({"host": host}, disabled=True, disabled_reason="leaves the cluster", forced_down=True):
        notify(Topic.HOSTS, host)


def _settle(context: OperationContext, host: str) -> list[tuple[str, list[str], bool]]:
    """In a transaction: some of its servers, each with the networks that are to hear of it, and `_end`'s answer."""
    deleting = OperationRow.select(OperationRow.subject).where(
        OperationRow.kind == "delete", OperationRow.state.in_(UNFINISHED)
    )
    here: Any = InstanceRow.select(InstanceRow.uuid).where(
        InstanceRow.host == host, InstanceRow.deleted_at.is_null(), InstanceRow.uuid.not_in(deleting)
    )
    return [
        (uuid, networks.affected_networks(uuid), _end(context, uuid, host))
        for (uuid,) in list(here.limit(AT_ONCE).tuples())
    ]


def _end(context: OperationContext, uuid: str, host: str) -> bool:
    """Whether the server is on no host now."""
    date = datetime.datetime.now(datetime.UTC).date().isoformat()
    message = f"host {host} left the cluster on {date}, its guests were removed"
    supersede(uuid, by=f"{host}, which left the cluster")
    raise_generation(uuid)
    start_permission.withdraw(uuid)
    record_fault(uuid, message, host)
    row = InstanceRow.known("uuid", uuid)
    if _revert(row, host):
        return False
    migrations.leave_other_hosts(uuid, context.scheduler)
    server_snapshots.mark_lost(uuid)
    claims.free(uuid)
    networks.bind(uuid, None)
    shelved = row.shelved_image_id or row.shown_spec.shelved  # then its disk is elsewhere, and nothing is lost
    if not shelved and row.shown_spec.root_volume and row.launched_at:
        shelved = mappings.root_of(uuid).host != host
        set_instance(uuid, spec=replace(row.spec, shelved=shelved, rescue=None))
    is_soft_deleted = row.vm_state == VmState.SOFT_DELETED
    preserved = VmState.SOFT_DELETED if is_soft_deleted else VmState.SHELVED_OFFLOADED
    set_instance(
        uuid,
        vm_state=preserved if shelved else VmState.ERROR,
        task_state=None,
        power_state=PowerState.NOSTATE,
        host=None,
        node=None,
        admin_password=None,
    )
    if is_soft_deleted and not shelved:
        # The server cannot be restored any more, but its owner may still want the volumes that are on other hosts.
        for attachment in VolumeAttachmentRow.where("server_id = ?", uuid):
            if VolumeRow.known("id", attachment.volume_id).host != host:
                VolumeAttachmentRow.change({"id": attachment.id}, delete_on_termination=False)
        server_actions.begin("forceDelete", uuid, server_actions.system_context(row))
    return True


def _revert(row: InstanceRow, host: str) -> bool:
    """Where it came from another host and that is not confirmed, it is that one's again, stopped."""
    uuid, migration = row.uuid, instances.unconfirmed_migration(row.uuid)
    held = ClaimRow.get_or_none(instance_uuid=uuid, purpose=claims.MOVE)
    if migration is None or held is None or held.host == host:
        return False
    migrations.arrive(row, held.host)
    claims.free(uuid, host)
    networks.drop_binding(uuid, host)
    migrations.set_status(migration.uuid, "reverted")
    set_instance(
        uuid,
        vm_state=row.vm_state if row.vm_state == VmState.SOFT_DELETED else VmState.STOPPED,
        task_state=None,
        **spec_columns(replace(row.spec, flavor=migration.old_flavor, disk=migration.old_disk)),
    )
    return True


def _lose_volumes(host: str) -> None:
    """In a transaction: those that it kept go with it. They are in no pool, and can only be deleted."""
    kept = VolumeRow.select(VolumeRow.id).where(VolumeRow.host == host)
    VolumeExportRow.delete().where(VolumeExportRow.volume_id.in_(kept)).execute()
    for snapshot in list(VolumeSnapshotRow.select().where(VolumeSnapshotRow.volume_id.in_(kept))):
        work.change(snapshot, status="error")
    for volume in VolumeRow.where("host = ?", host):
        work.change(volume, status="error", host=None, backend=None)
        outcome = "the LUN must be managed again" if volume.lun else "its data is lost"
        messages.record(volume, "keep volume", f"The volume's host has left the cluster, and {outcome}.")


def _forget(host: str) -> None:
    """In a transaction: the host is none any more; whoever joins under its name starts over."""
    for aggregate in AggregateRow.select():
        if host in aggregate.hosts:
            aggregate.hosts = [other for other in aggregate.hosts if other != host]
            aggregate.save()
    for claim in list(ClaimRow.select().where(ClaimRow.host == host, ClaimRow.purpose == claims.MOVE)):
        claims.free(claim.instance_uuid, host)
        networks.drop_binding(claim.instance_uuid, host)
    for share in shares.ShareRow.where("host = ?", host):
        shares.withdraw(share)
    networks.forget_host(host)
    allocations.forget_host(host)
    vpns.forget_host(host)
    volumes.forget_host(host)
    exposure.remove_all("host", host)
    privacy.remember(host)
    HostRow.delete().where(HostRow.host == host).execute()
    DeferredCallRow.delete().where(DeferredCallRow.host == host).execute()
    notify(Topic.HOSTS)
