"""Updates an unpacked backup with what must not be lost from the database that it is about to replace.

The backup is changed before it is installed, so no controller ever serves it without these changes.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass, field
from pathlib import Path

import msgspec
import peewee

from nova0.cli.failure import Failure
from nova0.controller.backups import jobs, plans
from nova0.controller.compute.hosts import outdated_servers
from nova0.controller.data_files import audit
from nova0.controller.db import access, server_numbers, witness
from nova0.controller.db.migrations import runner
from nova0.controller.db.sql.connection import Connection
from nova0.controller.db.store import StoreDamaged
from nova0.controller.recovery import adoption, archive, discarded, lineage, lost_snapshots, revocations


@dataclass
class CarryOver:
    """`scratch` has the unpacked backup, which is from `made_at`. `run` sets the last four fields."""

    scratch: Path
    state_path: Path
    made_at: float
    revive_access: bool
    source: tuple[str, str] | None = None  # These are the ID of the repository and the name of the backup.
    newer_objects: list[str] = field(default_factory=list)
    revoked: list[str] = field(default_factory=list)
    warnings: list[str] = field(default_factory=list)
    newer_resources: list[discarded.Discarded] = field(default_factory=list)

    def run(self, replaced_file: Path | None) -> None:
        """Only warn if the replaced database is absent, unreadable or of another cloud. Raises Failure or OSError."""
        with access.connected(self.scratch / archive.STORE, write=True) as backup:
            if self.source:
                with backup.alone():
                    jobs.complete_restored(*self.source)
            try:
                with self._opened(replaced_file, backup) as replaced:
                    self._apply(replaced, backup)
            except _Unusable as reason:
                self._warn(str(reason))
            with backup.alone():
                lineage.record_restore(self.made_at)
                outdated_servers.mark_unfinished()
                server_numbers.leave_gap()
                plans.pause()

    def _apply(self, replaced: Connection, backup: Connection) -> None:
        lost, revoked, warnings = audit.missing(backup, self.state_path, self.scratch), [], []
        try:
            with backup.alone():
                newer_objects = [
                    one.resource.name for one in lost if one.index.keep_newer(one.resource, replaced, self.state_path)
                ]
                adoption.update(self.state_path, adoption.collect(replaced))
                server_numbers.leave_gap(replaced)
                newer_resources = discarded.find(replaced, backup)
                is_later = lineage.descends_from_backup(replaced, self.made_at)
                if is_later and not self.revive_access:
                    revoked, warnings = revocations.carry_over(replaced), revocations.shared_again(replaced)
                if is_later:
                    warnings += lost_snapshots.mark(replaced)
        except (msgspec.MsgspecError, ValueError, peewee.PeeweeException, StoreDamaged) as error:
            raise _Unusable(f"the replaced database cannot be read ({error})") from error
        self.newer_objects, self.revoked, self.warnings = newer_objects, revoked, warnings
        self.newer_resources = newer_resources
        if self.revive_access:
            self._warn("--revive-access was given")
        elif not is_later:
            self._warn("the replaced database does not descend from this backup")

    def _warn(self, reason: str) -> None:
        self.warnings.append(
            f"access that was revoked after the backup is valid again, because {reason}. Check {revocations.KINDS}"
        )

    @contextmanager
    def _opened(self, file: Path | None, backup: Connection) -> Iterator[Connection]:
        """Yield the replaced database in the current schema, without changing its file. Raises _Unusable."""
        try:
            found = witness.look(file, write=False) if file else None
            with backup.snapshot():
                wanted = witness.found_in(backup)
            if not (file and found and wanted) or found.store_id != wanted.store_id:
                raise _Unusable("this machine has no database of this cloud")
            with access.connected(file) as source:
                if runner.pending(source):
                    file = self.scratch / "replaced.sqlite"
                    with closing(sqlite3.connect(file)) as copy:
                        source.connection().backup(copy)
                    with access.connected(file, write=True) as outdated:
                        runner.run(outdated)
        except (witness.StoreRefused, Failure, sqlite3.Error) as error:
            raise _Unusable("the replaced database cannot be read") from error
        with access.connected(file) as replaced:
            yield replaced


class _Unusable(Exception):
    """The message says why nothing can be taken from the replaced database."""
