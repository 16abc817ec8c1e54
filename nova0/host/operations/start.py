"""Start a guest, only with the controller's permission and only within the lease it grants.

A host that is silent is not a host that stopped: without a lease the controller could turn to another
host while this one still starts the guest. The lease counts by this host's monotonic clock, from before
it asked, so that no delay on the way can stretch it.
"""

from __future__ import annotations

import time
from collections.abc import Callable

from nova0.crashpoints import crash_point
from nova0.host.guests.guests import Guests
from nova0.host.guests.records import Record
from nova0.mesh.errors import Busy, CallTimeout, Unreachable
from nova0.objects.errors import ControllerUnavailable, StartRefused
from nova0.objects.host import GuestInfo
from nova0.objects.states import PowerState


def start(guests: Guests, uuid: str, generation: int) -> GuestInfo:
    """See ComputeAPI.start."""
    with guests.work_on(uuid, generation):
        record = guests.record(uuid, generation)
        found = guests.driver.find(uuid)
        if found is not None and found.power_state in (PowerState.RUNNING, PowerState.PAUSED):
            return guests.info(uuid, found)
        start_with_permission(guests, record, lambda: guests.driver.start(uuid))
        return guests.info(uuid)


def start_with_permission(guests: Guests, record: Record, begin: Callable[[], None]) -> None:
    """Ask, remember, plug, `begin`; the caller holds the lock. Raises StartRefused, Stale, DriverError."""
    uuid, generation = record.uuid, record.generation
    asked_at = time.monotonic()
    try:
        lease_ms = guests.conductor().may_start(uuid, generation)
    except (Unreachable, CallTimeout, Busy, ControllerUnavailable) as error:
        raise StartRefused(
            f"{guests.host}: start of {record.instance.domain_name}: the controller did not permit it ({error}); "
            "nothing was started: try again when it answers",
            unanswered=True,
        ) from error
    crash_point("host.start.permitted")
    record.leased, record.run, record.by_person, record.started_at = True, True, False, time.time()
    guests.records.keep(record)
    for port in record.instance.ports:
        guests.networks.plug(port)
    guests.check(uuid, generation)
    late_ms = (time.monotonic() - asked_at) * 1000 - lease_ms
    if late_ms >= 0:
        raise StartRefused(
            f"{guests.host}: start of {record.instance.domain_name}: its lease of {lease_ms} ms ended {late_ms:.0f} ms "
            "ago; nothing was started: the host is too busy or its disk too slow, try again",
            expired=True,
        )
    begin()
    crash_point("host.start.started")
