"""Lists, verifies and deletes the backups of a repository. None of this needs a running cloud."""

from __future__ import annotations

import sys
import time
from collections.abc import Callable, Collection
from contextlib import suppress
from typing import Any

from nova0.objects.backup import MARKER
from nova0.objects.backup_plan import Settings
from nova0.repository import retention
from nova0.repository.manifest import Manifest
from nova0.repository.repository import Damaged, Repository, Unreadable
from nova0.repository.retention import Dated
from nova0.system.failure import Failure
from nova0.system.progress import Progress

FEW_BLOCKS = 16  # Beyond this number, a majority of unreadable blocks means that the whole destination fails.


def summary(repository: Repository, name: str, manifest: Manifest | None = None) -> dict[str, Any]:
    """Return the time and the contents of a backup. Its manifest is read unless the caller has it."""
    manifest = manifest or repository.manifest(name)
    return {
        "name": name,
        "made": time.strftime("%Y-%m-%d %H:%M UTC", time.gmtime(manifest.made_at)),
        "servers": [{"id": one.id, "name": one.name} for one in manifest.items() if one.kind == "server"],
        "volumes": [{"id": one.id, "name": one.name} for one in manifest.items() if one.kind == "volume"],
        "shares": [{"id": id, "name": one.share.name} for id, one in manifest.shares.items()],
        "failed": list(manifest.failed.values()),
    }


class Verification:
    """Checks that all blocks of all backups exist, and reads some or all of them. The caller holds the shared lock."""

    def __init__(self, repository: Repository) -> None:
        self._repository, self._problems = repository, list[str]()
        self._faults: dict[str, type[Damaged] | None] = {}
        self._names: list[str] = []
        self.blocks: set[str] = set()
        self.damaged: set[str] = set()
        if repository.marker_file != MARKER:
            self._problems.append(f"{repository.path}/{MARKER} is missing or damaged: the next backup writes it again")
        for name in repository.up_to(None):
            try:
                self.blocks |= repository.manifest(name).block_ids()
                self._names.append(name)
            except Damaged as error:
                self._problems.append(str(error))
        repository.list_blocks()

    def read(self, ids: Collection[str], progress: Progress) -> None:
        """Read those of these blocks that the repository has not verified yet."""

        def check(id: str) -> tuple[str, type[Damaged] | None]:
            try:
                self._repository.read_block(id)
            except Damaged as error:
                return id, type(error)
            return id, None

        wanted = sorted(set(ids).difference(self._repository.intact, self._faults))
        for number, (id, fault) in enumerate(self._repository.in_parallel(check, wanted)):
            progress.stage("verify", f"{100 * number // len(wanted)} %")
            self._faults[id] = fault

    def problems(self) -> list[str]:
        """Return a line for each damaged part of a backup.

        A corrupt or unreadable block is renamed, so that the next backup reads that data from the disk again. If the
        destination fails as a whole, this raises OSError and renames nothing.
        """
        repository, faults = self._repository, self._faults
        read = len(faults.keys() | repository.intact)
        if (unreadable := list(faults.values()).count(Unreadable)) > max(FEW_BLOCKS, read // 2):
            raise OSError(
                f"{unreadable} of the {read} blocks in {repository.path} cannot be read, so none was marked as "
                "damaged: check its disk and its connection, and verify it again"
            )
        suspects = (id for id in sorted(self.blocks) if faults.get(id) or id not in repository.index)
        self.damaged = damaged = set(filter(repository.set_aside_if_damaged, suspects))
        lines = []
        for name in self._names if damaged else ():
            for what, blob in repository.manifest(name).blobs():
                if count := sum(id in damaged for id in blob.blocks.values()):
                    lines.append(f"{name}: {what}: {count} of {len(blob.blocks)} blocks are missing or damaged")
        return self._problems + lines


def verify(repository: Repository, progress: Progress) -> list[str]:
    """Read every block once, and return the same as `Verification.problems`."""
    with repository.reading():
        repository.intact.clear()
        verification = Verification(repository)
        verification.read(verification.blocks, progress)
        return verification.problems()


def prune(repository: Repository, keep: int) -> tuple[list[str], int]:
    """Delete all but the newest `keep` backups, and return the deleted names and the freed bytes."""

    def choose(backups: list[Dated], protected: set[str]) -> set[str]:
        for one in backups[:keep]:
            if not one.is_intact:
                raise Damaged(
                    f"backup {one.name} lacks blocks, so nothing was pruned: see `nova0 backup --verify PATH`"
                )
        return retention.kept(backups, keep, time.time(), protected)

    return _keep_only(repository, choose)


def rotate(
    repository: Repository, settings: Settings, plan_created_at: float = 0.0, scheduled: Collection[str] = ()
) -> tuple[list[str], list[str]]:
    """Apply a plan's retention. Return the deleted backups, and those that stay because of their future date."""
    future, now = list[str](), time.time()

    def choose(backups: list[Dated], protected: set[str]) -> set[str]:
        future.extend(retention.future(backups, now))
        protected = protected.union(retention.existing(backups, settings, plan_created_at), scheduled)
        return retention.kept(backups, settings, now, protected)

    return _keep_only(repository, choose)[0], future


def remove(repository: Repository, name: str) -> int | None:
    """Delete one backup, even a damaged one. Return the freed bytes, or None if another manifest is unreadable."""
    with repository.locked():
        with repository.locks.deleting():
            if name in repository.protected():
                raise Failure(
                    f"backup {name} is protected: run `nova0 backup unprotect {repository.path} {name}` first"
                )
            repository.delete_backups(repository.up_to(name)[:1])
        with suppress(Damaged):
            return delete_unused_blocks(repository)
    return None


def delete_unused_blocks(repository: Repository) -> int:
    """Delete the blocks that no backup needs, such as those of a failed run, and return the freed bytes."""
    return _keep_only(repository, lambda backups, _: {one.name for one in backups})[1]


def _keep_only(repository: Repository, choose: Callable[[list[Dated], set[str]], set[str]]) -> tuple[list[str], int]:
    """Delete the backups that `choose` does not return, and then the blocks that the others do not need.

    Each manifest is read once. Return the deleted names and the freed bytes. Raise InUse if there is a reader.
    """
    with repository.locked(), repository.locks.deleting():
        backups, blocks = list[Dated](), dict[str, tuple[str, ...]]()
        for name in repository.names():
            manifest = repository.manifest(name)
            blocks[name] = tuple(map(sys.intern, manifest.block_ids()))  # The backups share most of these strings.
            is_intact = all(id in repository.index for id in blocks[name])
            backups.append(Dated(name, manifest.made_at, is_intact, manifest.saved_ids(), frozenset(manifest.failed)))
        kept = choose(backups, repository.protected())
        obsolete = [name for name in blocks if name not in kept]
        used = {id for name in blocks if name in kept for id in blocks[name]}
        repository.delete_backups(obsolete)
        unused = [file for file in repository.index.files() if file.rpartition("/")[2] not in used]
        if not set(repository.names()) <= set(blocks):
            raise Failure(f"another machine is writing to {repository.path}, so its unused blocks were not deleted")
        return obsolete, repository.delete_blocks(unused)
