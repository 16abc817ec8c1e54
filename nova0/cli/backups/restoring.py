"""Restores the controller, servers and volumes from a repository."""

from __future__ import annotations

import shlex
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import Any

from nova0.cli import terminal
from nova0.cli.backups import copies, disk_files, restore_space, staging_area
from nova0.cli.backups.client import Client, find, title
from nova0.cli.backups.manifest import Blob, Manifest
from nova0.cli.backups.repository import Repository
from nova0.cli.failure import Failure
from nova0.cli.output import Progress
from nova0.controller.data_files import pins, staging
from nova0.controller.db.transfer import copying
from nova0.controller.image import storage
from nova0.controller.recovery import archive
from nova0.deprecation import warn_user
from nova0.mesh.errors import MeshError
from nova0.objects.backup import ROOT_DEVICE, Item, OperationStatus, SavedServer
from nova0.system import free_space

POLL_INTERVAL_S = 0.2


def unpack_controller(
    repository: Repository, backup: str | None, into: Path, state_path: Path, progress: copying.Progress
) -> archive.Manifest:
    """Write the controller's files and its missing images and other data files into an empty directory."""
    manifest = repository.manifest(repository.up_to(backup)[0])
    disk_files.write(into / "tar", manifest.controller.size, repository.extents(manifest.controller))
    unpacked = archive.unpack(into / "tar", into, state_path, progress)
    missing: list[tuple[str, Path, Blob]] = []
    for id, blob in manifest.images.items():
        if not pins.keep_as(storage.path(state_path, id), into / archive.IMAGES / id):
            missing.append((f"image {id}", into / archive.IMAGES / id, blob))
    for name, blob in manifest.data_files().items():
        if not pins.keep_as(state_path / name, into / name):
            missing.append(("data files", into / name, blob))
    free_space.require("the images and data files", (into, sum(restore_space.data_bytes(one) for *_, one in missing)))
    for what, path, blob in missing:
        progress("unpack", what)
        disk_files.write(path, blob.size, repository.extents(blob))
    return unpacked


def locate(
    repository: Repository, backup: str | None, kind: str, name: str, current: Sequence[Item] = ()
) -> tuple[str, Manifest, Item]:
    """Return the newest backup that has a server or volume, or the named one. Raise Failure if there is none.

    `current` has the items of the running cloud, so that an item is also found under a name that it got later."""
    renamed = [one.id for one in current if (one.kind, one.name) == (kind, name)]
    for candidate in repository.up_to(backup)[: 1 if backup else None]:
        manifest = repository.manifest(candidate)
        for wanted in (name, *(renamed if len(renamed) == 1 else ())):
            if item := find(manifest.items(), kind, wanted):
                return candidate, manifest, item
    where = f"backup {backup}" if backup else repository.path
    raise Failure(f"{where} has no {kind} {name}: `nova0 backup --list --json PATH` shows the contents")


def name_conflict(item: Item, name: str, current: Sequence[Item]) -> str:
    """Describe both items if `name` selects `item` in a backup but another one in the cloud, or return ""."""
    others = [one.id for one in current if (one.kind, one.name) == (item.kind, name) and one.id != item.id]
    if name == item.id or not others:
        return ""
    fate = next((f"is now named {one.name}" for one in current if one.id == item.id), "no longer exists")
    return (
        f"in the backup, {name} is the {item.kind} {item.id}, which {fate}; in the cloud, {name} is {', '.join(others)}"
    )


def select(
    repository: Repository, backup: str | None, kind: str, name: str, current: Sequence[Item]
) -> tuple[str, Manifest, Item]:
    """Return the same as `locate`, but raise Failure if the name now belongs to another server or volume."""
    backup, manifest, item = locate(repository, backup, kind, name, current)
    if conflict := name_conflict(item, name, current):
        raise Failure(f"{conflict}. Nothing was changed: give the ID of the {kind} that you want to restore")
    return backup, manifest, item


class DiskRestore:
    """Restores servers and volumes, as themselves or as copies. `results` gets an entry for each attempt."""

    def __init__(self, client: Client, repository: Repository, state_path: Path, progress: Progress) -> None:
        self._client, self._repository, self._state_path, self._progress = client, repository, state_path, progress
        self.results: list[dict[str, Any]] = []

    def everything(self, backup: str | None) -> None:
        """Restore all that the store has and no host has, each from the newest backup that contains it."""
        lost = self._lost(self._client.ask("capture.items", list[Item]))
        sources: dict[str, tuple[str, Manifest]] = {}
        for name in self._repository.up_to(backup):
            if missing := {item.id for item in lost} - set(sources):
                manifest = self._repository.manifest(name)
                sources |= {item.id: (name, manifest) for item in manifest.items() if item.id in missing}
        for item in sorted(lost, key=lambda item: item.kind != "volume"):
            if item.id in sources:
                self._restore(*sources[item.id], item)
            else:
                self._new_result(item, None)["error"] = "no backup contains it"

    def one(self, backup: str | None, kind: str, name: str, confirm: Callable[[str], None] | None = None) -> None:
        """Restore a volume, or a server with its lost volumes.

        An existing server is replaced after `confirm` has accepted the question. Without it, Failure is raised.
        """
        current = self._client.ask("recovery.items", list[Item])
        backup, manifest, item = select(self._repository, backup, kind, name, current)
        existing = {one.id: one for one in current}  # Questions and results use the current names.
        item = existing.get(item.id, item)
        attached = (
            {one.volume_id for one in manifest.servers[item.id].saved.instance.volumes} if kind == "server" else ()
        )
        volumes = [existing.get(one.id, one) for one in manifest.items() if one.id in attached]
        lost = self._lost([*volumes, item])
        if item not in lost and confirm:
            self._replace(backup, manifest, item, volumes, confirm)
            return
        if item not in lost:
            remedy = "Add --replace to return it to the backup, or use" if kind == "server" else "Use"
            raise Failure(
                f"{title(item)} exists, and a plain restore never overwrites it. {remedy} "
                f"`nova0 export SERVER --from {self._repository.path}` to get its old disk"
            )
        for one in lost:
            self._restore(backup, manifest, one)
        self.results[-1]["notes"] += [
            f"{title(one)} exists and keeps its current data" for one in volumes if one not in lost
        ]

    def copy(self, backup: str | None, server: str, new_name: str) -> None:
        """Restore a server and its volumes under new IDs, and leave the new server stopped.

        The result has the new server's ID as `new_id`. Raise Failure if the backup does not have what a copy needs.
        """
        current = self._client.ask("recovery.items", list[Item])
        backup, manifest, item = select(self._repository, backup, "server", server, current)
        hint = f"the copy is stopped, because it would act like the original: run `nova0 start {shlex.quote(new_name)}`"
        self._restore_copy(backup, item, copies.of_server(manifest, item.id, new_name), hint)

    def disk_as_volume(self, backup: str | None, kind: str, name: str, device: str | None, new_name: str) -> None:
        """Restore a volume, or the disk `device` of a server, as a new volume. The default is the root disk.

        The result has the new volume's ID as `new_id`. Raise Failure if the backup has no such disk.
        """
        current = self._client.ask("recovery.items", list[Item])
        backup, manifest, item = select(self._repository, backup, kind, name, current)
        if kind == "volume":
            copy = copies.of_volume(manifest.volumes[item.id], new_name)
        else:
            copy = copies.of_disk(manifest, manifest.servers[item.id], device or ROOT_DEVICE, new_name)
        hint = f"to read its files, run `nova0 volume attach {shlex.quote(new_name)} SERVER`"
        self._restore_copy(backup, item, copy, hint)

    def _restore_copy(self, backup: str, item: Item, copy: copies.Copy, hint: str) -> None:
        result, show = self._new_result(item, backup), partial(self._progress.stage, title(item))
        result["new_id"] = None
        try:
            status, left_out = copy.restore(self._client, self._repository, self._state_path, show)
        except (MeshError, Failure, OSError) as error:
            result["error"] = str(error)
            return
        if status.error:
            result["error"] = status.error
        else:
            result["new_id"], result["notes"] = copy.new_id, [*(f"not copied: {one}" for one in left_out), hint]

    def _replace(
        self, backup: str, manifest: Manifest, item: Item, volumes: list[Item], confirm: Callable[[str], None]
    ) -> None:
        current: SavedServer | None = self._client.ask("capture.server", SavedServer | None, id=item.id)
        if current is None:
            raise Failure(f"{title(item)} is shelved or being deleted, so its disks cannot be replaced")
        attached = {one.volume_id: one for one in current.instance.volumes}
        own = {id for id, one in attached.items() if not (one.read_only or one.multiattach)}
        server, replaced = manifest.servers[item.id], [one for one in volumes if one.id in own]
        what = " and ".join([f"server {current.instance.name}", *map(title, replaced)])
        confirm(f"Return {what} to backup {backup}? All later data on these disks is lost.")
        result = self._new_result(item, backup)
        kept = attached.keys() - {one.id for one in replaced}
        result["notes"] += [f"volume {id} keeps its current data" for id in sorted(kept)]
        result["notes"] += [
            f"{title(one)} is no longer attached, and was not restored" for one in volumes if one.id not in attached
        ]
        volume_disks = [restore_space.of_volume(manifest.volumes[one.id]) for one in replaced]
        try:
            with self._staged([*restore_space.of_server(server, current.host), *volume_disks]):
                self._stage(item, server.disks, server.disk_format)
                for one in replaced:
                    self._stage(one, {ROOT_DEVICE: manifest.volumes[one.id].disk}, "qcow2")
                operation = self._client.ask(
                    "recovery.replace_server",
                    saved=server.saved,
                    disk_format=server.disk_format,
                    firmware=server.firmware,
                    volumes=[manifest.volumes[one.id].saved for one in replaced],
                )
                self._wait(item, operation)
        except (MeshError, Failure, OSError) as error:
            result["error"] = str(error)

    def _lost(self, items: list[Item]) -> list[Item]:
        return list(self._client.ask("recovery.lost", list[Item], items=items))

    def _new_result(self, item: Item, backup: str | None) -> dict[str, Any]:
        self.results.append(
            {"kind": item.kind, "id": item.id, "name": item.name, "backup": backup, "notes": [], "error": None}
        )
        return self.results[-1]

    def _restore(self, backup: str, manifest: Manifest, item: Item) -> None:
        result = self._new_result(item, backup)
        try:
            if item.kind == "volume":
                volume = manifest.volumes[item.id]
                with self._staged([restore_space.of_volume(volume)]):
                    self._stage(item, {ROOT_DEVICE: volume.disk}, "qcow2")
                    self._wait(item, self._client.ask("recovery.restore_volume", saved=volume.saved))
                return
            server = manifest.servers[item.id]
            with self._staged(restore_space.of_server(server)):
                self._stage(item, server.disks, server.disk_format)
                operation, result["notes"] = self._client.ask(
                    "recovery.restore_server",
                    saved=server.saved,
                    disk_format=server.disk_format,
                    firmware=server.firmware,
                )
                self._wait(item, operation)
        except (MeshError, Failure, OSError) as error:
            result["error"] = str(error)

    @contextmanager
    def _staged(self, disks: list[restore_space.Disk]) -> Iterator[None]:
        """Reserve the staging area, and raise Failure unless there is space to restore these disks."""
        with staging_area.reserved(self._state_path):
            restore_space.require(self._state_path, disks)
            yield

    def _stage(self, item: Item, disks: dict[str, Blob], disk_format: str) -> None:
        for device, blob in disks.items():
            self._progress.stage(title(item), f"reading {device}")
            path = staging.path(self._state_path, item.id, device)
            disk_files.write(path, blob.size, self._repository.extents(blob), disk_format)

    def _wait(self, item: Item, operation: str) -> None:
        while not (status := self._client.ask("recovery.operation", OperationStatus, id=operation)).finished:
            self._progress.stage(title(item), status.step)
            time.sleep(POLL_INTERVAL_S)
        if status.error:
            raise Failure(status.error)
        for note in status.notes:
            warn_user(terminal.cell(f"{title(item)}: {note}"))
