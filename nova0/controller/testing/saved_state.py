"""A controller's store and images as they are now, to be put back. It names no table: SQLite copies its pages."""

from __future__ import annotations

import shutil
import sqlite3
from pathlib import Path

from nova0.controller.db.sql.connection import DATABASE
from nova0.controller.db.store import Store
from nova0.controller.image import storage
from nova0.controller.s3 import files
from nova0.system import atomic_file
from nova0.system.threads import offload


class SavedState:
    """In memory: for a small store on SQLite."""

    def __init__(self, store: Store, state_dir: Path) -> None:
        self._store, self._folder = store, storage.folder(state_dir)
        self._objects = state_dir / files.DIRECTORY
        self._pages = sqlite3.connect(":memory:", check_same_thread=False)
        store.maintain(lambda: DATABASE.connection().backup(self._pages))
        self._images = {path: path.read_bytes() for path in self._files()}

    def restore(self) -> None:
        """While nothing else is at work on the store."""
        self._store.maintain(self._restore_pages)
        offload(self._restore_images)
        offload(shutil.rmtree, self._objects, ignore_errors=True)  # The saved state has no buckets.

    def _restore_pages(self) -> None:
        """The commit mark goes on: hosts obey no store that is older than one they knew."""
        mark = DATABASE.commit_mark()
        self._pages.backup(DATABASE.connection())
        DATABASE.set_commit_mark(mark)

    def _restore_images(self) -> None:
        for path in self._files() - self._images.keys():
            path.unlink(missing_ok=True)
        for path, content in self._images.items():
            atomic_file.write(path, content, sync=False)

    def _files(self) -> set[Path]:
        return {path for path in self._folder.rglob("*") if path.is_file()}
