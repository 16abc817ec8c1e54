"""Start, stop and reboot a guest on the word of a person at this machine, whether or not a controller answers.

No permission is asked for: a guest that ran here is run nowhere else until it was handed over or deleted, or this
host was evicted. What was wished is remembered, and reported with each comparison until the controller decides again.
What was done is kept in a journal, and becomes the server's actions when the controller answers.
"""

from __future__ import annotations

import time
from contextlib import suppress
from typing import Literal
from uuid import uuid4

from nova0.host.guests.guests import OFF, Guests
from nova0.host.guests.lease import is_evacuated_automatically
from nova0.host.guests.records import Record, checked_uuid
from nova0.host.operations.power_off import refuse_disk_pause, refuse_restart_without_space, shut_down
from nova0.mesh.errors import MeshError
from nova0.objects.errors import DriverError, InstanceNotFound, NetworkError, StartRefused
from nova0.objects.host import MOST_LOCAL_ACTIONS, GuestInfo, LocalAction
from nova0.objects.states import PowerState

Action = Literal["start", "stop", "reboot"]


def start(guests: Guests, uuid: str, action: Action | None = "start") -> GuestInfo:
    """See ComputeAPI.start_here. `action`: as the journal has it."""
    generation = _startable(guests, uuid).generation
    with guests.work_on(uuid, generation):
        record = guests.record(uuid, generation)
        _startable(guests, uuid)
        if guests.info(uuid).power_state not in (*OFF, PowerState.SUSPENDED):
            refuse_disk_pause(guests, uuid)
            return guests.info(uuid)
        for port in record.instance.ports:
            try:
                guests.plug(record.instance, port)
            except MeshError as error:
                if isinstance(error, NetworkError):
                    raise
                raise NetworkError(
                    f"{guests.host}: network {port.network_name} is unavailable until the controller responds "
                    f"({error.message}); nothing was started"
                ) from error
        try:
            guests.volumes.connect_missing(record)
        except MeshError as error:
            raise StartRefused(
                f"{guests.host}: the guest's volumes are unreachable until the controller and their hosts respond "
                f"({error.message}); nothing was started"
            ) from error
        with guests.failures.starting(uuid):
            _wish(guests, record, action, run=True)
            guests.driver.start(uuid)
        guests.records.set_start_error(record, "")
        return guests.info(uuid)


def stop(guests: Guests, uuid: str, shutdown_timeout_s: float) -> GuestInfo:
    """See ComputeAPI.stop_here."""
    generation = _known(guests, uuid).generation
    with guests.work_on(uuid, generation):
        _wish(guests, guests.record(uuid, generation), "stop", run=False)
        guests.failures.dismiss(uuid)
        if not shut_down(guests, uuid, generation, shutdown_timeout_s):
            guests.driver.cut_power(uuid)
        return guests.info(uuid)


def reboot(guests: Guests, uuid: str, shutdown_timeout_s: float) -> GuestInfo:
    """See ComputeAPI.reboot_here."""
    generation = _startable(guests, uuid).generation
    with guests.work_on(uuid, generation):
        _startable(guests, uuid)
        refuse_restart_without_space(guests, uuid)
        if not shut_down(guests, uuid, generation, shutdown_timeout_s):
            guests.driver.cut_power(uuid)
        return start(guests, uuid, "reboot")


def replay(guests: Guests) -> None:
    """Hand the journals to the controller. Raises the mesh's errors when it does not answer."""
    for record in [record for record in guests.records.all() if record.journal]:
        sent = list(record.journal)
        guests.conductor().replay(record.uuid, sent)
        if not guests.locks.held(record.uuid):  # else they are sent again, and are known by then
            with guests.locks.hold(record.uuid), suppress(DriverError):  # so, too, with a full disk
                if now := guests.records.get(record.uuid):
                    now.journal = [one for one in now.journal if one not in sent]
                    guests.records.keep(now)


def _startable(guests: Guests, uuid: str) -> Record:
    record = _known(guests, uuid)
    if uuid in guests.unassigned.kept():
        raise StartRefused(
            f"{guests.host}: {uuid} is not assigned to this host: see `nova0 guests`; nothing was started"
        )
    if uuid in guests.lease.servers or is_evacuated_automatically(record.instance):
        raise StartRefused(
            f"{guests.host}: {uuid} is evacuated automatically, and may run elsewhere: only the controller can start it"
        )
    if record.mirroring:  # what it wrote might be on the volume that the store does not choose
        raise StartRefused(
            f"{guests.host}: a volume of {uuid} is being swapped: only the controller can start the guest"
        )
    if not record.leased:
        raise StartRefused(
            f"{guests.host}: {uuid} never ran here in its current configuration, or is being migrated: only the "
            "controller can start it"
        )
    return record


def _known(guests: Guests, uuid: str) -> Record:
    record = guests.records.get(checked_uuid(uuid))
    if record is None:
        raise InstanceNotFound(f"{guests.host}: there is no record of a guest {uuid} here")
    return record


def _wish(guests: Guests, record: Record, action: Action | None, *, run: bool) -> None:
    if action:
        done = LocalAction(id=str(uuid4()), action=action, at=time.time())
        record.journal = [*record.journal, done][-MOST_LOCAL_ACTIONS:]
    record.run, record.by_person = run, True
    if run:
        record.started_at = time.time()
    guests.records.keep(record)
