"""Computes the free space that a restore needs on this machine, before the restore reads or changes anything."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple

from nova0.cli.backups.manifest import Blob, ServerBackup, VolumeBackup
from nova0.cli.backups.repository import BLOCK_BYTES
from nova0.cli.failure import Failure
from nova0.controller.data_files import staging
from nova0.disk_image.layout import ROOT_TAR
from nova0.processes.node_options import host_name
from nova0.system import free_space


class Disk(NamedTuple):
    """A disk that is staged on this machine, and then sent to `host`."""

    blob: Blob
    disk_format: str
    host: str
    pool: str = ""  # Only a volume has a pool.


def of_server(server: ServerBackup, host: str = "") -> list[Disk]:
    """Return the local disks of a server that is restored on `host`, or else on the host that it had."""
    return [Disk(blob, server.disk_format, host or server.saved.host) for blob in server.disks.values()]


def of_volume(volume: VolumeBackup) -> Disk:
    return Disk(volume.disk, "qcow2", volume.saved.host, volume.saved.volume.backend)


def data_bytes(blob: Blob) -> int:
    """Return the most that the sparse file of a blob can occupy."""
    return min(blob.size, len(blob.blocks) * BLOCK_BYTES)


def require(state_path: Path, disks: Sequence[Disk]) -> None:
    """Raise Failure unless the disks fit, at the step that needs the most. Another host checks its own space."""
    staged = (staging.directory(state_path), sum(data_bytes(one.blob) for one in disks))
    converted = max((data_bytes(one.blob) for one in disks if one.disk_format == "qcow2"), default=0)
    on_host: list[free_space.Need] = []
    for one in (one for one in disks if one.host == host_name()):
        on_host.append((state_path, size := data_bytes(one.blob)))  # The host receives a copy.
        if one.disk_format == ROOT_TAR:
            on_host.append((state_path / "lxc", size))
        elif one.pool and (pool := state_path / "volumes" / one.pool).is_dir():
            on_host.append((pool, size))
    steps = [[staged, (state_path, converted)], [staged, *on_host]]
    try:
        for needs in sorted(steps, key=lambda needs: -sum(count for _, count in needs)):
            free_space.require("the restore", (state_path, 0), *needs)
    except free_space.NotEnoughSpace as error:
        raise Failure(f"{error}: free space there, and try again") from None
