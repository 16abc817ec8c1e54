"""The interface through which a service says which of its rows name which data files.

A file's name is relative to the state directory. A method that takes `store` runs in a transaction on it.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Collection, Iterator
from contextlib import AbstractContextManager, nullcontext
from pathlib import Path
from typing import NamedTuple

from nova0.controller.db.sql.connection import Connection


class Resource(NamedTuple):
    """Something that users see and whose data is in files."""

    kind: str
    id: str
    name: str


class Index(ABC):
    """Maps the files of one `Data` declaration to their resources."""

    deletes_lost = False  # Whether `delete_lost` is implemented.

    @abstractmethod
    def owners(self, store: Connection, names: Collection[str] | None = None) -> Iterator[tuple[str, Resource]]:
        """Yield each file that must exist with its resource. Files that are not among `names` may be left out."""

    @abstractmethod
    def is_settled(self, state_dir: Path, name: str) -> bool:
        """Return whether a file on disk belongs to this index, and no request is still writing or committing it."""

    def files(self, store: Connection, shard: str | None = None) -> set[str]:
        """Return the files that must exist. The index of a directory with several shards must override this."""
        return {name for name, _ in self.owners(store)}

    def accounted_for(self, store: Connection) -> set[str]:
        """Return the files that a row names in any way, including those that await their removal."""
        return self.files(store)

    def title(self, resource: Resource) -> str:
        """Describe a resource for a message."""
        return f"{resource.kind} {resource.id}" + (f" ({resource.name})" if resource.name else "")

    def retained(self, state_dir: Path) -> AbstractContextManager[None]:
        """Defer the removal of files during a backup. By default, the backup reports a removed file as a failure."""
        return nullcontext()

    def keep_newer(self, lost: Resource, replaced: Connection, state_dir: Path) -> bool:
        """Give a lost resource the content that it has in the database that a restore replaces, if that is possible."""
        return False

    def delete_lost(self, lost: Resource) -> None:
        """Delete a resource whose data is gone, inside a transaction. Callers check `deletes_lost` first.

        This method is optional, because users delete most lost resources through their ordinary API.
        """
        raise NotImplementedError
