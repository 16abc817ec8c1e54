"""Make everything an instance needs on this host, and start nothing: image, network, disks, definition."""

from __future__ import annotations

import dataclasses
import os
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from contextvars import copy_context
from functools import partial
from pathlib import Path

import gevent
from gevent.util import wrap_errors
from msgspec.structs import replace

from nova0.host.guests.guests import OFF, Guests, Progress
from nova0.host.guests.records import Record, without_password
from nova0.host.metadata import vendor_data
from nova0.host.operations import instant
from nova0.host.virt import capabilities
from nova0.host.virt.driver import GuestDisks, config_drive_name
from nova0.objects import oci
from nova0.objects.capabilities import EXTERNAL
from nova0.objects.errors import DriverError
from nova0.objects.host import GuestInfo
from nova0.objects.image import ImageRef
from nova0.objects.instance import Instance, storage_of
from nova0.objects.metadata import config_drive_tree
from nova0.objects.network.topology import FixedIpv4, NetworkView, Port
from nova0.objects.states import PowerState
from nova0.system.crashpoints import crash_point

LOOK_S = 1.0  # between looks whether it is still wanted, while waiting for a turn


def prepare(guests: Guests, instance: Instance, networks: list[NetworkView], progress: Progress) -> GuestInfo:
    """See ComputeAPI.prepare. What a failed run leaves is remembered by the record and removed by delete."""
    with guests.work_on(instance.uuid, instance.generation):
        remember(guests, instance)
        disks = _fetch_images(guests, instance, progress, from_image=True)  # a slow image takes nobody's turn
        with _turn(guests, instance):
            _make(guests, instance, networks, progress, disks)
        if instant.is_requested(instance):
            instant.prepare(guests, instance)
        return guests.info(instance.uuid)


def redefine(guests: Guests, instance: Instance, networks: list[NetworkView]) -> None:
    """See ComputeAPI.redefine."""
    with guests.work_on(instance.uuid, instance.generation):
        found = guests.driver.find(instance.uuid)
        if found is not None and found.power_state not in OFF:
            guests.driver.cut_power(instance.uuid)
        _connect_root_for_new_user(guests, instance)
        remember(guests, instance)
        disks = _fetch_images(guests, instance, lambda value: None, from_image=False)
        _make(guests, instance, networks, lambda value: None, disks)


def _connect_root_for_new_user(guests: Guests, instance: Instance) -> None:
    """Connect the root volume of an OCI container whose user changes, because the driver looks the user up there."""
    record = guests.records.get(instance.uuid)
    if record and instance.root_volume and record.instance.disk == instance.disk:
        old, new = (oci.readable_settings(one.image_properties, one.user_data) for one in (record.instance, instance))
        if new.user not in ("", old.user):
            guests.volumes.connect(record, [one for one in instance.volumes if one.boot_index == 0])


def cache_image(guests: Guests, image: ImageRef, progress: Progress) -> None:
    """See ComputeAPI.cache_image."""
    for part in image.parts() if guests.driver.needs_files() else ():
        file = guests.images.fetch(part, lambda percent: progress({"stage": "image", "percent": percent}))
        guests.driver.prepare_image(part, file)


def fetch_medium(guests: Guests, instance: Instance, watch: Callable[[int], None]) -> Path | None:
    """The file for its guest's CD drive; None where that is empty."""
    image = instance.drive.image if instance.drive else None
    return guests.images.fetch(image, watch) if image and guests.driver.needs_files() else None


def _make(
    guests: Guests, instance: Instance, networks: list[NetworkView], progress: Progress, disks: GuestDisks
) -> None:
    shared = guests.disk(instance.uuid, instance.disk).parent if storage_of(instance.disk) else None
    check = partial(guests.check, instance.uuid, instance.generation)
    disks = dataclasses.replace(disks, shared=shared, volumes=guests.volumes.sockets(instance), check=check)
    progress({"stage": "network", "percent": 0})
    plugging = gevent.spawn(copy_context().run, wrap_errors(Exception, _plug), guests, instance, networks)
    try:  # meanwhile: a definition needs no tap
        guests.check(instance.uuid, instance.generation)
        progress({"stage": "disk", "percent": 0})
        disks = _write_config_drive(guests, _as_described_to_guest(guests, instance, networks), disks)
        progress({"stage": "define", "percent": 0})
        guests.driver.define(instance, disks)
    finally:
        try:
            error = plugging.get()
        finally:
            plugging.kill()  # it ends under the instance's lock, so a delete finds all that it made
    if error is not None:
        raise error
    crash_point("host.prepare.defined")
    progress({"stage": "define", "percent": 100})


def _plug(guests: Guests, instance: Instance, networks: list[NetworkView]) -> None:
    for view in networks:
        guests.networks.apply_for_server(view)
    for port in instance.ports:
        guests.plug(instance, port)


@contextmanager
def _turn(guests: Guests, instance: Instance) -> Iterator[None]:
    """Wait for one of the host's build slots; a delete ends the wait (Stale)."""
    while not guests.builds.acquire(timeout=LOOK_S):
        guests.check(instance.uuid, instance.generation)
    try:
        yield
    finally:
        guests.builds.release()


def remember(guests: Guests, instance: Instance) -> None:
    """The intent, on disk before the first effect. A lease or a wish to run survives a repeated prepare of
    the same generation only."""
    known = guests.records.get(instance.uuid)
    record = Record(instance=without_password(instance), generation=instance.generation)
    if known is not None:
        record.started_at, record.direct, record.exports = known.started_at, known.direct, known.exports
        record.run, record.journal, record.attachments = known.run, known.journal, known.attachments
        record.leased = known.leased and (known.generation == instance.generation or _runs(guests, instance.uuid))
        record.bases, record.bitmaps, record.snapshots = dict(known.bases), known.bitmaps, known.snapshots
        for one in (known.instance, instance) if known.instance.disk != instance.disk else ():
            if one.image and not one.image.is_iso:
                record.bases.setdefault(one.disk, one.image.id)
        guests.unplug_others(known, instance)
    if record != known:
        guests.records.keep(record)


def _runs(guests: Guests, uuid: str) -> bool:
    found = guests.driver.find(uuid)
    return found is not None and found.power_state in (PowerState.RUNNING, PowerState.PAUSED)


def _fetch_images(guests: Guests, instance: Instance, progress: Progress, from_image: bool) -> GuestDisks:
    directory = guests.files(instance.uuid)
    image = instance.rescue.image if instance.rescue else instance.image
    if (image is None and not instance.root_volume) or not guests.driver.needs_files():
        return GuestDisks(directory=directory, base=None, base_format="raw")

    reported = -1

    def watch(percent: int) -> None:
        nonlocal reported
        guests.check(instance.uuid, instance.generation)  # a delete does not wait for the bytes
        if percent != reported:
            reported = percent
            progress({"stage": "image", "percent": percent})

    def fetch(part: ImageRef) -> Path:
        return guests.images.fetch(part, watch)

    disk, origin = image if image and not image.is_iso else None, image or instance.origin
    return GuestDisks(
        directory=directory,
        base=fetch(disk) if disk and (from_image or instance.rescue) else None,
        blank=bool(from_image and image and image.is_iso and not instance.rescue),
        cdrom=fetch_medium(guests, instance, watch),
        base_format=disk.disk_format if disk and disk.disk_format in guests.driver.formats else "raw",
        kernel=fetch(origin.kernel) if origin.kernel else None,
        ramdisk=fetch(origin.ramdisk) if origin.ramdisk else None,
    )


def _as_described_to_guest(guests: Guests, instance: Instance, networks: list[NetworkView]) -> Instance:
    """Give a guest on another machine a config drive with static addresses, because it has no metadata service and no
    DHCP from nova0. It still uses DHCP on a network that relies on the physical network's DHCP server.

    A guest that boots its own kernel without SMBIOS gets one too, because cloud-init cannot detect the cloud."""
    driver = type(guests.driver.for_server(instance))
    if driver.lacks_smbios and not instance.origin.kernel:
        return replace(instance, config_drive=True)
    if capabilities.of(driver).port_kind != EXTERNAL:
        return instance
    external_dhcp = {view.id for view in networks if view.learns}

    def static(port: Port) -> Port:
        addresses = (
            replace(one, dhcp=one.dhcp and port.network_id in external_dhcp)
            if isinstance(one, FixedIpv4)
            else replace(one, mode=None)
            for one in port.addresses
        )
        return replace(port, addresses=tuple(addresses))

    return replace(instance, config_drive=True, ports=tuple(map(static, instance.ports)))


def _write_config_drive(guests: Guests, instance: Instance, disks: GuestDisks) -> GuestDisks:
    if not instance.config_drive or not guests.driver.needs_files() or _runs(guests, instance.uuid):
        return disks
    from nova0.host.disk.config_drive import write  # only hosts that make one load its library

    path = disks.directory / config_drive_name(instance.rescue.disk if instance.rescue else instance.disk)
    try:
        owner = guests.driver.owner()
        owner.folder(disks.directory)
        if instance.user_data_changed or not path.exists():  # it may hold a password that nobody else has any more
            write(config_drive_tree(instance, os.urandom(512), vendor_data.configured()), path)
        owner.file(path)
    except OSError as error:
        raise DriverError(
            f"{guests.host}: cannot write the config drive of {instance.domain_name}: {error}: check the free space "
            f"and permissions of {path.parent}"
        ) from error
    return dataclasses.replace(disks, config_drive=path)
