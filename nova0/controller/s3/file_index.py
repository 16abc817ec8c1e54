"""Says which objects and unfinished uploads name which files. The name of such a resource is BUCKET/KEY."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from contextlib import AbstractContextManager
from pathlib import Path

from nova0.controller.data_files.index import Index, Resource
from nova0.controller.db.base_table import placeholders
from nova0.controller.db.sql.connection import Connection
from nova0.controller.s3 import files, lost_objects
from nova0.controller.s3.lost_objects import S3_OBJECT, S3_UPLOAD

_OWNERS = {
    S3_OBJECT: 'SELECT f.id, o.data_id, o.bucket, o."key" FROM s3_file f JOIN s3_object o ON o.data_id = f.data_id',
    S3_UPLOAD: 'SELECT f.id, u.id, u.bucket, u."key" FROM s3_file f JOIN s3_upload u ON u.id = f.data_id',
}


class ObjectIndex(Index):
    deletes_lost = True

    def owners(self, store: Connection, names: Collection[str] | None = None) -> Iterator[tuple[str, Resource]]:
        ids = [Path(name).name for name in names] if names and len(names) <= files.BATCH else []
        among = f"AND f.id IN {placeholders(len(ids))}" if ids else ""
        for kind, query in _OWNERS.items():
            for file_id, id, bucket, key in store.rows(f"{query} WHERE NOT f.released {among}", ids):
                yield _name(file_id), Resource(kind, id, f"{bucket}/{key}")

    def is_settled(self, state_dir: Path, name: str) -> bool:
        return not (state_dir / files.DIRECTORY / "incoming" / Path(name).name).exists()

    def files(self, store: Connection, shard: str | None = None) -> set[str]:
        query, prefix = "SELECT id FROM s3_file WHERE id >= ? AND id < ? AND NOT released", shard or ""
        return {_name(id) for (id,) in store.rows(query, (prefix, f"{prefix}g"))}

    def accounted_for(self, store: Connection) -> set[str]:
        return {_name(id) for (id,) in store.rows("SELECT id FROM s3_file")}

    def title(self, resource: Resource) -> str:
        return f"{resource.kind} {resource.name}"

    def retained(self, state_dir: Path) -> AbstractContextManager[None]:
        return files.retained(state_dir)

    def keep_newer(self, lost: Resource, replaced: Connection, state_dir: Path) -> bool:
        return lost_objects.keep_newer_version(lost, replaced, state_dir)

    def delete_lost(self, lost: Resource) -> None:
        lost_objects.delete(lost)


def _name(file_id: str) -> str:
    return f"{files.DIRECTORY}/{file_id[:2]}/{file_id}"
