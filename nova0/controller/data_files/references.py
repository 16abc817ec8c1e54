"""Combines the indexes of all services. Call the functions that take `store` in a transaction on it."""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path

from nova0.controller import hooks
from nova0.controller.data_files.index import Index
from nova0.controller.db.sql.connection import Connection
from nova0.controller.specs import registry
from nova0.controller.specs.model import Data


def declared(store: Connection | None = None) -> list[Data]:
    """Return the data declarations. With `store`, leave out those of the services that are unused in it."""
    specs = [spec for spec in registry.specs() if spec.data and (store is None or hooks.is_used(spec, store))]
    return [data for spec in specs for data in spec.data]


def index_of(data: Data) -> Index:
    """Import and return the index of a declaration."""
    return registry.resolve(data.index_class)()


def files(store: Connection, shard: str | None = None) -> set[str]:
    """Return the files that must exist, either all of them or those of one shard."""
    wanted = [data for data in declared(store) if shard is None or shard in data.directory.shards]
    return {name for data in wanted for name in index_of(data).files(store, shard)}


def accounted_for(store: Connection) -> set[str]:
    """Return the files that a row names in any way, including those that are being written or await their removal."""
    return {name for data in declared(store) for name in index_of(data).accounted_for(store)}


def on_disk(state_dir: Path) -> Iterator[str]:
    """Yield the names of all data files, except those that an upload is still writing or committing."""
    for data in declared():
        for path in data.directory.paths(state_dir):
            name = str(path.relative_to(state_dir))
            if re.fullmatch(data.directory.pattern, name) and index_of(data).is_settled(state_dir, name):
                yield name
