"""Writes one disk of a server, or a volume, into a file that other programs can use."""

from __future__ import annotations

import os
from collections.abc import Sequence
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path

from nova0.disk_image.layout import ROOT_TAR
from nova0.objects.backup import ROOT_DEVICE, Bitmaps, Item, SavedServer, SavedVolume
from nova0.objects.instance import Instance
from nova0.processes.backups import disk_files
from nova0.processes.backups.client import Capture, Client, find
from nova0.processes.backups.restoring import locate, name_conflict
from nova0.repository.repository import Repository
from nova0.system.failure import Failure
from nova0.system.progress import Progress


@dataclass
class Export:
    """Exports the disk `device` of the server or volume `name`. `notes` gets what the file does not contain."""

    kind: str
    name: str
    device: str
    file: Path  # If it is a directory, the file gets its name from `name` and the format.
    disk_format: str
    progress: Progress
    notes: list[str] = field(default_factory=list)

    def from_cloud(self, client: Client) -> None:
        """Copy the disk as it is now."""
        item = find(client.ask("capture.items", list[Item]), self.kind, self.name)
        server: SavedServer | None = None
        if item and self.kind == "server":
            server = client.ask("capture.server", SavedServer | None, id=item.id)
        if item is None or (self.kind == "server" and server is None):
            raise Failure(
                f"this machine knows no {self.kind} {self.name} with a disk: run the command on the controller, or "
                "with --local on the host that has the disk"
            )
        volume_id = self._volume_id(server.instance) if server else item.id
        if server and volume_id is None:
            with Capture(client, server.host) as capture:
                capture.ask("begin_server", uuid=item.id, disk=server.instance.disk, bitmaps=Bitmaps(), hold=False)
                self._write(capture, self.device)
            return
        volume: SavedVolume | None = client.ask("capture.volume", SavedVolume | None, id=volume_id)
        if volume is None:
            raise Failure(f"the disk is a volume on another host: run `nova0 export --volume {volume_id}` there")
        _refuse_encrypted(volume)
        with Capture(client, volume.host) as capture:
            capture.ask("begin_volume", volume=volume.volume, bitmaps=Bitmaps())
            self._write(capture, ROOT_DEVICE)

    def from_backup(self, repository: Repository, backup: str | None, current: Sequence[Item] = ()) -> None:
        """Copy the disk from the named backup, or from the newest one that has it.

        `current` has the items of the backup's cloud. A note says if the name now belongs to another item."""
        backup, manifest, item = locate(repository, backup, self.kind, self.name, current)
        if conflict := name_conflict(item, self.name, current):
            self.notes.append(f"{conflict}. The file has the data of {item.id}: give an ID to choose")
        server = manifest.servers.get(item.id)
        volume_id = self._volume_id(server.saved.instance) if server else item.id
        if volume := manifest.volumes.get(volume_id or ""):
            _refuse_encrypted(volume.saved)
            blob, stored = volume.disk, "qcow2"
        elif server and self.device in server.disks:
            blob, stored = server.disks[self.device], server.disk_format
        else:
            raise Failure(f"backup {backup} does not contain that disk")
        self._choose_file(stored)
        self.progress.stage("export", f"backup {backup}")
        disk_files.write(self.file, blob.size, repository.extents(blob), self.disk_format)

    def _volume_id(self, instance: Instance) -> str | None:
        """Return the volume behind the wanted device, or None for a local disk. Raise Failure if there is neither."""
        devices: dict[str, str | None] = dict.fromkeys([ROOT_DEVICE, *(one.device for one in instance.ephemeral_disks)])
        devices |= {one.device: one.volume_id for one in instance.volumes}
        if self.device not in devices:
            raise Failure(f"server {self.name} has no disk {self.device}: its disks are {', '.join(sorted(devices))}")
        if others := sorted(set(devices) - {self.device}):
            self.notes.append(f"the server's other disks are not in the file: {', '.join(others)} (see --disk)")
        if self.device == ROOT_DEVICE and instance.devices.keeps_state:
            self.notes.append("the server uses UEFI or a TPM, whose state is not in the file")
        if self.device == ROOT_DEVICE and instance.origin.kernel:
            self.notes.append("the server boots a separate kernel image, which is not in the file")
        return devices[self.device]

    def _choose_file(self, stored_format: str) -> None:
        if stored_format == ROOT_TAR:
            if self.disk_format == "raw" or self.file.suffix == ".qcow2":
                raise Failure(f"{self.name} is a container, whose export is a tar archive and not a disk image", code=2)
            self.disk_format = "tar"
            self.notes.append("the server is a container, so the file is a tar archive")
        if self.file.is_dir():
            self.file /= f"{self.name.replace('/', '_')}.{self.disk_format}"
        refuse_existing(self.file)

    def _write(self, capture: Capture, device: str) -> None:
        show = partial(self.progress.stage, "export")
        disk = capture.wait(show).get(device)
        if disk is None or disk.incremental:
            raise Failure(f"the host has not sent a complete copy of {device}")
        self._choose_file(disk.disk_format)
        disk_files.write(self.file, disk.size, capture.extents(device, disk, show), self.disk_format)


def _refuse_encrypted(saved: SavedVolume) -> None:
    if saved.volume.encrypted:
        raise Failure(f"volume {saved.label.id} is encrypted and cannot be exported: copy its files inside a server")


def refuse_existing(file: Path) -> None:
    """Raise Failure if an export would overwrite something."""
    if os.path.lexists(file):
        raise Failure(f"{file} already exists: remove it, or name another file")
