"""Lists, verifies and prunes the backups of a repository. None of this needs a running cloud."""

from __future__ import annotations

import time
from contextlib import suppress
from functools import cache
from typing import Any
from uuid import UUID

from nova0.cli.backups.repository import Damaged, Repository
from nova0.cli.output import Progress
from nova0.system import atomic_file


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

    A corrupt block is renamed, so that the next backup reads that data from the disk again.
    """

    @cache
    def is_intact(digest: str) -> bool:
        try:
            repository.read_block(digest)
        except Damaged:
            with suppress(OSError):  # The file is missing, or the medium is read-only.
                atomic_file.move(repository.block_path(digest), repository.block_path(digest).with_suffix(".damaged"))
            return False
        return True

    problems = []
    for name in repository.up_to(None):
        try:
            for what, blob in repository.manifest(name).blobs():
                progress.stage(f"verify {name}", what)
                if damaged := sum(not is_intact(digest) for digest in blob.blocks.values()):
                    problems.append(f"{name}: {what}: {damaged} of {len(blob.blocks)} blocks are missing or damaged")
        except Damaged as error:
            problems.append(str(error))
    return problems


def prune(repository: Repository, keep: int) -> tuple[list[str], int]:
    """Delete all but the newest `keep` backups, and return the deleted names and the freed bytes.

    An older backup stays if it has the last copy of a server or volume that a kept backup failed to save.
    """
    used, failed, obsolete = set[str](), set[str](), []
    with repository.locked():
        for number, name in enumerate(repository.names()):
            manifest = repository.manifest(name)
            saved = (
                {item.id for item in manifest.items()}
                | set(manifest.images)
                | {str(UUID(id)) for id in manifest.objects}
            )
            if number >= keep and failed.isdisjoint(saved):
                obsolete.append(name)
                continue
            if number < keep and not repository.has_all(blob for _, blob in manifest.blobs()):
                raise Damaged(f"backup {name} lacks blocks, so nothing was pruned: see `nova0 backup --verify`")
            failed = (failed - saved) | set(manifest.failed if number < keep else ())
            used.update(digest for _, blob in manifest.blobs() for digest in blob.blocks.values())
        for name in obsolete:
            repository.manifest_path(name).unlink()
        if obsolete:
            atomic_file.sync_folder(repository.manifest_path(obsolete[0]).parent)
        freed = 0
        for file in (repository.path / "blocks").glob("??/*"):
            if file.name not in used and file.is_file():
                freed += file.stat().st_size
                file.unlink()
    return obsolete, freed
