"""Disks that come and go: copied for a snapshot or a move, received from elsewhere, dropped; and CDs.

Each has an id that no other disk of its server ever had. So nothing is overwritten, and dropping one is right however
late it comes. Copies on their way lie in `Guests.transfers`, where the hypervisor's user can rename nothing.
"""

from __future__ import annotations

import errno
import logging
import re
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path

from msgspec.structs import replace

from nova0.host.disk import file_server, ownership
from nova0.host.disk.incoming import IncomingDisk
from nova0.host.guests.guests import OFF, Guests, Progress
from nova0.host.guests.records import checked_uuid
from nova0.host.operations.prepare import fetch_medium, redefine, remember
from nova0.host.virt.driver import KEPT_DISKS, config_drive_name, disk_name, nvram_name
from nova0.mesh.bus import Bus
from nova0.mesh.errors import BadArguments
from nova0.mesh.streams.files import FileOffer, Files
from nova0.mesh.streams.offers import fetch_offered
from nova0.objects.backup import DiskOffer
from nova0.objects.errors import DriverError, ImageUnusable, InstanceNotFound, NoSpace, NotSupported, Stale
from nova0.objects.fields import STRIDE
from nova0.objects.instance import Instance, blank_prefix
from nova0.system import atomic_file, clock, free_space
from nova0.system.crashpoints import crash_point
from nova0.system.threads import offload

LOG = logging.getLogger(__name__)
ABANDONED_AFTER_S = 3 * 86_400
_COPY_NAME = re.compile(r"[0-9a-f-]{36}-[0-9a-f]{16}(\.out|\.part)?")


def export(guests: Guests, uuid: str, generation: int, disk: str, copy: str, is_snapshot: bool = False) -> str:
    """Implement ComputeAPI.export_disk and ComputeAPI.export_snapshot."""
    with guests.work_on(uuid, generation), file_errors(guests, uuid):
        instance, whole = guests.record(uuid, generation).instance, transfer(guests, uuid, copy)
        driver = guests.driver.for_server(instance)
        if not whole.exists():
            _drop_transfer(guests, uuid, copy)
            part = whole.with_suffix(".out")
            source = guests.disk(uuid, disk)
            free_space.require("a copy", (part, file_server.call(free_space.allocated, source)))
            driver.owner().file(part)

            def check() -> None:
                guests.check(uuid, generation)
                free_space.check("a copy", part)

            try:
                if is_snapshot:
                    guests.snapshots(instance).export(disk, part, check)
                else:
                    driver.export_disk(instance, source, part, check)
            except Exception:
                _drop_transfer(guests, uuid, copy)
                raise
            crash_point("host.export.copied")
            offload(atomic_file.move, part, whole)
        return driver.export_format


def offer(guests: Guests, files: Files, uuid: str, copy: str, peer: str) -> FileOffer:
    """See ComputeAPI.offer_disk."""
    with file_errors(guests, uuid):
        return files.offer(transfer(guests, uuid, copy), peer=peer)


def receive(
    guests: Guests,
    files: Files,
    instance: Instance,
    disk_format: str,
    offered: FileOffer | None,
    progress: Progress,
    device: str = "",
) -> None:
    """See ComputeAPI.receive_disk."""
    uuid, driver = instance.uuid, guests.driver.for_server(instance)
    id, size_gb = _place_of(guests, instance, disk_format, device)
    shown = -1

    def watch(done: int, size: int) -> None:
        nonlocal shown
        guests.check(uuid, instance.generation)
        if (percent := 100 * done // max(size, 1)) != shown:
            shown = percent
            progress({"stage": "disk", "percent": percent})

    with guests.work_on(uuid, instance.generation), file_errors(guests, uuid):
        remember(guests, instance)
        copy, disk = transfer(guests, uuid, id), guests.disk(uuid, id)
        if file_server.exists(disk):
            return
        if not copy.exists():
            if offered is None:
                raise FileNotFoundError(errno.ENOENT, "the copy no longer exists", str(copy))
            if guests.shared.has(id):  # The disk is then copied once more, to the shared storage.
                file_server.require_space("the disk", disk, offered.size)
            fetch_offered(files, offered, copy, watch)
        crash_point("host.receive.fetched")
        driver.owner().file(copy)
        driver.grow_disk(copy, size_gb)
        driver.owner().folder(disk.parent)
        (file_server.offload if file_server.is_remote(disk) else offload)(atomic_file.move, copy, disk)


def restore(guests: Guests, bus: Bus, instance: Instance, disk_format: str, offer: DiskOffer, device: str) -> None:
    """Implement ComputeAPI.restore_disk."""
    uuid, driver = instance.uuid, guests.driver.for_server(instance)
    id, size_gb = _place_of(guests, instance, disk_format, device)
    check = partial(guests.check, uuid, instance.generation)
    with guests.work_on(uuid, instance.generation), file_errors(guests, uuid):
        remember(guests, instance)
        if file_server.exists(disk := guests.disk(uuid, id)):
            return
        with IncomingDisk(bus, offer, driver.state_dir, check) as incoming:
            if driver.unpack_root(instance, incoming.contents(), offer.size):
                return
            driver.owner().folder(disk.parent)
            part = _unfinished(disk) if guests.shared.has(id) else transfer(guests, uuid, id).with_suffix(".part")
            try:
                incoming.save(part, disk_format, driver.owner())
                crash_point("host.restore.written")
                driver.grow_disk(part, size_gb)
                (file_server.offload if file_server.is_remote(disk) else offload)(atomic_file.move, part, disk)
            finally:
                file_server.slow_call(Path.unlink, part, missing_ok=True)


def _unfinished(disk: Path) -> Path:
    """Return the file in which a restore writes a disk on shared storage."""
    return disk.with_name(f".{disk.name}.part")


def _place_of(guests: Guests, instance: Instance, disk_format: str, device: str) -> tuple[str, int]:
    """Return the ID and the GiB of the ephemeral disk `device`, or of the root disk. Raise an error for a bad copy."""
    driver = guests.driver.for_server(instance)
    if disk_format != driver.export_format:
        raise ImageUnusable(
            f"{guests.host}: the {driver.name} driver does not support {disk_format} disks: choose another host"
        )
    sizes = {one.device: (one.beside(instance.disk), one.size_mb // 1024) for one in instance.ephemeral_disks}
    if device and device not in sizes:
        raise BadArguments(f"{guests.host}: server {instance.uuid} has no ephemeral disk {device}", field="device")
    return sizes.get(device, (instance.disk, instance.flavor.root_gb))


def link(guests: Guests, instance: Instance, host: str, disk: str) -> None:
    """See ComputeAPI.link_disk."""
    uuid = instance.uuid
    with guests.work_on(uuid, instance.generation), file_errors(guests, uuid):
        own = guests.shared.folder(uuid, instance.disk) / disk_name(instance.disk)
        remember(guests, instance)
        if not file_server.exists(own):
            guests.shared.link(host, disk_name(disk), own, guests.driver.owner())
        guests.driver.check_shared_disk(own)
        for name in guests.shared.names(host, own.parent, KEPT_DISKS):
            guests.shared.link(host, name, own.with_name(name), guests.driver.owner())
            guests.driver.check_shared_disk(own.with_name(name))


def unlink(guests: Guests, uuid: str, host: str, disk: str) -> None:
    """See ComputeAPI.unlink_disk."""
    with file_errors(guests, checked_uuid(uuid)):
        guests.shared.unlink(host, guests.shared.folder(uuid, disk), disk_name(disk))


def drop(guests: Guests, uuid: str, generation: int, disk: str) -> None:
    """See ComputeAPI.drop_disk."""
    with guests.overtaking(checked_uuid(uuid), generation), guests.locks.hold(uuid), file_errors(guests, uuid):
        _drop_transfer(guests, uuid, disk)
        record = guests.records.get(uuid)
        if record and record.instance.disk == disk and generation // STRIDE < record.generation // STRIDE:
            raise Stale(f"{guests.host}: the disk was not removed, because it is now the root disk of {uuid}")
        blanks = f"{blank_prefix(disk)}??"
        if record:
            root = guests.disk(uuid, disk) if guests.shared.has(disk) else guests.files(uuid) / disk_name(disk)
            with suppress(NotSupported):
                for path in (root, *guests.files(uuid).glob(disk_name(blanks))):
                    guests.snapshots(record.instance).preserve(path)
        for name in (disk_name(disk), config_drive_name(disk), nvram_name(disk)):
            offload((guests.files(uuid) / name).unlink, missing_ok=True)
        guests.driver.drop_tpm_state(uuid, disk)
        guests.driver.drop_disk(uuid, disk)
        copies = (path for end in ("", ".out", ".part") for path in guests.transfers.glob(f"{uuid}-{blanks}{end}"))
        for path in (*guests.files(uuid).glob(disk_name(blanks)), *copies):
            offload(path.unlink, missing_ok=True)
        if guests.shared.has(disk):
            for path in (guests.disk(uuid, disk), _unfinished(guests.disk(uuid, disk))):
                file_server.call(Path.unlink, path, missing_ok=True)
        if record is not None and guests.records.deleted_at_generation(uuid) < record.generation:
            record.generation = max(record.generation, generation)
            record.bases.pop(disk, None)
            guests.records.keep(record)


def extend_root(guests: Guests, uuid: str, disk: str, size_gb: int) -> None:
    """Implement ComputeAPI.extend_root_disk."""
    with guests.locks.hold(checked_uuid(uuid)), file_errors(guests, uuid):
        record, path = guests.record(uuid, 0), guests.disk(uuid, disk)
        if guests.driver.needs_files() and not file_server.exists(path):
            raise InstanceNotFound(f"{guests.host}: server {uuid} no longer has the root disk {path.name}")
        guests.driver.extend_root_disk(uuid, path, size_gb)
        if (flavor := record.instance.flavor).root_gb < size_gb:
            record.instance = replace(record.instance, flavor=replace(flavor, root_gb=size_gb))
            guests.records.keep(record)


def change_cdrom(guests: Guests, uuid: str, generation: int) -> None:
    """See ComputeAPI.change_cdrom."""
    with guests.work_on(uuid, generation):
        record = guests.record(uuid, generation)
        instance = guests.conductor().instance(uuid)
        if (instance.uuid, instance.generation) != (uuid, generation):
            raise Stale(f"{guests.host}: server {uuid} is at generation {instance.generation}, not {generation}")
        if guests.info(uuid).power_state in OFF:
            redefine(guests, instance, [])
            return
        medium = fetch_medium(guests, instance, lambda percent: guests.check(uuid, generation))
        guests.driver.change_cdrom(instance, medium)
        crash_point("host.cdrom.changed")
        guests.unplug_others(record, instance)
        record.instance = instance
        guests.records.keep(record)


def transfer(guests: Guests, uuid: str, copy: str) -> Path:
    """Where such a file is on its way; it goes with its server."""
    ownership.passage(guests.transfers)
    return guests.transfers / f"{checked_uuid(uuid)}-{copy}"


def drop_abandoned_transfers(guests: Guests) -> None:
    """Remove the copies that have not changed for ABANDONED_AFTER_S, whose operations a restored database may lack.

    The file's time counts for the days before the agent's start, but the clock may be wrong, so an hour must pass too.
    """
    now, before, guests.transfers_seen = clock.ticks(), guests.transfers_seen, {}
    for path in (one for one in guests.transfers.glob("*") if _COPY_NAME.fullmatch(one.name)):
        with suppress(FileNotFoundError):
            changed_at = path.stat().st_mtime
            age_s = min(max(time.time() - changed_at, 0), ABANDONED_AFTER_S - 3600)
            guests.transfers_seen[path, changed_at] = before.get((path, changed_at), now - age_s)
    for (path, _), since in list(guests.transfers_seen.items()):
        if now - since > ABANDONED_AFTER_S and not guests.locks.held(path.name[:36]):
            LOG.warning("%s: removing the abandoned copy %s", guests.host, path)
            offload(path.unlink, missing_ok=True)


def _drop_transfer(guests: Guests, uuid: str, copy: str) -> None:
    whole = transfer(guests, uuid, copy)
    if whole.with_suffix(".out").exists() and guests.driver.find(uuid):
        guests.driver.abort_export(uuid)
    for path in (whole, whole.with_suffix(".out"), whole.with_suffix(".part")):
        offload(path.unlink, missing_ok=True)


@contextmanager
def file_errors(guests: Guests, uuid: str) -> Iterator[None]:
    """Make NoSpace or DriverError of an OSError."""
    try:
        yield
    except OSError as error:
        if atomic_file.is_full(error):
            raise NoSpace(f"{guests.host}: the disk of {uuid}: {error}: free space on that host") from error
        raise DriverError(f"{guests.host}: the disk of {uuid}: {error}: see the log of that host") from error
