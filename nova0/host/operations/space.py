"""Implements the methods of ComputeAPI that check the disk space for a whole restore or move. They change nothing."""

from __future__ import annotations

from functools import partial
from pathlib import Path

from nova0.disk_image import layout
from nova0.host.disk import file_server
from nova0.host.guests.guests import Guests
from nova0.host.guests.records import checked_uuid
from nova0.host.operations.disks import file_errors
from nova0.host.volumes.volumes import COPIES, Volumes
from nova0.objects.errors import NoSpace
from nova0.objects.instance import storage_of
from nova0.objects.space import Transfer
from nova0.objects.volume import Volume
from nova0.system import free_space
from nova0.system.free_space import Need


def check_restore(
    guests: Guests, volumes: Volumes, uuid: str, disks: dict[str, str], reverts: list[tuple[Volume, str]]
) -> None:
    """Check the sum of all needs, because the disks and the volumes are restored at the same time."""
    with file_errors(guests, checked_uuid(uuid)):
        needs = [need for volume, snapshot in reverts for need in volumes.revert_needs(volume, snapshot)]
        if disks:
            instance = guests.record(uuid, 0).instance
            sizes = {one.device: one.size_mb // 1024 for one in instance.ephemeral_disks}
            for device, id in instance.local_disks(instance.disk).items():
                if device in disks:
                    size_gb = sizes.get(device, instance.flavor.root_gb)
                    needs += guests.snapshots(instance).restore_needs(disks[device], guests.disk(uuid, id), size_gb)
        _require(guests, "the restore", *needs)


def measure_disks(guests: Guests, uuid: str, is_live: bool) -> list[Transfer]:
    with file_errors(guests, checked_uuid(uuid)):
        instance = (record := guests.record(uuid, 0)).instance
        driver, transfers, largest, total = guests.driver.for_server(instance), [], 0, 0
        for name in sorted(guests.snapshots(instance).names()) if record.snapshots else ():
            if not (is_live and storage_of(instance.disk)):
                transfers.append(Transfer(stored=guests.snapshots(instance).copy_bytes(name)))
                largest = max(largest, transfers[-1].stored)
        for id in instance.local_disks(instance.disk).values():
            total += (size := driver.copy_bytes(instance, guests.disk(uuid, id)))
            if storage_of(id):
                transfers.append(Transfer(stored=0, received=0 if is_live else size))
            else:  # An archive is unpacked, whereas a disk image is only renamed.
                transfers.append(Transfer(stored=size, received=size if driver.export_format == layout.ROOT_TAR else 0))
        if copies := max(largest, 0 if is_live else total):
            _require(guests, "the temporary copies", (guests.transfers, copies))
        return transfers


def measure_volume(guests: Guests, volumes: Volumes, volume: Volume, is_mirrored: bool) -> Transfer:
    if (transfer := volumes.measure(volume, is_mirrored)).received:
        _require(guests, "a temporary copy of the volume", (volumes.machine.state_dir / COPIES, transfer.received))
    return transfer


def check_move(guests: Guests, volumes: Volumes, transfers: list[Transfer]) -> None:
    """Check each transfer on top of the earlier ones. The largest need comes first, so that the error names it."""
    stored, steps = list[Need](), list[list[Need]]()
    for one in transfers:
        directory = volumes.directory(one.backend) if one.backend else guests.directory
        temporary = [(volumes.machine.state_dir / COPIES if one.backend else guests.transfers, one.received)]
        if directory:
            stored.append((directory, one.stored))
            temporary.append((directory, one.scratch))
        steps.append([need for need in (*stored, *temporary) if need[1]])
    for needs in sorted(steps, key=lambda needs: -sum(count for _, count in needs)):
        _require(guests, "the move", *needs)


def _require(guests: Guests, what: str, *needs: Need) -> None:
    check = partial(free_space.require, what, *((Path(path), count) for path, count in needs))
    try:
        file_server.offload(check) if any(file_server.is_remote(path) for path, _ in needs) else check()
    except free_space.NotEnoughSpace as error:
        raise NoSpace(f"{guests.host}: {error}: free space on that host") from None
