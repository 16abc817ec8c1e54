"""Start and stop a guest on the word of a person at this machine, whether or not a controller answers.

No permission is asked for: a guest that ran here is run nowhere else until it was handed over or deleted, or this
host was evicted. What was wished is remembered, and reported with each comparison until the controller decides again.
"""

from __future__ import annotations

import time

from nova0.host.guests.guests import OFF, Guests
from nova0.host.guests.records import Record, checked_uuid
from nova0.host.operations.power_off import shut_down
from nova0.mesh.errors import MeshError
from nova0.objects.errors import InstanceNotFound, NetworkError, StartRefused
from nova0.objects.host import GuestInfo
from nova0.objects.states import PowerState


def start(guests: Guests, uuid: str) -> GuestInfo:
    """See ComputeAPI.start_here."""
    generation = _known(guests, uuid).generation
    with guests.work_on(uuid, generation):
        record = guests.record(uuid, generation)
        if uuid in guests.unassigned.kept():
            raise StartRefused(
                f"{guests.host}: the cloud does not place {uuid} here: see `nova0 guests`; nothing was started"
            )
        if not record.leased:
            raise StartRefused(f"{guests.host}: {uuid} never ran here as it is now: this start is the controller's")
        if guests.info(uuid).power_state not in (*OFF, PowerState.SUSPENDED):
            return guests.info(uuid)
        for port in record.instance.ports:
            try:
                guests.networks.plug(port)
            except MeshError as error:
                if isinstance(error, NetworkError):
                    raise
                raise NetworkError(
                    f"{guests.host}: its network {port.network_name} is not known here until the controller answers "
                    f"({error.message}); nothing was started"
                ) from error
        _wish(guests, record, run=True)
        guests.driver.start(uuid)
        return guests.info(uuid)


def stop(guests: Guests, uuid: str, shutdown_timeout_s: float) -> GuestInfo:
    """See ComputeAPI.stop_here."""
    generation = _known(guests, uuid).generation
    with guests.work_on(uuid, generation):
        _wish(guests, guests.record(uuid, generation), run=False)
        if not shut_down(guests, uuid, generation, shutdown_timeout_s):
            guests.driver.cut_power(uuid)
        return guests.info(uuid)


def _known(guests: Guests, uuid: str) -> Record:
    record = guests.records.get(checked_uuid(uuid))
    if record is None:
        raise InstanceNotFound(f"{guests.host}: there is no record of a guest {uuid} here")
    return record


def _wish(guests: Guests, record: Record, *, run: bool) -> None:
    record.run, record.by_person = run, True
    if run:
        record.started_at = time.time()
    guests.records.keep(record)
