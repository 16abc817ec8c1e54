"""Remove an instance from this host: tombstone, guest, taps, disks, metadata. Repeatable at every point.

The tombstone comes first: from then on no late call can bring the instance back, and a restart knows
what is still to be removed.
"""

from __future__ import annotations

import shutil
from contextlib import suppress

from nova0.host.guests.guests import Guests
from nova0.host.guests.records import checked_uuid
from nova0.host.operations import instant
from nova0.objects.errors import DriverError, InstanceNotFound, NetworkError, NotSupported, Stale, VolumeError
from nova0.objects.fields import STRIDE
from nova0.objects.instance import storage_of
from nova0.system.crashpoints import crash_point
from nova0.system.threads import offload


def delete(guests: Guests, uuid: str, generation: int) -> None:
    """See ComputeAPI.delete."""
    checked_uuid(uuid)
    if guests.records.get(uuid) is None:  # it was deleted here later than a restored store knows
        generation = max(generation, guests.records.deleted_at_generation(uuid))
    _refuse_older(guests, uuid, generation)
    if (record := guests.records.get(uuid)) and record.generation // STRIDE < generation // STRIDE:
        _abandon_volumes(guests, uuid)  # The server has a newer guest on another host.
    with guests.overtaking(uuid, generation), guests.locks.hold(uuid):
        _refuse_older(guests, uuid, generation)
        guests.records.add_tombstone(uuid, generation)
        crash_point("host.delete.tombstoned")
        remove(guests, uuid)
        crash_point("host.delete.removed")


def remove(guests: Guests, uuid: str) -> None:
    """The effects, for an instance with a tombstone; the caller holds the lock. What cannot be unplugged keeps its
    record, so that the next attempt (a repeated delete, a restart) finds it. Raises DriverError."""
    record = guests.records.get(uuid)
    ports = record.instance.ports if record else ()
    if coming := guests.incoming.pop(uuid, None):
        coming.close()
    guests.outgoing.pop(uuid, None)
    guests.driver.remove(uuid)  # raises: nothing is taken from under a guest that may still run
    instant.forget(guests.driver, uuid)
    guests.powered_off.discard(uuid)
    failed: list[str] = []
    try:
        if record:
            guests.volumes.disconnect(record)
    except VolumeError as error:
        failed.append(error.message)
    for port in ports:
        try:
            guests.unplug(uuid, port.id)
        except NetworkError as error:
            failed.append(error.message)
    files = guests.files(uuid)
    try:
        for copy in guests.transfers.glob(f"{uuid}-*"):
            offload(copy.unlink)
        if files.exists():
            offload(shutil.rmtree, files)
    except OSError as error:
        failed.append(f"{guests.host}: cannot delete the disks of {uuid}: {error}: remove {files} by hand")
    if guests.shared.id or (record and storage_of(record.instance.disk)):
        try:
            if record:
                guests.disk(uuid, record.instance.disk)  # raises where that storage is not this host's any more
            guests.shared.remove(uuid)
        except (OSError, DriverError) as error:
            if record and any(map(storage_of, (record.instance.disk, *record.bases))):  # else it has nothing there
                failed.append(
                    getattr(error, "message", f"{guests.host}: cannot delete the shared disks of {uuid}: {error}")
                )
    if failed:
        raise DriverError("; ".join(failed))
    guests.records.drop(uuid)
    guests.unassigned.gone(uuid)
    try:
        guests.networks.forget_unused({port.network_id for port in ports})
    except NetworkError:
        guests.networks.refresh_soon()  # the keeper compares with the store and tries again


def remove_unassigned(guests: Guests, uuid: str, generation: int) -> None:
    """What was unassigned when this generation was reported to the store; left alone if it has grown since."""
    if (record := guests.records.get(uuid)) and record.generation <= generation:
        _abandon_volumes(guests, uuid)
    with guests.overtaking(uuid, generation), guests.locks.hold(uuid):
        if guests.records.highest(uuid) <= generation:
            guests.records.add_tombstone(uuid, max(generation, 1))
            remove(guests, uuid)


def _abandon_volumes(guests: Guests, uuid: str) -> None:
    """Fail the I/O of a guest that has lost its volumes. Call this without its lock, whose holder may wait too."""
    with suppress(NotSupported, InstanceNotFound):
        guests.volumes.driver_of(uuid).abandon(uuid)


def _refuse_older(guests: Guests, uuid: str, generation: int) -> None:
    known = guests.records.highest(uuid)
    if generation < known:
        raise Stale(
            f"{guests.host}: cannot delete {uuid}: generation {generation} was superseded by generation {known}",
            known=known,
        )
