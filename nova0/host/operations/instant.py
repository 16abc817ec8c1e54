"""Starts new servers as clones of a template. The driver's code for that is imported only when it is needed."""

from __future__ import annotations

import logging
from functools import partial

from nova0.host.guests.guests import Guests
from nova0.host.virt.clones import GuestClones, templates_directory
from nova0.host.virt.driver import Driver
from nova0.mesh.errors import MeshError
from nova0.objects.errors import NotSupported
from nova0.objects.instance import Instance, disk_on
from nova0.objects.instant import is_spare, requested_value

LOG = logging.getLogger(__name__)


def is_requested(instance: Instance) -> bool:
    """Return whether a server asks for an instant start. A rebuilt or moved server has another disk, and never does."""
    return bool(requested_value(instance.metadata, instance.image_properties)) and not disk_on("", instance.disk)


def prepare(guests: Guests, instance: Instance) -> None:
    """Create a defined server's template, and the paused clone of a spare. The caller holds the server's lock."""
    if clones := _clones(guests.driver.for_server(instance)):
        work = clones.hold if is_spare(instance.metadata) else clones.prepare
        work(instance, partial(guests.check, instance.uuid, instance.generation))


def is_held(guests: Guests, instance: Instance) -> bool:
    """Return whether a server's guest is a paused clone that has not been started yet."""
    clones = _clones(guests.driver.for_server(instance)) if is_requested(instance) else None
    return clones is not None and clones.holds(instance.uuid)


def warm_spares(guests: Guests) -> None:
    """Give a paused clone to each spare that has lost it, for example through a restart of this host."""
    for uuid in [record.uuid for record in guests.records.all() if record.is_spare]:
        if guests.locks.held(uuid):
            continue
        with guests.locks.hold(uuid):
            if (record := guests.records.get(uuid)) is None or not record.is_spare:
                continue
            try:
                for port in () if is_held(guests, record.instance) else record.instance.ports:
                    guests.plug(record.instance, port)
                prepare(guests, record.instance)
            except MeshError as error:
                LOG.warning("%s: cannot prepare the spare %s: %s", guests.host, uuid, error)


def forget(driver: Driver, uuid: str) -> None:
    """Release what the warm pool has kept for a server whose guest was removed."""
    if clones := _if_used(driver):
        clones.forget(uuid)


def start(guests: Guests, instance: Instance, generation: int) -> bool:
    """Start a server as a clone, or return False if it must boot normally. The caller holds a start permission."""
    driver = guests.driver.for_server(instance)
    if clones := _clones(driver):
        return clones.start(instance, partial(guests.check, instance.uuid, generation))
    LOG.info(
        "%s: server %s boots normally: the %s driver has no instant servers", guests.host, instance.uuid, driver.name
    )
    return False


def recover(driver: Driver) -> None:
    """Destroy the unconfirmed clones of an earlier agent process. This must precede all requests and reports."""
    if clones := _if_used(driver):
        clones.recover()


def clean(driver: Driver) -> None:
    """Delete the templates that are no longer needed."""
    if clones := _if_used(driver):
        clones.clean()


def disk_usage_mb(driver: Driver) -> int:
    """Return the disk space that the host's templates occupy, in MiB."""
    return clones.disk_usage_mb() if (clones := _if_used(driver)) else 0


def _if_used(driver: Driver) -> GuestClones | None:
    return _clones(driver) if templates_directory(driver.state_dir).exists() else None


def _clones(driver: Driver) -> GuestClones | None:
    try:
        return driver.clones()
    except NotSupported:
        return None
