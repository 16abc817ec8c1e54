"""Compares the rows that name data files with the disk. The controller may be running.

`missing` and `unreferenced` take their own snapshots. The database must have the current schema.
"""

from __future__ import annotations

from collections.abc import Collection
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from nova0.controller.data_files import references
from nova0.controller.data_files.index import Index, Resource
from nova0.controller.db.sql.connection import Connection


@dataclass(frozen=True)
class Missing:
    """A resource whose data cannot be read, with the files that are absent from the state directory."""

    resource: Resource
    files: list[str]
    index: Index

    def title(self) -> str:
        return self.index.title(self.resource)

    def as_json(self) -> dict[str, Any]:
        return self.resource._asdict() | {"files": self.files}


def missing(store: Connection, *roots: Path) -> list[Missing]:
    """Return the resources with a file that is in none of these state directories."""
    with store.snapshot():
        names = references.files(store)
    absent = {name for name in names if not any((root / name).exists() for root in roots)}
    if not absent:
        return []
    with store.snapshot():  # A file that was deleted since the first snapshot has no owner in this one.
        return owners(store, absent)


def owners(store: Connection, absent: Collection[str]) -> list[Missing]:
    """Return the resources that need any of these files. Call this in a transaction on `store`."""
    found: dict[Resource, Missing] = {}
    for data in references.declared(store):
        index = references.index_of(data)
        names = {name for name in absent if name.startswith(f"{data.directory.path}/")}
        for name, resource in sorted(pair for pair in index.owners(store, names) if pair[0] in names) if names else ():
            found.setdefault(resource, Missing(resource, [], index)).files.append(name)
    return [found[resource] for resource in sorted(found)]


def unreferenced(store: Connection, state_dir: Path) -> dict[str, int]:
    """Return the size in bytes of each data file that no row names."""
    found, sizes = set(references.on_disk(state_dir)), {}  # A file is listed only after its row was committed.
    with store.snapshot():
        names = found - references.accounted_for(store)
    for name in sorted(names):
        with suppress(FileNotFoundError):
            sizes[name] = (state_dir / name).stat().st_size
    return sizes
