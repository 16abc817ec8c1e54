"""Implements the snapshot methods of ComputeAPI, which documents them."""

from __future__ import annotations

import logging
from contextlib import ExitStack
from functools import partial

import gevent

from nova0.host.disk import file_server
from nova0.host.guests.guests import OFF, Guests
from nova0.host.guests.quiescing import quiesce
from nova0.host.guests.records import Record, checked_uuid
from nova0.host.operations.disks import file_errors, transfer
from nova0.host.operations.prepare import remember
from nova0.host.operations.start import define_again
from nova0.mesh.errors import MeshError
from nova0.mesh.streams.files import FileOffer, Files
from nova0.mesh.streams.offers import fetch_offered
from nova0.objects.backup import ROOT_DEVICE
from nova0.objects.devices import FirmwareState
from nova0.objects.errors import DriverError, Stale
from nova0.objects.instance import Instance, blank_prefix
from nova0.objects.states import PowerState

LOG = logging.getLogger(__name__)
MAX_HOLD_S = 60.0
LATER_WRITES_BYTES = 256 << 20  # After a snapshot, even overwriting data needs new space.


def names(guests: Guests, uuid: str, generation: int) -> list[str]:
    with guests.work_on(uuid, generation), file_errors(guests, uuid):
        record = guests.records.get(uuid)
        return sorted(guests.snapshots(record.instance).names()) if record else []


def create(guests: Guests, uuid: str, generation: int, disk: str, snapshot: str, hold: bool) -> FirmwareState:
    with guests.work_on(uuid, generation), file_errors(guests, uuid), ExitStack() as prepared, ExitStack() as quiesced:
        record = _current(guests, uuid, generation, disk)
        instance, snapshots, firmware = record.instance, guests.snapshots(record.instance), FirmwareState()
        files = instance.local_disks(disk)
        disks = {name: guests.disk(uuid, files[device]) for device, name in instance.local_disks(snapshot).items()}
        for one in disks.values():
            file_server.require_space("a snapshot", one.parent, LATER_WRITES_BYTES)
        record.snapshots[snapshot] = sorted(guests.image_ids(instance))
        guests.records.keep(record)
        for name in disks:  # An interrupted attempt belongs to another instant.
            snapshots.delete(name)
        if disks:
            check = partial(guests.check, uuid, generation)
            prepared.enter_context(guests.driver.prepare_copy(instance, list(disks.values()), check))
        quiesce(guests, instance, hold, quiesced)
        if disks:
            snapshots.create(disks)
        if instance.devices.keeps_state:
            firmware = guests.driver.read_firmware_state(instance, disk)
        if hold:
            quiesced.pop_all()
            _cancel_timeout(guests, uuid)
            guests.holds[uuid] = gevent.spawn_later(MAX_HOLD_S, _expire, guests, uuid, generation)
        return firmware


def end_hold(guests: Guests, uuid: str, generation: int) -> bool:
    _cancel_timeout(guests, uuid)
    try:
        with guests.work_on(uuid, generation):
            found = guests.driver.find(uuid)
            if found is None or found.power_state not in (PowerState.PAUSED, PowerState.RUNNING):
                return False
            if is_held := found.power_state == PowerState.PAUSED:
                guests.lease.check(uuid)
                guests.driver.unpause(uuid)
            guests.volumes.thaw(uuid)
            return is_held
    finally:
        guests.paused_for_backup.discard(uuid)


def restore(guests: Guests, uuid: str, generation: int, disk: str, disks: dict[str, str]) -> None:
    with guests.work_on(uuid, generation), file_errors(guests, uuid):
        record = _current(guests, uuid, generation, disk)
        if guests.info(uuid).power_state not in OFF or record.leased:
            raise DriverError(f"{guests.host}: server {uuid} was started during the restore: restore it again")
        instance = record.instance
        sizes = {one.device: one.size_mb // 1024 for one in instance.ephemeral_disks}
        for device, id in instance.local_disks(disk).items():
            if device in disks:
                size_gb = sizes.get(device, instance.flavor.root_gb)
                guests.snapshots(instance).restore(disks[device], guests.disk(uuid, id), size_gb)


def delete(guests: Guests, uuid: str, generation: int, snapshot: str) -> None:
    with guests.locks.hold(checked_uuid(uuid)), file_errors(guests, uuid):
        if guests.records.get(uuid) is None or guests.driver.find(uuid) is None:
            return
        record = guests.record(uuid, generation)  # A late `create` is stale from now on.
        snapshots = guests.snapshots(record.instance)
        for name in {snapshot, *(one for one in snapshots.names() if one.startswith(blank_prefix(snapshot)))}:
            snapshots.delete(name)
        record.snapshots.pop(snapshot, None)
        guests.records.keep(record)


def receive(guests: Guests, files: Files, instance: Instance, device: str, name: str, offer: FileOffer) -> None:
    uuid, driver = instance.uuid, guests.driver.for_server(instance)
    with guests.work_on(uuid, instance.generation), file_errors(guests, uuid):
        snapshots, copy = guests.snapshots(instance), transfer(guests, uuid, name)
        remember(guests, instance)
        if name in snapshots.names():
            return
        if not copy.exists():
            fetch_offered(files, offer, copy, lambda done, size: guests.check(uuid, instance.generation))
        driver.owner().file(copy)
        driver.grow_disk(copy, 0)
        for directory in snapshots.directories:
            driver.owner().folder(directory)
        snapshots.receive(name, copy, snapshots.directories[-1 if device == ROOT_DEVICE else 0])


def _current(guests: Guests, uuid: str, generation: int, disk: str) -> Record:
    """Return the server's record. After a rollback, a stopped guest may first have to be defined again."""
    if guests.record(uuid, generation).instance.disk != disk and guests.info(uuid).power_state in OFF:
        define_again(guests, uuid, generation)
    if (record := guests.record(uuid, generation)).instance.disk != disk:
        raise Stale(f"{guests.host}: server {uuid} is no longer defined with the disk {disk}")
    return record


def _cancel_timeout(guests: Guests, uuid: str) -> None:
    if (timeout := guests.holds.pop(uuid, None)) not in (None, gevent.getcurrent()):
        gevent.kill(timeout)


def _expire(guests: Guests, uuid: str, generation: int) -> None:
    try:
        end_hold(guests, uuid, generation)
    except MeshError as error:
        LOG.error("%s: server %s may still be paused for a snapshot: %s", guests.host, uuid, error.message)
