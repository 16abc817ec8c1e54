"""What is asked of a running guest and leaves its power as it is: passwords, a crash dump, its counters."""

from __future__ import annotations

import logging
import time

from msgspec.structs import replace

from nova0.host.guests.guests import Guests
from nova0.mesh.errors import UnknownMethod
from nova0.objects.diagnostics import MAX_BANDWIDTH_REPORT, Diagnostics
from nova0.objects.errors import DriverError, InstanceNotFound, NotSupported
from nova0.system.threads import let_others

LOG = logging.getLogger(__name__)


def set_admin_password(guests: Guests, uuid: str, generation: int, password: str) -> None:
    """See ComputeAPI.set_admin_password."""
    with guests.work_on(uuid, generation):
        properties = guests.record(uuid, generation).instance.image_properties
        usual = "Administrator" if properties.get("os_type") == "windows" else "root"
        guests.driver.set_password(uuid, properties.get("os_admin_user") or usual, password)


def keep_posted_password(guests: Guests, uuid: str, encrypted: str) -> bool:
    """What a guest left with the metadata service; False where there is one already. Raises the mesh's errors."""
    kept = guests.conductor().password_posted(uuid, encrypted)
    with guests.locks.hold(uuid):
        if record := guests.records.get(uuid):
            record.instance = replace(record.instance, encrypted_password=kept)
            guests.records.keep(record)
    return kept == encrypted


def trigger_crash_dump(guests: Guests, uuid: str, generation: int) -> None:
    """See ComputeAPI.trigger_crash_dump."""
    with guests.work_on(uuid, generation):
        guests.record(uuid, generation)
        guests.driver.inject_nmi(uuid)


def diagnostics(guests: Guests, uuid: str) -> Diagnostics:
    """See ComputeAPI.diagnostics."""
    now = time.time()
    uptime_s = max(0, int(now - (guests.info(uuid).started_at or now)))
    return replace(guests.driver.diagnostics(uuid), uptime_s=uptime_s)


def report_bandwidth(guests: Guests) -> None:
    """Send the controller the counters of all guests that have had traffic, in one report. Raises the mesh's errors."""
    found = []
    for record in guests.records.all():
        let_others()  # there may be ten thousand
        try:
            nics = guests.driver.diagnostics(record.uuid).nics if record.run else {}
        except (DriverError, InstanceNotFound, NotSupported) as error:
            LOG.debug("%s: no counters: %s", record.uuid, error)
            continue
        if any(nic.rx_octets or nic.tx_octets for nic in nics.values()):
            found.append((record.uuid, nics))
    try:
        for start in range(0, len(found), MAX_BANDWIDTH_REPORT):
            guests.conductor().report_host_bandwidth(dict(found[start : start + MAX_BANDWIDTH_REPORT]))
    except UnknownMethod:  # The controller has an earlier release.
        for uuid, nics in found:
            guests.conductor().report_bandwidth(uuid, nics)
