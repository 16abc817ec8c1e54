"""Asks the hosts whether they have space to restore disks beside the present ones."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator
from contextlib import suppress
from typing import NamedTuple

from nova0.objects.errors import NoSpace
from nova0.objects.space import Transfer
from nova0.processes.backups.client import Client, Outdated, title
from nova0.repository.manifest import Blob, Manifest, ServerBackup, VolumeBackup

MAX_WARNINGS = 10


class Disk(NamedTuple):
    blob: Blob
    host: str
    pool: str = ""  # Only a volume has a pool.


def of_server(server: ServerBackup, host: str = "") -> list[Disk]:
    """Return the local disks of a server that is restored on `host`, or else on the host that it had."""
    return [Disk(blob, host or server.saved.host) for blob in server.disks.values()]


def of_volume(volume: VolumeBackup) -> Disk:
    return Disk(volume.disk, volume.saved.host, volume.saved.volume.backend)


def require(client: Client, disks: Iterable[Disk]) -> None:
    """Raise NoSpace unless the disks fit. A host that cannot be asked checks its space when it receives them."""
    transfers = defaultdict[str, list[Transfer]](list)
    for one in disks:
        transfers[one.host].append(Transfer(stored=one.blob.data_bytes(), backend=one.pool))
    for host, needs in transfers.items():
        with suppress(Outdated):
            client.ask("recovery.check_space", host=host, transfers=needs)


def warnings(client: Client, manifest: Manifest) -> list[str]:
    """Return a line for each server and volume that could not be restored beside its present disks."""
    found = []
    for what, disks in _restores(manifest):
        try:
            require(client, disks)
        except NoSpace as error:
            found.append(f"{what} could not be restored while it exists: {error.message}")
    more = [f"{len(found) - MAX_WARNINGS} more could not be restored either"] * (len(found) > MAX_WARNINGS)
    return found[:MAX_WARNINGS] + more


def _restores(manifest: Manifest) -> Iterator[tuple[str, list[Disk]]]:
    attached: set[str] = set()
    for item in manifest.items():
        if item.kind == "server":
            attached.update(ids := manifest.volumes_of(item.id).values())
            yield title(item), of_server(manifest.servers[item.id]) + [of_volume(manifest.volumes[id]) for id in ids]
        elif item.id not in attached:
            yield title(item), [of_volume(manifest.volumes[item.id])]
