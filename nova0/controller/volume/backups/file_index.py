"""Says which volume backups name which files of the image directory."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator
from pathlib import Path

from nova0.controller.data_files.index import Index, Resource
from nova0.controller.db.sql.connection import Connection
from nova0.controller.image import storage
from nova0.controller.image.file_index import is_being_written
from nova0.controller.volume.backups import kept

_NAME = re.compile("images/backup-[0-9a-fA-F]{8}(?:-[0-9a-fA-F]{4}){3}-[0-9a-fA-F]{12}(?:-index|-manifest)?")


class BackupIndex(Index):
    def owners(self, store: Connection, names: Collection[str] | None = None) -> Iterator[tuple[str, Resource]]:
        query = "SELECT id, name, stored_as FROM volume_backup WHERE store = ? AND stored_as IS NOT NULL"
        for id, name, stored_as in store.rows(query, (storage.FILE,)):
            for part in filter(storage.names_a_file, kept.names(stored_as)):
                yield f"images/{part}", Resource("volume backup", id, name or "")

    def is_settled(self, state_dir: Path, name: str) -> bool:
        return bool(_NAME.fullmatch(name)) and not is_being_written(state_dir, name)

    def accounted_for(self, store: Connection) -> set[str]:
        backups = store.rows("SELECT coalesce(stored_as, id) FROM volume_backup")
        return {f"images/{part}" for (stored_as,) in backups for part in kept.names(stored_as)}
