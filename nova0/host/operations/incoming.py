"""The target of a live migration: it takes a guest from one host, holds it paused, and lets it run only when it is off
there. Whether it ran here is decided under the instance's lock, and is on disk first (`Record.leased`). Decision 38."""

from __future__ import annotations

import logging
import time
from functools import partial

from nova0.host.guests.guests import OFF, Guests
from nova0.host.guests.live_migrations import (
    ARRIVED,
    CONFIG_DRIVE,
    CONTROL,
    MOST_CONFIG_DRIVE_BYTES,
    OFF_HERE,
    Incoming,
)
from nova0.host.guests.records import Record
from nova0.host.operations import disks
from nova0.host.operations.prepare import redefine, remember
from nova0.host.virt.driver import config_drive_name
from nova0.host.virt.live_migration import Receiving
from nova0.mesh.bus import Bus
from nova0.mesh.errors import BadArguments, NotAllowed
from nova0.mesh.streams.stream import Stream
from nova0.mesh.streams.tickets import Ticket
from nova0.objects.errors import DriverError, Stale
from nova0.objects.host import MigrationMode
from nova0.objects.instance import Instance
from nova0.objects.network.connections import TrackedConnection
from nova0.objects.network.topology import NetworkView
from nova0.objects.states import TargetOrder, TargetState
from nova0.system import atomic_file
from nova0.system.crashpoints import crash_point
from nova0.system.threads import offload

LOG = logging.getLogger(__name__)


def prepare(guests: Guests, instance: Instance, networks: list[NetworkView], mode: MigrationMode) -> None:
    """See ComputeAPI.prepare_incoming."""
    uuid, migration = instance.uuid, guests.driver.live_migration()
    with guests.work_on(uuid, instance.generation), disks.file_errors(guests, uuid):
        known, found = guests.records.get(uuid), guests.driver.find(uuid)
        runs = found is not None and found.power_state not in OFF
        if known and known.instance.disk == instance.disk and (runs or known.leased or uuid in guests.incoming):
            return  # this call is late: the guest is coming, or has come
        if runs:
            guests.driver.cut_power(uuid)
        if earlier := guests.incoming.pop(uuid, None):
            earlier.close()
        remember(guests, instance)
        guests.driver.owner().folder(guests.files(uuid))
        if mode.block:
            disk = guests.disk(uuid, instance.disk)
            guests.driver.owner().folder(disk.parent)
            migration.make_disk(instance, disk)
        redefine(guests, instance, networks)
        guests.volumes.connect(guests.record(uuid, instance.generation), instance.volumes)


def offer(guests: Guests, bus: Bus, uuid: str, generation: int, source: str, mode: MigrationMode) -> dict[str, Ticket]:
    """See ComputeAPI.offer_incoming."""
    with guests.work_on(uuid, generation):
        instance = guests.record(uuid, generation).instance
        if instance.generation != generation:
            raise Stale(f"{guests.host}: {uuid} was prepared for generation {instance.generation}, not {generation}")
        incoming = guests.incoming.setdefault(uuid, Incoming(generation, source))
        receiving = Receiving(
            instance=instance,
            disk=guests.disk(uuid, instance.disk),
            mode=mode,
            may_run=lambda: incoming.by_post_copy,
        )
        return {
            name: bus.offer_stream(f"migration {name}", partial(_serve, guests, receiving, incoming, name), peer=source)
            for name in (CONTROL, CONFIG_DRIVE, *guests.driver.live_migration().streams_for(instance))
        }


def end(guests: Guests, uuid: str, generation: int, order: TargetOrder, run: bool) -> TargetState:
    """See ComputeAPI.end_incoming. The streams are closed before the look: of a guest that is not whole then, the
    source will never hear that it is."""
    with guests.work_on(uuid, generation):
        record = guests.records.get(uuid)
        if record is None:
            if guests.info(uuid).power_state not in OFF:
                raise DriverError(f"{guests.host} has a guest {uuid} and no record of it: see `nova0 doctor` there")
            return TargetState.NOTHING
        incoming, migration = guests.incoming.get(uuid), guests.driver.live_migration()
        if incoming and incoming.by_post_copy and incoming.streams:
            raise DriverError(f"{guests.host}: the memory of {uuid} is still being transferred")
        if incoming:
            incoming.close(keep_control=True)
        if record.generation < generation:
            record.generation = generation
            guests.records.keep(record)
        whole = migration.is_whole(uuid)
        if whole and not record.leased and order == TargetOrder.HOLD:
            return TargetState.HELD
        guests.incoming.pop(uuid, None)
        if record.leased and migration.lacks_memory(uuid):
            record.run = False
            guests.records.keep(record)
            guests.driver.cut_power(uuid)
        if record.leased and not (record.run or record.by_person):
            return TargetState.BROKEN
        if record.leased or (whole and order == TargetOrder.RESUME):
            _arrive(guests, record, run)
            return TargetState.ARRIVED
        if guests.driver.find(uuid):
            guests.driver.cut_power(uuid)
        return TargetState.NOTHING


def take_connections(
    guests: Guests, source: str, uuid: str, port_id: str, connections: list[TrackedConnection]
) -> None:
    """Implement ComputeAPI.take_connections."""
    incoming, record = guests.incoming.get(uuid), guests.records.get(uuid)
    port = next((one for one in record.instance.ports if one.id == port_id), None) if record else None
    if incoming is None or incoming.source != source or port is None or port_id in incoming.used:
        raise NotAllowed(f"{guests.host} expects no connections of port {port_id} from {source}")
    incoming.used.add(port_id)
    guests.networks.driver.add_connections(port, connections)


def _serve(guests: Guests, receiving: Receiving, incoming: Incoming, name: str, stream: Stream) -> None:
    instance = receiving.instance
    if not incoming.takes or name in incoming.used:
        raise Stale(f"{guests.host}: the migration of {instance.uuid} no longer accepts the stream {name}")
    incoming.used.add(name)
    incoming.streams[name] = stream
    try:
        with disks.file_errors(guests, instance.uuid):
            if name == CONTROL:
                _await_word(guests, instance.uuid, incoming, receiving.mode, stream)
            elif name == CONFIG_DRIVE:
                _take_config_drive(guests, instance, stream)
            else:
                guests.driver.live_migration().receive(receiving, name, stream)
    finally:
        del incoming.streams[name]


def _await_word(guests: Guests, uuid: str, incoming: Incoming, mode: MigrationMode, stream: Stream) -> None:
    if stream.recv() != OFF_HERE:
        return
    crash_point("host.incoming.told")
    with guests.locks.hold(uuid):
        record = guests.records.get(uuid)
        if record is None or guests.incoming.get(uuid) is not incoming:
            raise Stale(f"{guests.host}: the controller has already ended the migration of {uuid}")
        migration = guests.driver.live_migration()
        if migration.is_whole(uuid):
            _arrive(guests, record, mode.run)
        elif mode.post_copy and incoming.takes and migration.lacks_memory(uuid):
            _record_arrival(guests, record)
            incoming.by_post_copy = True  # its hypervisor resumes it
            _take_frames(guests, record)
        else:
            raise BadArguments(f"{guests.host}: the transfer of {uuid} is incomplete")
    stream.send(ARRIVED)


def _arrive(guests: Guests, record: Record, run: bool) -> None:
    """Asked again it does what a crash has left undone."""
    record.arrived_paused = not run
    _record_arrival(guests, record)
    try:
        guests.driver.live_migration().resume(record.uuid, run)
    except DriverError as error:
        guests.driver.find(record.uuid)  # raises where the hypervisor is away: then this is asked again
        LOG.error("%s; the guest now belongs to this host anyway, and its actual state is reported", error.message)
    _take_frames(guests, record)


def _record_arrival(guests: Guests, record: Record) -> None:
    if not record.leased:
        record.leased, record.run, record.started_at = True, True, time.time()
        try:
            guests.records.keep(record)
        except Exception:
            record.leased = record.run = False
            raise
    crash_point("host.incoming.recorded")


def _take_frames(guests: Guests, record: Record) -> None:
    for port in record.instance.ports:
        guests.networks.redirect(port, guests.driver.tunnel_address)


def _take_config_drive(guests: Guests, instance: Instance, stream: Stream) -> None:
    """The guest may have it mounted, so it gets the very bytes that it had."""
    content = bytearray()
    for piece in stream:
        content += piece
        if len(content) > MOST_CONFIG_DRIVE_BYTES or not instance.config_drive:
            raise BadArguments(f"{guests.host}: {instance.uuid} has no config drive of that size")
    if content:
        with guests.work_on(instance.uuid, instance.generation):
            aside = disks.transfer(guests, instance.uuid, instance.disk)
            offload(atomic_file.write, aside, bytes(content))
            guests.driver.owner().file(aside)
            offload(atomic_file.move, aside, guests.files(instance.uuid) / config_drive_name(instance.disk))
