"""Compares the rows that name data files with the disk. The controller may be running.

Each function takes its own snapshots. The database must have the current schema.
"""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path

import msgspec

from nova0.controller.data_files import references
from nova0.controller.db.sql.connection import Connection


class Missing(msgspec.Struct, frozen=True):
    """A resource whose data cannot be read, with the files that are absent from the state directory."""

    kind: str
    id: str
    name: str
    files: list[str]

    def title(self) -> str:
        if self.kind in (references.S3_OBJECT, references.S3_UPLOAD):
            return f"{self.kind} {self.name}"
        return f"{self.kind} {self.id}" + (f" ({self.name})" if self.name else "")


def missing(store: Connection, *roots: Path) -> list[Missing]:
    """Return the resources with a file that is in none of these state directories."""
    with store.snapshot():
        names = references.files(store)
    absent = {name for name in names if not any((root / name).exists() for root in roots)}
    if not absent:
        return []
    with store.snapshot():  # A file that was deleted since the first snapshot has no owner in this one.
        return [Missing(*resource, files) for resource, files in sorted(references.owners(store, absent).items())]


def unreferenced(store: Connection, state_dir: Path) -> dict[str, int]:
    """Return the size in bytes of each data file that no row names."""
    found, sizes = set(references.on_disk(state_dir)), {}  # A file is listed only after its row was committed.
    with store.snapshot():
        names = found - references.accounted_for(store)
    for name in sorted(names):
        with suppress(FileNotFoundError):
            sizes[name] = (state_dir / name).stat().st_size
    return sizes
