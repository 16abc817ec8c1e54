"""Start a guest, only with the controller's permission and only within the lease it grants.

A host that is silent is not a host that stopped: without a lease the controller could turn to another
host while this one still starts the guest. The lease counts by this host's monotonic clock, from before
it asked, so that no delay on the way can stretch it.
"""

from __future__ import annotations

import time
from collections.abc import Iterator
from contextlib import contextmanager

from nova0.host.guests.guests import Guests, Progress
from nova0.host.operations import instant, prepare
from nova0.host.virt.driver import Found
from nova0.mesh.errors import Busy, CallTimeout, Unreachable
from nova0.objects.errors import ControllerUnavailable, Stale, StartRefused
from nova0.objects.host import GuestInfo
from nova0.objects.instance import Instance
from nova0.objects.network.topology import NetworkView
from nova0.objects.states import PowerState
from nova0.system.crashpoints import crash_point


def start(guests: Guests, uuid: str, generation: int) -> GuestInfo:
    """See ComputeAPI.start."""
    with guests.work_on(uuid, generation):
        record, found = guests.record(uuid, generation), guests.driver.find(uuid)
        is_held = instant.is_held(guests, record.instance)
        if found is not None and found.power_state in (PowerState.RUNNING, PowerState.PAUSED) and not is_held:
            if found.power_state == PowerState.RUNNING and not (record.run or record.by_person):
                with _asking_controller(guests, uuid):  # Its shutdown has failed. It must resume after a reboot again.
                    guests.conductor().may_start(uuid, generation)
                record.leased = record.run = True
                guests.records.keep(record)
            return guests.info(uuid, found)
        start_with_permission(guests, uuid, generation, found)
        return guests.info(uuid)


def prepare_and_start(guests: Guests, instance: Instance, networks: list[NetworkView], progress: Progress) -> GuestInfo:
    """Prepare and start a new guest. A repeated call does not prepare a guest again that may already have run."""
    uuid, generation = instance.uuid, instance.generation
    with guests.work_on(uuid, generation):
        record = guests.records.get(uuid)
        if not (record and record.leased and record.generation == generation and guests.driver.find(uuid)):
            prepare.prepare(guests, instance, networks, progress)
        return start(guests, uuid, generation)


def start_with_permission(guests: Guests, uuid: str, generation: int, found: Found | None) -> None:
    """Ask, remember, plug, start; the caller holds the lock. A guest that was `found` with an older definition, or with
    none, is first defined as the store has it. Raises StartRefused, Stale, DriverError."""
    with guests.failures.starting(uuid):
        _start(guests, uuid, generation, found)


@contextmanager
def _asking_controller(guests: Guests, uuid: str) -> Iterator[None]:
    try:
        yield
    except (Unreachable, CallTimeout, Busy, ControllerUnavailable) as error:
        raise StartRefused(
            f"{guests.host}: cannot start {uuid}: the controller did not permit it ({error}); nothing was started: "
            "try again when the controller responds",
            unanswered=True,
        ) from error


def _start(guests: Guests, uuid: str, generation: int, found: Found | None) -> None:
    with _asking_controller(guests, uuid):
        if found is None or (found.generation < generation and found.power_state != PowerState.SUSPENDED):
            define_again(guests, uuid, generation)
        _connect_volumes(guests, uuid)
        asked_at = time.monotonic()
        lease_ms = guests.conductor().may_start(uuid, generation)
    crash_point("host.start.permitted")
    record = guests.record(uuid, generation)
    guests.disk(uuid, record.instance.disk)  # raises where its shared storage is away
    as_clone = record.started_at is None and instant.is_requested(record.instance)
    record.leased, record.run, record.by_person, record.started_at = True, True, False, time.time()
    record.mirroring = None  # it ended with the guest before
    guests.records.keep(record)
    for port in record.instance.ports:
        guests.plug(record.instance, port)
        guests.networks.redirect(port, None)  # after a live migration that was taken back
    guests.check(uuid, generation)
    guests.lease.check(uuid)
    late_ms = (time.monotonic() - asked_at) * 1000 - lease_ms
    if late_ms >= 0:
        raise StartRefused(
            f"{guests.host}: cannot start {record.instance.domain_name}: its lease of {lease_ms} ms expired "
            f"{late_ms:.0f} ms ago, because the host is too busy or its disk is too slow; nothing was started: try "
            "again",
            expired=True,
        )
    if not as_clone:
        guests.driver.start(uuid)
    elif not instant.start(guests, record.instance, generation):  # The attempt may have used up the lease.
        _start(guests, uuid, generation, guests.driver.find(uuid))
    crash_point("host.start.started")
    guests.records.set_start_error(record, "")
    guests.volumes.local.open(record)


def _connect_volumes(guests: Guests, uuid: str) -> None:
    """Each is asked for again: a connector that still runs may be of an export that is closed."""
    record = guests.records.get(uuid)
    if record and (record.attachments or record.instance.volumes):
        guests.volumes.disconnect(record, keep=record.instance.volumes)
        guests.volumes.connect(record, record.instance.volumes)


def define_again(guests: Guests, uuid: str, generation: int) -> None:
    """Define a stopped guest as the database describes it."""
    instance = guests.conductor().instance(uuid)
    if (instance.uuid, instance.generation) != (uuid, generation):
        raise Stale(f"{guests.host}: server {uuid} is at generation {instance.generation}, not {generation}")
    prepare.redefine(guests, instance, [])
