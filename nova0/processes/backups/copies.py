"""Selects the disks of a copy in a backup, offers them, and has the controller restore them under new IDs."""

from __future__ import annotations

import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from uuid import uuid4

from msgspec.structs import replace

from nova0.disk_image.layout import ROOT_TAR
from nova0.mesh.errors import MeshError
from nova0.objects import fields
from nova0.objects.backup import ROOT_DEVICE, SavedVolume
from nova0.objects.backup_copy import CopiedServer, CopyOrder, CopyStatus
from nova0.objects.volume import Volume, VolumeLabel
from nova0.processes.backups import staging_area
from nova0.processes.backups.client import Client
from nova0.processes.backups.staging_area import StagedDisk
from nova0.repository.manifest import Blob, Manifest, ServerBackup, VolumeBackup
from nova0.repository.repository import Repository
from nova0.system.failure import Failure

POLL_INTERVAL_S = 0.2
GIB = 1 << 30


@dataclass(frozen=True)
class Copy:
    """A server with its volumes, or a single volume, that is to be restored as `new_id`."""

    new_id: str
    order: CopyOrder
    disks: list[StagedDisk]

    def restore(
        self, client: Client, repository: Repository, state_path: Path, show: Callable[[str], None]
    ) -> tuple[CopyStatus, list[str]]:
        """Return the final status, and what the copy does not get. Raise Failure, MeshError or OSError."""
        client.ask("recovery.check_copy", order=self.order)
        show_wait = None if self.order.is_test else show  # A boot test does not wait for a restore.
        with staging_area.offered(client, repository, state_path, self.disks, show_wait) as offer:
            workflow, left_out = client.ask("recovery.begin_copy", tuple[str, list[str]], order=self.order)
            _wait(client, workflow, lambda stage: show(offer.poll(stage)), lambda status: not status.needs_files)
        status = _wait(client, workflow, show, lambda status: status.finished)
        offer.raise_error()
        return status, left_out


def of_server(manifest: Manifest, server_id: str, name: str, test_timeout_s: float | None = None) -> Copy:
    """Select a server and those of its volumes that the backup has. Raise Failure if it lacks the root volume."""
    server, new_id, volumes = manifest.servers[server_id], str(uuid4()), dict[str, VolumeBackup]()
    for one in server.saved.instance.volumes:
        if one.volume_id in manifest.volumes:
            volumes[str(uuid4())] = manifest.volumes[one.volume_id]
        elif one.boot_index == 0:
            raise Failure(f"the backup does not contain the server's root volume {one.volume_id}")
    order = CopyOrder(
        name=_checked(name),
        server=CopiedServer(
            new_id=new_id, saved=server.saved, disk_format=server.disk_format, firmware=server.firmware
        ),
        volumes={id: one.saved for id, one in volumes.items()},
        test_timeout_s=test_timeout_s,
    )
    disks = [StagedDisk(new_id, device, blob, server.disk_format) for device, blob in server.disks.items()]
    return Copy(new_id, order, disks + [StagedDisk(id, ROOT_DEVICE, one.disk, "qcow2") for id, one in volumes.items()])


def of_volume(volume: VolumeBackup, name: str) -> Copy:
    """Select a volume. Its copy is writable, because mounting a file system may have to replay its journal."""
    return _new_volume(replace(volume.saved, read_only=None), volume.disk, name)


def of_disk(manifest: Manifest, server: ServerBackup, device: str, name: str) -> Copy:
    """Select a local disk or a volume of a server by its device. Raise Failure if it cannot become a volume."""
    instance = server.saved.instance
    volumes = {one.device: manifest.volumes.get(one.volume_id) for one in instance.volumes}
    if volume := volumes.get(device):
        return of_volume(volume, name)
    if device not in server.disks:
        known = ", ".join(sorted([*server.disks, *(one for one in volumes if volumes[one])]))
        raise Failure(f"the backup has no disk {device} of server {instance.name}: it has {known or 'none'}")
    if server.disk_format == ROOT_TAR:
        raise Failure(
            f"server {instance.name} is a container, whose root is a tar archive and cannot become a volume: "
            "`nova0 export SERVER --from PATH` writes that archive"
        )
    blob = server.disks[device]
    saved = SavedVolume(
        volume=Volume(id=instance.uuid, generation=0, backend="local", size_gb=max(1, -(-blob.size // GIB))),
        label=VolumeLabel(id=instance.uuid, project_id=instance.project_id, user_id=instance.user_id),
        host=server.saved.host,
        description=f"Disk {device} of server {instance.name}, from a backup",
    )
    return _new_volume(saved, blob, name)


def _new_volume(saved: SavedVolume, blob: Blob, name: str) -> Copy:
    new_id = str(uuid4())
    order = CopyOrder(name=_checked(name), volumes={new_id: saved})
    return Copy(new_id, order, [StagedDisk(new_id, ROOT_DEVICE, blob, "qcow2")])


def _checked(name: str) -> str:
    if not name.strip() or name != fields.name(name):
        raise Failure("the new name must have 1 to 255 printable characters", code=2)
    return name


def _wait(
    client: Client, workflow: str, show: Callable[[str], None], until: Callable[[CopyStatus], bool]
) -> CopyStatus:
    status: CopyStatus
    try:
        while not until(status := client.ask("recovery.copy_status", CopyStatus, id=workflow)):
            show(status.stage)
            time.sleep(POLL_INTERVAL_S)
    except MeshError as error:
        raise Failure(f"{error}. `nova0 operation wait {workflow}` shows what became of the copy") from error
    return status
