"""The only place that knows which rows name which data files.

A file's name is relative to the state directory. Call the functions in a transaction on `store`.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator
from itertools import chain
from pathlib import Path
from typing import NamedTuple

from nova0.controller.db.sql.connection import Connection
from nova0.controller.image import storage
from nova0.controller.volume.backups import kept

IMAGE_SHARD = "images"
S3_OBJECT, S3_UPLOAD = "S3 object", "S3 upload"
_UUID = "[0-9a-fA-F]{8}(?:-[0-9a-fA-F]{4}){3}-[0-9a-fA-F]{12}"
_DATA_FILE = re.compile(
    rf"images/(?:{_UUID}(?:\.staged)?|backup-{_UUID}(?:-index|-manifest)?)|objects/[0-9a-f]{{2}}/[0-9a-f]{{32}}"
)
_S3_OWNERS = {
    S3_OBJECT: 'SELECT f.id, o.data_id, o.bucket, o."key" FROM s3_file f JOIN s3_object o ON o.data_id = f.data_id',
    S3_UPLOAD: 'SELECT f.id, u.id, u.bucket, u."key" FROM s3_file f JOIN s3_upload u ON u.id = f.data_id',
}


class Resource(NamedTuple):
    """Something that users see and whose data is in files. The name of an S3 resource is BUCKET/KEY."""

    kind: str
    id: str
    name: str


def files(store: Connection, shard: str | None = None) -> set[str]:
    """Return the files that must exist, either all of them or those of one shard."""
    names = {name for name, _ in _in_image_directory(store)} if shard in (None, IMAGE_SHARD) else set()
    if shard != IMAGE_SHARD:
        names.update(map(s3_name, s3_file_ids(store, shard or "")))
    return names


def accounted_for(store: Connection) -> set[str]:
    """Return the files that a row names in any way, including those that are being written or await their removal."""
    ids = [id for (id,) in store.rows("SELECT id FROM image UNION SELECT image_id FROM image_removal")]
    backups = store.rows("SELECT coalesce(stored_as, id) FROM volume_backup")
    return {
        *(f"images/{id}{ending}" for id in ids for ending in ("", ".staged")),
        *(f"images/{part}" for (stored_as,) in backups for part in kept.names(stored_as)),
        *(s3_name(id) for (id,) in store.rows("SELECT id FROM s3_file")),
    }


def on_disk(state_dir: Path) -> Iterator[str]:
    """Yield the names of all data files, except those that an upload is still writing or committing."""
    for path in chain(state_dir.glob("images/*"), state_dir.glob("objects/??/*")):
        name, id = str(path.relative_to(state_dir)), path.name.partition(".")[0]
        markers = (f"objects/incoming/{id}", f"images/{id}.lock", f"images/copying-{id}")
        if _DATA_FILE.fullmatch(name) and not any((state_dir / one).exists() for one in markers):
            yield name


def owners(store: Connection, names: Collection[str]) -> dict[Resource, list[str]]:
    """Return the resources that need any of these files, each with the files that it needs."""
    found: dict[Resource, list[str]] = {}
    pairs = [pair for pair in _in_image_directory(store) if pair[0] in names]
    for kind, query in _S3_OWNERS.items() if any(name.startswith("objects/") for name in names) else ():
        for file_id, id, bucket, key in store.rows(f"{query} WHERE NOT f.released"):
            if s3_name(file_id) in names:
                pairs.append((s3_name(file_id), Resource(kind, id, f"{bucket}/{key}")))
    for name, resource in sorted(pairs):
        found.setdefault(resource, []).append(name)
    return found


def s3_name(file_id: str) -> str:
    return f"objects/{file_id[:2]}/{file_id}"


def s3_file_ids(store: Connection, prefix: str = "") -> list[str]:
    """Return the IDs of the data files of S3 objects and unfinished uploads. The store may have an older schema."""
    if "s3_file" not in store.table_names():
        return []
    query = "SELECT id FROM s3_file WHERE id >= ? AND id < ? AND NOT released ORDER BY id"
    return [id for (id,) in store.rows(query, (prefix, f"{prefix}g"))]


def image_stores(store: Connection) -> dict[str, list[str]]:
    """Return the image stores of each image that has data. The store may have an older schema."""
    columns = store.execute_sql("SELECT * FROM image LIMIT 0").description
    stores = "stores" if any(column[0] == "stores" for column in columns) else repr(storage.FILE)
    rows = store.rows(
        f"SELECT id, {stores} FROM image "  # noqa: S608
        "WHERE deleted_at IS NULL AND status IN ('active', 'deactivated') ORDER BY id"
    )
    return {id: names.split(",") for id, names in rows if storage.names_a_file(id)}


def _in_image_directory(store: Connection) -> Iterator[tuple[str, Resource]]:
    stores = image_stores(store)
    for id, name, status in store.rows("SELECT id, name, status FROM image WHERE deleted_at IS NULL"):
        if storage.FILE in stores.get(id, ()):
            yield f"images/{id}", Resource("image", id, name or "")
        elif status == "uploading" and storage.names_a_file(id):
            yield f"images/{id}.staged", Resource("image", id, name or "")
    query = "SELECT id, name, stored_as FROM volume_backup WHERE store = ? AND stored_as IS NOT NULL"
    for id, name, stored_as in store.rows(query, (storage.FILE,)):
        for part in filter(storage.names_a_file, kept.names(stored_as)):
            yield f"images/{part}", Resource("volume backup", id, name or "")
