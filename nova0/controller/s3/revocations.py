"""Keeps a restore from publishing data that has been made private. Call these functions inside a transaction."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from msgspec import structs

from nova0.controller.db.transfer.comparison import Comparison
from nova0.controller.s3.tables import BucketRow, ObjectRow, UploadRow


def carry_over(comparison: Comparison) -> Iterator[str]:
    """Keep a bucket or a key public only if it is still public. Deleting it has also ended its publication."""
    for old, new in comparison.pairs(BucketRow, "name", "project_id"):
        if old.public and not (new and new.public):
            BucketRow.change({"name": old.name}, public=False)
            yield f"bucket {old.name} is private"
    tables: tuple[Any, ...] = (ObjectRow, UploadRow)
    for table in tables:
        for row in table.where("attributes LIKE ?", '%"public"%'):
            current: list[Any] = comparison.later(ObjectRow, 'bucket = ? AND "key" = ?', row.bucket, row.key)
            pending: list[Any] = comparison.later(UploadRow, "id = ?", row.id) if table is UploadRow else []
            if row.attributes.public and not any(one.attributes.public for one in (*current, *pending)):
                where = {"id": row.id} if table is UploadRow else {"bucket": row.bucket, "key": row.key}
                table.change(where, attributes=structs.replace(row.attributes, public=False))
                yield f"S3 object {row.bucket}/{row.key} is private"
