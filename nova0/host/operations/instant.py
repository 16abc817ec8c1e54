"""Starts new servers as clones of a template. The driver's code for that is imported only when it is needed."""

from __future__ import annotations

import logging
from functools import partial

from nova0.host.guests.guests import Guests
from nova0.host.virt.clones import GuestClones, templates_directory
from nova0.host.virt.driver import Driver
from nova0.objects.errors import NotSupported
from nova0.objects.instance import Instance, disk_on
from nova0.objects.instant import requested_value

LOG = logging.getLogger(__name__)


def is_requested(instance: Instance) -> bool:
    """Return whether a server asks for an instant start. A rebuilt or moved server has another disk, and never does."""
    return bool(requested_value(instance.metadata, instance.image_properties)) and not disk_on("", instance.disk)


def prepare(guests: Guests, instance: Instance) -> None:
    """Create the template for a defined server unless it exists. The caller holds the server's lock."""
    if clones := _clones(guests.driver.for_server(instance)):
        clones.prepare(instance, partial(guests.check, instance.uuid, instance.generation))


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
