"""Repairs the S3 index where it names data that is gone. Call these functions in a transaction."""

from __future__ import annotations

from pathlib import Path

from nova0.controller.data_files.index import Resource
from nova0.controller.db.sql.connection import Connection
from nova0.controller.s3 import files
from nova0.controller.s3.tables import BucketRow, FileRow, ObjectRow, UploadRow

S3_OBJECT, S3_UPLOAD = "S3 object", "S3 upload"


def keep_newer_version(lost: Resource, replaced: Connection, state_dir: Path) -> bool:
    """Give a lost object the content that its key has in the replaced database. Return whether that was possible."""
    if (old := _object(lost)) is None:
        return False
    with replaced.bound():
        bucket, new = BucketRow.one("name", old.bucket), _find(old.bucket, old.key)
        parts = files.of(new.data_id) if new else []
    if not (bucket and new and parts) or bucket.project_id != BucketRow.known("name", old.bucket).project_id:
        return False
    if not all(files.path(state_dir, part.id).exists() for part in parts):
        return False
    _delete_object(old)
    _delete_upload(new.data_id)  # The backup may have been taken while this content was being uploaded.
    FileRow.delete().where(FileRow.data_id == new.data_id).execute()
    for part in parts:
        FileRow.create(**part.__data__)
    ObjectRow.create(**new.__data__)
    _count(new.bucket, 1, new.size)
    return True


def delete(lost: Resource) -> None:
    """Delete a lost object or upload, unless it has been replaced since. The hourly sweep removes its other files."""
    if row := _object(lost):
        _delete_object(row)
    elif lost.kind == S3_UPLOAD:
        _delete_upload(lost.id)


def _find(bucket: str, key: str) -> ObjectRow | None:
    return next(iter(ObjectRow.where('bucket = ? AND "key" = ?', bucket, key)), None)


def _object(lost: Resource) -> ObjectRow | None:
    row = _find(*lost.name.split("/", 1)) if lost.kind == S3_OBJECT else None
    return row if row and row.data_id == lost.id else None


def _delete_object(row: ObjectRow) -> None:
    files.release(row.data_id)
    row.delete_instance()
    _count(row.bucket, -1, -row.size)


def _delete_upload(upload_id: str) -> None:
    if row := UploadRow.one("id", upload_id):
        _count(row.bucket, 0, -sum(part.size for part in files.release(upload_id)))
        row.delete_instance()


def _count(bucket: str, objects: int, size: int) -> None:
    """Change a bucket's usage without checking the quota, because no data is added to the disk."""
    row = BucketRow.known("name", bucket)
    BucketRow.change({"name": bucket}, objects=row.objects + objects, size=row.size + size)
