"""Says which images name which files."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator
from pathlib import Path

from nova0.controller.data_files.index import Index, Resource
from nova0.controller.db.sql.connection import Connection
from nova0.controller.image import storage

_NAME = re.compile(r"images/[0-9a-fA-F]{8}(?:-[0-9a-fA-F]{4}){3}-[0-9a-fA-F]{12}(?:\.staged)?")


class ImageIndex(Index):
    def owners(self, store: Connection, names: Collection[str] | None = None) -> Iterator[tuple[str, Resource]]:
        stores = image_stores(store)
        for id, name, status in store.rows("SELECT id, name, status FROM image WHERE deleted_at IS NULL"):
            if storage.FILE in stores.get(id, ()):
                yield f"images/{id}", Resource("image", id, name or "")
            elif status == "uploading" and storage.names_a_file(id):
                yield f"images/{id}.staged", Resource("image", id, name or "")

    def is_settled(self, state_dir: Path, name: str) -> bool:
        return bool(_NAME.fullmatch(name)) and not is_being_written(state_dir, name)

    def accounted_for(self, store: Connection) -> set[str]:
        ids = store.rows("SELECT id FROM image UNION SELECT image_id FROM image_removal")
        return {f"images/{id}{ending}" for (id,) in ids for ending in ("", ".staged")}


def is_being_written(state_dir: Path, name: str) -> bool:
    """Return whether an upload or a copy has marked a file of the image directory."""
    id = Path(name).name.partition(".")[0]
    return any((storage.folder(state_dir) / marker).exists() for marker in (f"{id}.lock", f"copying-{id}"))


def image_stores(store: Connection) -> dict[str, list[str]]:
    """Return the image stores of each image that has data. The store may have an older schema."""
    columns = store.execute_sql("SELECT * FROM image LIMIT 0").description
    stores = "stores" if any(column[0] == "stores" for column in columns) else repr(storage.FILE)
    rows = store.rows(
        f"SELECT id, {stores} FROM image "  # noqa: S608
        "WHERE deleted_at IS NULL AND status IN ('active', 'deactivated') ORDER BY id"
    )
    return {id: names.split(",") for id, names in rows if storage.names_a_file(id)}
