"""What hosts tell of themselves and their guests, and what the store makes of it."""

from __future__ import annotations

import dataclasses
import logging
from contextlib import suppress
from enum import Enum, auto
from typing import Any

import msgspec
from peewee import fn

from nova0.controller.compute import migrations
from nova0.controller.compute.hosts import exits, kept_copies, outdated_servers
from nova0.controller.conductor import instance_actions, kinds
from nova0.controller.db.activity import records
from nova0.controller.db.activity.subjects import Subject
from nova0.controller.db.activity.table import LOCAL
from nova0.controller.db.base_table import now
from nova0.controller.db.changes.batch import ADMINS
from nova0.controller.db.changes.publication import publish
from nova0.controller.db.compute_tables import ActionRow, ClaimRow, HostRow, InstanceRow, PastInstanceRow
from nova0.controller.db.operation_tables import UNDER_WAY, OperationRow
from nova0.controller.db.store import Topic, after_commit, notify
from nova0.controller.errors import ApiError
from nova0.controller.hosts import deferred_calls
from nova0.controller.network import facade as networks
from nova0.controller.scheduler.hosts import capacity, claims
from nova0.controller.servers import instances, server_actions
from nova0.controller.servers.server_actions import system_context
from nova0.objects.fields import STRIDE
from nova0.objects.host import GuestInfo, HostState, LocalAction, UnassignedGuest
from nova0.objects.instance import disk_on
from nova0.objects.states import AT_ITS_HOST, GUEST_POWERED_OFF, START_PENDING, PowerState, TaskState, VmState

log = logging.getLogger(__name__)

STOPPED_BY_GUEST = "the server stopped by itself"  # EC2 recognizes stored actions by this text.
MOST_NAMED = 8  # guests in one line of the log
KEPT_S = 3600.0
HIGHEST_ADOPTED = 1 << 30  # a generation that a host names must leave room to count on


class Reported(Enum):
    NEW = auto()
    CHANGED = auto()
    SAME = auto()


def host_reported(state: HostState) -> Reported:
    """In a transaction: keep a host's capacity; a host never seen becomes one. What says nothing new is written once
    in KEPT_S, for `updated_at`: an idle cloud writes nothing."""
    known = HostRow.one("host", state.host)
    text = msgspec.json.encode(state)
    reported = msgspec.json.decode(text)
    same = known is not None and known.state == reported
    if known is not None and same and 0 <= now() - known.updated_at < KEPT_S:
        return Reported.SAME
    columns: dict[str, Any] = {
        "state": msgspec.to_builtins(state),
        "vcpus": state.vcpus,
        "memory_mb": state.memory_mb,
        "disk_gb": state.disk_gb,
        "service_version": state.service_version,
        "updated_at": now(),
    }
    if known is None:
        HostRow.create(host=state.host, **columns)
        records.add("host.join", Subject("host", name=state.host))
        return Reported.NEW
    if any(known.state.get(name) != columns["state"][name] for name in capacity.FIELDS):
        columns["generation"] = known.generation + 1
    if known.state | {"metrics": None} != reported | {"metrics": None}:  # its load shows nowhere, and is never still
        publish("hosts", ADMINS)
        exits.publish_changes(state.host, known.state.get("exits", {}), reported["exits"])
    HostRow.change({"host": state.host}, **{name: new for name, new in columns.items() if getattr(known, name) != new})
    return Reported.SAME if same else Reported.CHANGED


def differing(host: str, guests: list[GuestInfo]) -> list[GuestInfo]:
    """In a transaction: those of a host's guests that are not where and as the store has them: for `reconcile_guests`.
    Every host tells of all its guests each minute, and nearly always there are none."""
    columns: Any = InstanceRow.select(
        InstanceRow.uuid, InstanceRow.host, InstanceRow.vm_state, InstanceRow.power_state, InstanceRow.generation
    ).where(InstanceRow.uuid.in_([guest.uuid for guest in guests]))
    reported = {guest.uuid: guest.generation for guest in guests}
    known = {uuid: tuple(state) for uuid, *state, generation in columns.tuples() if generation >= reported[uuid]}
    here = {(host, *kind.rests) for kind in kinds.server_kinds().values() if kind.rests}
    return [guest for guest in guests if known.get(guest.uuid) not in here or known[guest.uuid][2] != guest.power_state]


def last_operations(host: str, uuids: list[str]) -> dict[str, float | None]:
    """In a transaction: of those servers that are placed on this host and ever had an operation, when the last one
    ended; None while one is under way. A report may be from before it."""
    table = OperationRow
    here = InstanceRow.select(InstanceRow.uuid).where(InstanceRow.uuid.in_(uuids), InstanceRow.host == host)
    under_way = fn.COUNT(table.id).filter(table.state.in_(UNDER_WAY))
    found: Any = table.select(table.subject, fn.MAX(table.finished_at), under_way).where(table.subject.in_(here))
    return {uuid: None if busy else ended or 0.0 for uuid, ended, busy in found.group_by(table.subject).tuples()}


def absent(host: str, guests: list[GuestInfo]) -> list[str]:
    """In a transaction: the servers that the store places on a host, which told of no such guest: for `missing`."""
    there = (InstanceRow.host == host) & InstanceRow.deleted_at.is_null() & InstanceRow.task_state.is_null()
    seen = {guest.uuid for guest in guests}
    query: Any = InstanceRow.select(InstanceRow.uuid).where(there, InstanceRow.power_state != PowerState.NOSTATE)
    return [uuid for (uuid,) in query.tuples() if uuid not in seen]


def missing(host: str, uuids: list[str]) -> None:
    """In a transaction: note that these servers are not on their host."""
    for uuid in uuids:
        row = InstanceRow.one("uuid", uuid)
        if row is None or row.host != host or row.deleted_at is not None or row.task_state is not None:
            continue
        if not _busy(uuid):
            _missing(row)


def reconcile(host: str, guests: list[GuestInfo]) -> list[UnassignedGuest]:
    """In a transaction: hold a host's guests against the store. Returns those it must remove: deleted or
    placed elsewhere, unless an operation is at work on them. Power states are taken up."""
    unassigned = []
    unknown = []
    for guest in guests:
        row = _known(guest.uuid)
        if row is None:
            # What was deleted is remembered: this store never knew it, and so may be the wrong or an old one.
            unknown.append(guest.uuid)
            continue
        if isinstance(row, PastInstanceRow) or row.host != host:
            if _busy(guest.uuid) or _is_still_needed(row, host):
                continue
            is_first = not disk_on("", guest.disk)  # as a boot leaves it that went on elsewhere
            if (
                isinstance(row, InstanceRow)
                and row.deleted_at is None
                and not is_first
                and guest.disk != row.shown_spec.disk
            ):
                # A move cleans up by debts. Without one, it has moved there since the backup that this store is from.
                if not deferred_calls.of_server(guest.uuid):
                    unknown.append(guest.uuid)
                    if not outdated_servers.is_marked(guest.uuid):
                        outdated_servers.mark(guest.uuid)
            else:
                unassigned.append(_unassigned(row))
            continue
        if row.deleted_at is not None and not server_actions.unfinished(row.uuid):  # Only a manual edit causes this.
            message = "server %s is marked as deleted but is still assigned to %s: keeping its guest and its disks"
            _log(logging.WARNING, message, row.uuid, host)
        if row.generation < guest.generation <= HIGHEST_ADOPTED and not _busy(guest.uuid):
            _catch_up(row, guest)
        power_reported(row, guest.power_state, guest.reason, guest.by_person)
    if unknown:
        _log(
            logging.WARNING,
            "%s has %d guests that are not in the database; ignoring them: %s%s",
            *(host, len(unknown), ", ".join(unknown[:MOST_NAMED]), ", ..." if len(unknown) > MOST_NAMED else ""),
        )
    return unassigned


def _catch_up(row: InstanceRow, guest: GuestInfo) -> None:
    """Its own host is ahead, so this store is from a backup, and all its calls would be stale."""
    _log(logging.WARNING, "server %s has a newer state on %s than in the database", row.uuid, row.host)
    outdated_servers.mark(row.uuid)
    if guest.generation // STRIDE > row.generation // STRIDE:
        if migration := instances.unconfirmed_migration(row.uuid):  # whose old disk may be the only one by now
            migrations.set_status(migration.uuid, "error")
            claims.free(row.uuid, migration.source_compute, claims.MOVE)
            notify(Topic.HOSTS, migration.source_compute)
            if migration.source_compute != row.host:
                networks.drop_binding(row.uuid, migration.source_compute)
            InstanceRow.change({"uuid": row.uuid, "vm_state": VmState.RESIZED}, vm_state=migration.old_vm_state)
        InstanceRow.change({"uuid": row.uuid}, spec=msgspec.structs.replace(row.spec, disk=guest.disk))
    InstanceRow.change({"uuid": row.uuid}, generation=guest.generation)


def still_unassigned(host: str, uuid: str) -> UnassignedGuest | None:
    """In a transaction: what is to be said of that guest now; None when it is the host's again, or at work on."""
    row = _known(uuid)
    if row is None or (isinstance(row, InstanceRow) and row.host == host) or _busy(uuid) or _is_still_needed(row, host):
        return None
    return _unassigned(row)


def _is_still_needed(row: InstanceRow | PastInstanceRow, host: str) -> bool:
    """Return whether a server that is placed elsewhere still needs its guest on `host`.

    It does while a move can be reverted, and while an administrator has to choose between conflicting copies."""
    here = (ClaimRow.instance_uuid == row.uuid) & (ClaimRow.host == host)
    return row.deleted_at is None and (ClaimRow.select().where(here).exists() or kept_copies.is_kept(row.uuid, host))


def _known(uuid: str) -> InstanceRow | PastInstanceRow | None:
    """The server's row, or what stays of one that was deleted so long ago that its row has aged out."""
    return InstanceRow.one("uuid", uuid) or PastInstanceRow.one("uuid", uuid)


def _unassigned(row: InstanceRow | PastInstanceRow) -> UnassignedGuest:
    reason = "moved" if row.deleted_at is None else "deleted"
    return UnassignedGuest(uuid=row.uuid, reason=reason, generation=row.generation)


def power_reported(row: InstanceRow, power_state: int, reason: str = "", by_person: bool = False) -> None:
    """In a transaction: a guest was found in a power state, for that reason. The store's wish decides what follows: a
    guest that stopped or was paused by itself is STOPPED or PAUSED; one that runs though it should not is stopped,
    unless a person at its host wished it (`by_person`); nothing is started. Each is an action of its server, whose
    message is the reason."""
    if row.vm_state == VmState.ACTIVE and row.power_state == power_state == PowerState.RUNNING:
        return  # as nearly always
    if row.task_state is not None or row.deleted_at is not None or _busy(row.uuid):
        return
    if any(debt.host == row.host and debt.method in ("start", "stop") for debt in deferred_calls.of_server(row.uuid)):
        return
    if row.power_state != power_state:
        InstanceRow.update(power_state=power_state).where(InstanceRow.uuid == row.uuid).execute()
    gone = power_state in (PowerState.SHUTDOWN, PowerState.CRASHED)
    if row.vm_state == VmState.ACTIVE and reason.startswith(START_PENDING):  # Its host still needs permission to start.
        if row.power_state != power_state:
            _happened("start", row, reason)
    elif row.vm_state in (VmState.ACTIVE, VmState.PAUSED, VmState.SUSPENDED) and gone:
        _log(logging.INFO, "server %s stopped on %s: %s", row.uuid, row.host, reason or "no reason was reported")
        InstanceRow.update(vm_state=VmState.STOPPED, updated_at=now()).where(InstanceRow.uuid == row.uuid).execute()
        if not by_person:  # else its host's journal has it
            is_usual = reason in ("", GUEST_POWERED_OFF)
            _happened("stop", row, f"{STOPPED_BY_GUEST} on {row.host}" if is_usual else reason)
        if reason == GUEST_POWERED_OFF and row.shown_spec.delete_on_shutdown and not row.locked_by:
            with suppress(ApiError):  # The server then stays stopped.
                server_actions.begin("forceDelete", row.uuid, system_context(row))
    elif row.vm_state == VmState.STOPPED and power_state == PowerState.RUNNING and by_person:
        InstanceRow.update(vm_state=VmState.ACTIVE, updated_at=now()).where(InstanceRow.uuid == row.uuid).execute()
    elif row.vm_state == VmState.STOPPED and power_state == PowerState.RUNNING:
        _log(logging.WARNING, "server %s runs on %s though it should be stopped: stopping it", row.uuid, row.host)
        InstanceRow.update(task_state=TaskState.POWERING_OFF).where(InstanceRow.uuid == row.uuid).execute()
        instance_actions.begin("stop", row.uuid, system_context(row), {"shutdown_timeout_s": 0})
    elif row.vm_state in (VmState.SOFT_DELETED, VmState.SHELVED) and power_state in (
        PowerState.RUNNING,
        PowerState.PAUSED,
        PowerState.SUSPENDED,
    ):
        deferred_calls.enqueue(str(row.host)).stop(row.uuid, row.generation, 0.0)
    elif row.vm_state in (VmState.ACTIVE, VmState.PAUSED) and power_state == PowerState.SUSPENDED:
        InstanceRow.change({"uuid": row.uuid}, vm_state=VmState.SUSPENDED, updated_at=now())
        _happened("suspend", row, f"the server is suspended on {row.host}: resume it")
    elif row.vm_state in (VmState.PAUSED, VmState.SUSPENDED) and power_state == PowerState.RUNNING:
        InstanceRow.update(vm_state=VmState.ACTIVE, updated_at=now()).where(InstanceRow.uuid == row.uuid).execute()
        _happened(
            "unpause" if row.vm_state == VmState.PAUSED else "resume", row, f"the server is running again on {row.host}"
        )
    elif row.vm_state in (VmState.ACTIVE, VmState.SUSPENDED) and power_state == PowerState.PAUSED:
        reason = reason or f"the server was paused unexpectedly on {row.host}: unpause it"
        _log(logging.WARNING, "server %s: %s", row.uuid, reason)
        InstanceRow.update(vm_state=VmState.PAUSED, updated_at=now()).where(InstanceRow.uuid == row.uuid).execute()
        _happened("pause", row, reason)


def replay(row: InstanceRow, actions: list[LocalAction]) -> None:
    """In a transaction: what persons did at the server's host. Their times are that host's, as far as they can be."""
    for one in actions:
        context = dataclasses.replace(system_context(row), request_id=f"req-{one.id}")
        if not ActionRow.get_or_none(request_id=context.request_id, instance_uuid=row.uuid):
            recorded = instance_actions.record_action(one.action, row.uuid, context, finished=True)
            done = {"start": "started", "stop": "stopped", "reboot": "rebooted"}[one.action]
            at = min(max(one.at, row.created_at), now())
            message = f"{row.host}: an operator {done} the server directly on the host"
            ActionRow.change({"id": recorded.id}, message=message, start_time=at, finish_time=at)
            subject, actor = Subject("server", row.uuid, row.name, row.project_id), records.Actor(LOCAL, str(row.host))
            records.add(f"server.{one.action}", subject, actor=actor, request_id=context.request_id, started_at=at)


def _happened(action: str, row: InstanceRow, message: str) -> None:
    recorded = instance_actions.record_action(action, row.uuid, system_context(row), finished=True)
    ActionRow.change({"id": recorded.id}, message=message[:255])


def _missing(row: InstanceRow) -> None:
    if row.vm_state in AT_ITS_HOST and row.power_state != PowerState.NOSTATE:
        _log(logging.WARNING, "server %s should be on %s, but that host has no such guest", row.uuid, row.host)
        InstanceRow.update(power_state=PowerState.NOSTATE).where(InstanceRow.uuid == row.uuid).execute()


def _busy(uuid: str) -> bool:
    return OperationRow.select().where(OperationRow.subject == uuid, OperationRow.state.in_(UNDER_WAY)).exists()


def _log(level: int, *line: Any) -> None:
    after_commit(lambda: log.log(level, *line))
