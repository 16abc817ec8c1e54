"""Lists, verifies and prunes the backups of a repository. None of this needs a running cloud."""

from __future__ import annotations

import time
from collections.abc import Collection
from contextlib import suppress
from typing import Any
from uuid import UUID

from nova0.cli.backups import retention
from nova0.cli.backups.manifest import Blob, Manifest
from nova0.cli.backups.repository import Damaged, Repository, Unreadable, in_parallel
from nova0.cli.failure import Failure
from nova0.cli.output import Progress
from nova0.objects.backup_plan import Settings

FEW_BLOCKS = 16  # Beyond this number, a majority of unreadable blocks means that the whole destination fails.


def summary(repository: Repository, name: str) -> dict[str, Any]:
    """Return the time and the contents of a backup."""
    manifest = repository.manifest(name)
    return {
        "name": name,
        "made": time.strftime("%Y-%m-%d %H:%M UTC", time.gmtime(manifest.made_at)),
        "servers": [{"id": one.id, "name": one.name} for one in manifest.items() if one.kind == "server"],
        "volumes": [{"id": one.id, "name": one.name} for one in manifest.items() if one.kind == "volume"],
        "failed": list(manifest.failed.values()),
    }


def verify(repository: Repository, progress: Progress) -> list[str]:
    """Read every block once, and return a line for each damaged part of a backup.

    A corrupt or unreadable block is renamed, so that the next backup reads that data from the disk again. If the
    destination fails as a whole, this raises OSError and renames nothing.
    """

    def check(id: str) -> tuple[str, type[Damaged] | None]:
        try:
            repository.read_block(id)
        except Damaged as error:
            return id, type(error)
        return id, None

    problems, faults = [], dict[str, type[Damaged] | None]()
    suspects: list[tuple[str, Blob]] = []
    for name in repository.up_to(None):
        try:
            for what, blob in repository.manifest(name).blobs():
                progress.stage(f"verify {name}", what)
                faults.update(in_parallel(check, set(blob.blocks.values()).difference(faults)))
                if any(faults[id] for id in blob.blocks.values()):
                    suspects.append((f"{name}: {what}", blob))
        except Damaged as error:
            problems.append(str(error))
    if (unreadable := list(faults.values()).count(Unreadable)) > max(FEW_BLOCKS, len(faults) // 2):
        raise OSError(
            f"{unreadable} of the {len(faults)} blocks in {repository.path} cannot be read, so none was marked as "
            "damaged: check its disk and its connection, and verify it again"
        )
    damaged = {id for id, fault in faults.items() if fault and repository.set_aside_if_damaged(id)}
    for title, blob in suspects:
        if count := sum(id in damaged for id in blob.blocks.values()):
            problems.append(f"{title}: {count} of {len(blob.blocks)} blocks are missing or damaged")
    return problems


def prune(repository: Repository, keep: int) -> tuple[list[str], int]:
    """Delete all but the newest `keep` backups, and return the deleted names and the freed bytes."""
    with repository.locked():
        names = repository.names()
        for name in names[:keep]:
            if not _is_intact(repository, repository.manifest(name)):
                raise Damaged(f"backup {name} lacks blocks, so nothing was pruned: see `nova0 backup --verify PATH`")
        return _delete_others(repository, names, names[:keep])


def rotate(
    repository: Repository, settings: Settings, plan_created_at: float = 0.0, scheduled: Collection[str] = ()
) -> tuple[list[str], list[str]]:
    """Apply a plan's retention. Return the deleted backups, and those that stay because of their future date."""
    with repository.locked():
        names, now = repository.names(), time.time()
        manifests = ((name, repository.manifest(name)) for name in names)
        dated = [retention.Dated(name, one.made_at, _is_intact(repository, one)) for name, one in manifests]
        kept = retention.kept(dated, settings, now, {*retention.existing(dated, settings, plan_created_at), *scheduled})
        return _delete_others(repository, names, kept)[0], retention.future(dated, now)


def remove(repository: Repository, name: str) -> int | None:
    """Delete one backup, even a damaged one. Return the freed bytes, or None if another manifest is unreadable."""
    with repository.locked():
        repository.storage.delete(repository.manifest_file(repository.up_to(name)[0]))
    with suppress(Damaged):
        return delete_unused_blocks(repository)
    return None


def delete_unused_blocks(repository: Repository) -> int:
    """Delete the blocks that no backup needs, such as those of a failed run, and return the freed bytes."""
    with repository.locked():
        names = repository.names()
        return _delete_others(repository, names, names)[1]


def _is_intact(repository: Repository, manifest: Manifest) -> bool:
    return repository.has_all(blob for _, blob in manifest.blobs())


def _delete_others(repository: Repository, names: list[str], kept: Collection[str]) -> tuple[list[str], int]:
    """Also keep a backup that has the last intact copy of a server or volume that a kept one failed to save."""
    used, failed, obsolete = set[str](), set[str](), []
    for name in names:
        manifest = repository.manifest(name)
        saved = {item.id for item in manifest.items()} | set(manifest.images)
        saved |= {str(UUID(id)) for id in manifest.objects}
        if name not in kept and failed.isdisjoint(saved):
            obsolete.append(name)
            continue
        if failed & saved and _is_intact(repository, manifest):
            failed -= saved
        failed |= set(manifest.failed if name in kept else ())
        used.update(id for _, blob in manifest.blobs() for id in blob.blocks.values())
    for name in obsolete:
        repository.storage.delete(repository.manifest_file(name))
    unused: dict[str, int] = {}
    for files in in_parallel(repository.storage.sizes, (f"blocks/{number:02x}" for number in range(256))):
        unused |= {file: size for file, size in files.items() if file.rpartition("/")[2] not in used}
    if not set(repository.names()) <= set(names):
        raise Failure(f"another machine is writing to {repository.path}, so its unused blocks were not deleted")
    list(in_parallel(repository.storage.delete, unused))
    return obsolete, sum(unused.values())
