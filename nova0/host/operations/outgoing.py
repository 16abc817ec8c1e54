"""The source of a live migration: it sends its guest, and tells the target when the guest is off here. From its
beginning until the guest is known to stay, no person here can start it. Decision 38."""

from __future__ import annotations

import logging
import time
from contextlib import ExitStack, suppress
from dataclasses import dataclass

import gevent
from msgspec.structs import replace
from oslo_config import cfg

from nova0.config import CONF, declare
from nova0.host.guests.guests import Guests
from nova0.host.guests.live_migrations import (
    ARRIVED,
    CONFIG_DRIVE,
    CONTROL,
    MOST_CONFIG_DRIVE_BYTES,
    OFF_HERE,
    Outgoing,
)
from nova0.host.guests.records import Record, checked_uuid
from nova0.host.operations.disks import file_errors
from nova0.host.virt.driver import config_drive_name
from nova0.host.virt.live_migration import Sending
from nova0.mesh.bus import Bus
from nova0.mesh.errors import BadArguments, CallTimeout, MeshError, StreamBroken, StreamRefused, Unreachable
from nova0.mesh.streams.stream import Stream
from nova0.mesh.streams.tickets import Ticket
from nova0.mesh.surface import Role
from nova0.objects.errors import DriverError
from nova0.objects.fields import one_line
from nova0.objects.host import MigrationMode, MigrationProgress
from nova0.objects.states import MigrationWish, PowerState, SourceState
from nova0.rpcapi.compute import ComputeAPI
from nova0.system.crashpoints import crash_point
from nova0.system.threads import offload

LOG = logging.getLogger(__name__)
WATCH_S = 0.5
ANSWER_S = 10.0  # for the target to take the config drive, and to say that the guest runs
GIB = 1 << 30
_CUTS = (StreamBroken, StreamRefused, Unreachable, CallTimeout)

declare(
    [
        cfg.IntOpt(
            "live_migration_completion_timeout",
            default=800,
            min=0,
            help="Live migration timeout, in seconds per GiB of memory and disk (counted as at least 2 GiB). 0: no "
            "limit.",
        ),
        cfg.StrOpt(
            "live_migration_timeout_action",
            default="abort",
            choices=["abort", "force_complete"],
            help="Action when a live migration times out. force_complete pauses the guest until the migration "
            "finishes.",
        ),
    ],
    group="libvirt",
)


@dataclass(frozen=True)
class Target:
    """The host that a guest goes to."""

    bus: Bus
    host: str
    tunnel_address: str
    tickets: dict[str, Ticket]

    def open(self, name: str) -> Stream:
        if name not in self.tickets:
            raise BadArguments(
                f"{self.host} offers no stream {name}: check that both hosts use the same driver and nova0 version"
            )
        return self.bus.open_stream(self.tickets[name], of=self.host, roles=(Role.HOST,))


def begin(guests: Guests, uuid: str, generation: int, target: Target, mode: MigrationMode) -> None:
    """See ComputeAPI.begin_outgoing."""
    guests.driver.live_migration()
    if _of(guests, uuid, generation):
        return
    with guests.work_on(uuid, generation):
        record = guests.record(uuid, generation)
        if _of(guests, uuid, generation):
            return
        state = guests.info(uuid).power_state
        if state not in (PowerState.RUNNING, PowerState.PAUSED):
            raise DriverError(f"{guests.host}: guest {uuid} is not running: start it, or use cold migration")
        if state == PowerState.PAUSED and record.arrived_paused:
            # Before version 10, QEMU aborts a second migration unless a resume has activated the guest's disks.
            guests.lease.check(uuid)
            guests.driver.unpause(uuid)
            guests.driver.pause(uuid)
            record.arrived_paused = False
        record.leased = False
        guests.records.keep(record)
        outgoing = guests.outgoing[uuid] = Outgoing(generation)
        mode = replace(mode, run=state == PowerState.RUNNING)
        outgoing.sending = gevent.spawn(_send, guests, record, outgoing, target, mode)


def watch(guests: Guests, uuid: str, generation: int, wish: MigrationWish) -> MigrationProgress:
    """See ComputeAPI.watch_outgoing."""
    outgoing = _of(guests, uuid, generation)
    if outgoing is None:
        why = f"nova0 on {guests.host} restarted during the migration"
        return MigrationProgress(ended=True, error=why, cut=True)
    outgoing.wish = wish or outgoing.wish
    outgoing.sending.join(WATCH_S)
    return replace(outgoing.progress, ended=outgoing.sending.dead)


def end(guests: Guests, uuid: str, generation: int, run: bool) -> SourceState:
    """See ComputeAPI.end_outgoing."""
    with guests.overtaking(checked_uuid(uuid), generation), guests.work_on(uuid, generation):
        guests.outgoing.pop(uuid, None)
        record = guests.records.get(uuid)
        if record is None:
            raise DriverError(f"{guests.host} has no record of {uuid}: see `nova0 doctor` there")
        if record.generation < generation:
            record.generation = generation
            guests.records.keep(record)
        return _settle(guests, record, run)


def _of(guests: Guests, uuid: str, generation: int) -> Outgoing | None:
    outgoing = guests.outgoing.get(uuid)
    return outgoing if outgoing and outgoing.generation == generation else None


def _settle(guests: Guests, record: Record, run: bool) -> SourceState:
    state = guests.driver.live_migration().outcome(record.uuid)
    if state == SourceState.RUNS and not record.leased:
        if run:
            guests.driver.unpause(record.uuid)
        record.leased = True
        guests.records.keep(record)
    return state


def _send(guests: Guests, record: Record, outgoing: Outgoing, target: Target, mode: MigrationMode) -> None:
    try:
        with guests.work_on(record.uuid, outgoing.generation):
            try:
                _transfer(guests, record, outgoing, target, mode)
            except Exception:
                _settle(guests, record, mode.run)  # the controller may be away
                raise
            _send_connections(guests, record, target)
    except Exception as error:
        why = getattr(error, "message", "") or f"{guests.host}: {type(error).__name__}: {error}"
        LOG.warning("live migration of %s failed: %s", record.uuid, why, exc_info=not isinstance(error, MeshError))
        outgoing.progress = replace(outgoing.progress, error=one_line(why), cut=isinstance(error, _CUTS))


def _send_connections(guests: Guests, record: Record, target: Target) -> None:
    """Send the conntrack entries after the guest has moved. That adds no downtime, and peers retransmit meanwhile."""
    for port in record.instance.ports:
        try:
            if connections := guests.networks.driver.connections(port):
                target.bus.stub(ComputeAPI, target.host).take_connections(record.uuid, port.id, connections)
        except (MeshError, OSError) as error:
            LOG.warning("the connections of port %s were not moved to %s: %s", port.id, target.host, error)


def _transfer(guests: Guests, record: Record, outgoing: Outgoing, target: Target, mode: MigrationMode) -> None:
    uuid, migration, began = record.uuid, guests.driver.live_migration(), time.monotonic()
    forced, gib = False, 2.0

    def monitor(progress: MigrationProgress) -> None:
        nonlocal forced, gib
        if progress.memory_total or progress.disk_total:  # else its hypervisor is between two phases
            outgoing.progress = progress
        if forced and mode.post_copy:
            outgoing.progress = replace(outgoing.progress, by_post_copy=True)
            return  # there is no way back
        guests.check(uuid, outgoing.generation)
        gib = max(gib, (progress.memory_total + progress.disk_total) / GIB)
        allowed_s = CONF.libvirt.live_migration_completion_timeout * gib
        late = 0 < allowed_s < time.monotonic() - began
        if outgoing.wish == MigrationWish.ABORT:
            raise DriverError("the migration was aborted")
        if forced:
            return
        if outgoing.wish or (late and CONF.libvirt.live_migration_timeout_action == MigrationWish.FORCE_COMPLETE):
            if mode.post_copy:
                forced = migration.start_post_copy(uuid)
            else:
                guests.driver.pause(uuid)
                forced = True
        elif late:
            raise DriverError(
                f"{guests.host}: the migration is not complete after {allowed_s:.0f} s, because the guest writes too "
                "fast or the network is too slow: try again, and force it to complete"
            )

    def off_here() -> None:
        crash_point("host.outgoing.off")
        try:
            with gevent.Timeout(ANSWER_S, StreamBroken(f"{target.host} does not answer")):
                streams[CONTROL].send(OFF_HERE)
                arrived = streams[CONTROL].recv() == ARRIVED
        except MeshError as error:
            LOG.warning(
                "%s: cannot notify %s that %s has left this host, so the controller will: %s",
                guests.host,
                target.host,
                uuid,
                error,
            )
            return
        if arrived:
            for port in record.instance.ports:
                guests.networks.redirect(port, target.tunnel_address)
            # A database that has lost this migration would permit a start after a reboot.
            record.run = record.by_person = False
            with suppress(DriverError):  # The disk is full.
                guests.records.keep(record)

    with ExitStack() as opened, file_errors(guests, uuid):
        streams: dict[str, Stream] = {}
        for name in (CONTROL, CONFIG_DRIVE, *migration.streams_for(record.instance)):
            streams[name] = target.open(name)
            opened.callback(streams[name].close)
        drive = guests.files(uuid) / config_drive_name(record.instance.disk)
        with gevent.Timeout(ANSWER_S, StreamBroken(f"{target.host} did not accept the config drive")):
            if drive.exists():
                streams[CONFIG_DRIVE].send(offload(guests.driver.owner().read, drive, MOST_CONFIG_DRIVE_BYTES))
            streams[CONFIG_DRIVE].finish()
        crash_point("host.outgoing.begun")
        migration.send(
            Sending(
                instance=record.instance,
                disk=guests.disk(uuid, record.instance.disk),
                mode=mode,
                streams={name: streams[name] for name in migration.streams_for(record.instance)},
                monitor=monitor,
                off_here=off_here,
            )
        )
