"""A controller's store and data files as they are now, to be put back. It names no table: SQLite copies its pages."""

from __future__ import annotations

import sqlite3
from pathlib import Path

from nova0.controller.db.sql.connection import DATABASE
from nova0.controller.db.store import Store
from nova0.controller.specs import registry
from nova0.system import atomic_file
from nova0.system.threads import offload


class SavedState:
    """In memory: for a small store on SQLite."""

    def __init__(self, store: Store, state_dir: Path) -> None:
        self._store, self._directories = store, [state_dir / one.path for one in registry.directories()]
        self._locks = {state_dir / one.lock_file for one in registry.directories()}
        self._pages = sqlite3.connect(":memory:", check_same_thread=False)
        store.maintain(lambda: DATABASE.connection().backup(self._pages))
        self._contents = {path: path.read_bytes() for path in self._files()}

    def restore(self) -> None:
        """While nothing else is at work on the store."""
        self._store.maintain(self._restore_pages)
        offload(self._restore_files)

    def _restore_pages(self) -> None:
        """The commit mark goes on: hosts obey no store that is older than one they knew."""
        mark = DATABASE.commit_mark()
        self._pages.backup(DATABASE.connection())
        DATABASE.set_commit_mark(mark)

    def _restore_files(self) -> None:
        for path in self._files() - self._contents.keys():
            path.unlink(missing_ok=True)
        for path, content in self._contents.items():
            atomic_file.write(path, content, sync=False)

    def _files(self) -> set[Path]:
        return {path for one in self._directories for path in one.rglob("*") if path.is_file()} - self._locks
