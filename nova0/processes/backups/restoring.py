"""Restores the controller, servers and volumes from a repository."""

from __future__ import annotations

import shlex
import time
from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager, suppress
from functools import partial
from pathlib import Path
from typing import Any

from nova0.controller.data_files import pins
from nova0.controller.db.transfer import copying
from nova0.controller.image import storage
from nova0.controller.recovery import archive
from nova0.mesh.errors import MeshError
from nova0.objects.backup import ROOT_DEVICE, Item, OperationStatus, SavedServer
from nova0.objects.share import MOUNTED_KINDS, Share
from nova0.objects.share_files import SharedDirectory
from nova0.processes.backups import copies, disk_files, restore_space, share_restoring, staging_area
from nova0.processes.backups.client import Client, Outdated, find, title
from nova0.processes.backups.staging_area import Offer, StagedDisk
from nova0.repository.manifest import Blob, Manifest, ShareBackup
from nova0.repository.repository import Repository
from nova0.system import free_space
from nova0.system.failure import Failure
from nova0.system.progress import Progress

POLL_INTERVAL_S = 0.2


def unpack_controller(
    repository: Repository, backup: str | None, into: Path, state_path: Path, progress: copying.Progress
) -> archive.Manifest:
    """Write the controller's files and its missing images and other data files into an empty directory."""
    with repository.reading():
        return _unpack_controller(
            repository, repository.manifest(repository.up_to(backup)[0]), into, state_path, progress
        )


def _unpack_controller(
    repository: Repository, manifest: Manifest, into: Path, state_path: Path, progress: copying.Progress
) -> archive.Manifest:
    disk_files.write(into / "tar", manifest.controller.size, repository.extents(manifest.controller))
    unpacked = archive.unpack(into / "tar", into, state_path, progress)
    missing: list[tuple[str, Path, Blob]] = []
    for id, blob in manifest.images.items():
        if not pins.keep_as(storage.path(state_path, id), into / archive.IMAGES / id):
            missing.append((f"image {id}", into / archive.IMAGES / id, blob))
    for name, blob in manifest.data_files().items():
        if not pins.keep_as(state_path / name, into / name):
            missing.append(("data files", into / name, blob))
    free_space.require("the images and data files", (into, sum(one.data_bytes() for *_, one in missing)))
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
    raise Failure(f"{where} has no {kind} {name}: `nova0 backup list {repository.path} --json` shows the contents")


def locate_share(repository: Repository, backup: str | None, name: str) -> tuple[str, Manifest, str]:
    """Return the same as `locate` for a share, with its ID."""
    for candidate in repository.up_to(backup)[: 1 if backup else None]:
        manifest = repository.manifest(candidate)
        if len(ids := [id for id, one in manifest.shares.items() if name in (id, one.share.name)]) > 1:
            raise Failure(f"several shares are named {name}: use one of the IDs {', '.join(ids)}")
        if ids:
            return candidate, manifest, ids[0]
    raise Failure(f"{f'backup {backup}' if backup else repository.path} has no share {name}")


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
    """Restores servers and volumes, as themselves or as copies, and shares. The caller holds the shared lock.

    `results` gets an entry for each attempt, and `warnings` what the restored servers still need.
    """

    def __init__(self, client: Client, repository: Repository, state_path: Path, progress: Progress) -> None:
        self._client, self._repository, self._state_path, self._progress = client, repository, state_path, progress
        self.results: list[dict[str, Any]] = []
        self.warnings: list[str] = []

    def everything(self, backup: str | None) -> None:
        """Restore all that the store has and no host has, each from the newest backup that contains it."""
        lost = self._lost(self._client.ask("capture.items", list[Item]))
        for one in self._directories():
            with suppress(MeshError, Failure):  # A host that is gone has no share to fill.
                is_lost = one.is_backed_up and not self._client.ask("share_files.has_files", share=one.share)
                if is_lost and (found := self._find_share(backup, one)) and found[1].data.size:
                    self._restore_share(*found, one.share, replace=False)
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

    def share(self, backup: str | None, name: str, confirm: Callable[[str], None] | None = None) -> None:
        """Restore the files of a share. One that has files is replaced after `confirm` has accepted the question."""
        matches = [one for one in self._directories() if name in (one.share.id, one.share.name)]
        if not matches:
            raise Failure(
                f"the cloud has no shared directory {name}: add it with `nova0 share create {name} /DIRECTORY`"
            )
        if len(matches) > 1:
            raise Failure(f"several shares are named {name}: use one of {', '.join(one.share.id for one in matches)}")
        [current] = matches
        if (found := self._find_share(backup, current)) is None:
            where = f"backup {backup}" if backup else self._repository.path
            raise Failure(f"{where} has no share {name}. Backups save it after `nova0 share set {name} --backup`")
        if has_files := self._client.ask("share_files.has_files", bool, share=current.share):
            if confirm is None:
                raise Failure(
                    f"share {name} has files, and a plain restore never overwrites them. Add --replace, or get single "
                    f"files with `nova0 backup fetch --share {name} PATH`"
                )
            if running := [one.name for one in current.users if one.runs]:
                raise Failure(f"share {name} is in use: run `nova0 stop {shlex.join(running)}` first")
            confirm(f"Return share {name} to backup {found[0]}? Its present files are moved aside.")
        self._restore_share(*found, current.share, replace=has_files)

    def _directories(self) -> list[SharedDirectory]:
        with suppress(Outdated):
            return list(self._client.ask("share_files.directories", list[SharedDirectory]))
        return []

    def _find_share(self, backup: str | None, current: SharedDirectory) -> tuple[str, ShareBackup] | None:
        for name in self._repository.up_to(backup)[: 1 if backup else None]:
            if saved := share_restoring.saved_copy(self._repository.manifest(name), current):
                return name, saved
        return None

    def _restore_share(self, backup: str, saved: ShareBackup, share: Share, *, replace: bool) -> None:
        result, show = self._new_result(share, backup), partial(self._progress.stage, f"share {share.name}")
        try:
            with staging_area.reserved(self._state_path, show):
                result["notes"] = share_restoring.restore(self._client, self._repository, saved, share, show, replace)
            result["has_data"] = True
        except (MeshError, Failure, OSError) as error:
            result["error"] = str(error)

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
            result["has_data"] = True
            result["new_id"], result["notes"] = copy.new_id, [*(f"not copied: {one}" for one in left_out), hint]

    def _replace(
        self, backup: str, manifest: Manifest, item: Item, volumes: list[Item], confirm: Callable[[str], None]
    ) -> None:
        current: SavedServer | None = self._client.ask("capture.server", SavedServer | None, id=item.id)
        if current is None:
            raise Failure(f"{title(item)} is shelved or being deleted, so its disks cannot be replaced")
        attached = {one.volume_id: one for one in current.instance.volumes}
        own = {id for id, one in attached.items() if not (one.read_only or one.mounts_read_only or one.multiattach)}
        server, replaced = manifest.servers[item.id], [one for one in volumes if one.id in own]
        what = " and ".join([f"server {current.instance.name}", *map(title, replaced)])
        is_shared = any(attached[one.id].mount_id for one in replaced)
        others = " The other containers of these volumes are restarted." if is_shared else ""
        confirm(f"Return {what} to backup {backup}? All later data on these disks is lost.{others}")
        result = self._new_result(item, backup)
        kept = attached.keys() - {one.id for one in replaced}
        result["notes"] += [f"volume {id} keeps its current data" for id in sorted(kept)]
        result["notes"] += [
            f"{title(one)} is no longer attached, and was not restored" for one in volumes if one.id not in attached
        ]
        writable = [one.name for one in current.instance.shares if one.kind in MOUNTED_KINDS and not one.read_only]
        result["notes"] += [f"share {name} keeps its current files" for name in writable]
        volume_disks = [restore_space.of_volume(manifest.volumes[one.id]) for one in replaced]
        try:
            restore_space.require(self._client, [*restore_space.of_server(server, current.host), *volume_disks])
            with self._offered(manifest, [item, *replaced]) as offer:
                operation = self._client.ask(
                    "recovery.replace_server",
                    saved=server.saved,
                    disk_format=server.disk_format,
                    firmware=server.firmware,
                    volumes=[manifest.volumes[one.id].saved for one in replaced],
                )
                self._wait(item, operation, offer, result)
        except (MeshError, Failure, OSError) as error:
            result["error"] = str(error)

    def _lost(self, items: list[Item]) -> list[Item]:
        return list(self._client.ask("recovery.lost", list[Item], items=items))

    def _new_result(self, item: Item | Share, backup: str | None) -> dict[str, Any]:
        """`has_data` becomes true when the data is in place. A server can still fail to start afterwards."""
        what = {"kind": item.kind if isinstance(item, Item) else "share", "id": item.id, "name": item.name}
        self.results.append(what | {"backup": backup, "notes": [], "error": None, "has_data": False})
        return self.results[-1]

    def _restore(self, backup: str, manifest: Manifest, item: Item) -> None:
        result = self._new_result(item, backup)
        try:
            with self._offered(manifest, [item]) as offer:
                if item.kind == "volume":
                    operation = self._client.ask("recovery.restore_volume", saved=manifest.volumes[item.id].saved)
                else:
                    server = manifest.servers[item.id]
                    operation, result["notes"] = self._client.ask(
                        "recovery.restore_server",
                        saved=server.saved,
                        disk_format=server.disk_format,
                        firmware=server.firmware,
                    )
                self._wait(item, operation, offer, result)
        except (MeshError, Failure, OSError) as error:
            result["error"] = str(error)

    def _offered(self, manifest: Manifest, items: list[Item]) -> AbstractContextManager[Offer]:
        disks = []
        for id in (one.id for one in items):
            if server := manifest.servers.get(id):
                disks += [StagedDisk(id, device, blob, server.disk_format) for device, blob in server.disks.items()]
            else:
                disks.append(StagedDisk(id, ROOT_DEVICE, manifest.volumes[id].disk, "qcow2"))
        show = partial(self._progress.stage, title(items[0]))
        return staging_area.offered(self._client, self._repository, self._state_path, disks, show)

    def _wait(self, item: Item, operation: str, offer: Offer, result: dict[str, Any]) -> None:
        while not (status := self._client.ask("recovery.operation", OperationStatus, id=operation)).finished:
            self._progress.stage(title(item), offer.poll(status.step))
            time.sleep(POLL_INTERVAL_S)
        result["has_data"] = not status.error or (item.kind == "server" and status.is_switched)
        if status.error:
            offer.raise_error()
            raise Failure(status.error)
        self.warnings += [f"{title(item)}: {note}" for note in status.notes]


def describe(result: dict[str, Any]) -> str:
    """Return the outcome in an entry of `DiskRestore.results`."""
    if not result["error"]:
        return f"restored from backup {result['backup']}"
    if not result["has_data"]:
        return f"NOT RESTORED: {result['error']}"
    remedy = f"After the repair, run `nova0 restart {shlex.quote(result['name'])} --hard`"
    return f"restored from backup {result['backup']}, but it DID NOT START: {result['error']}. {remedy}"
