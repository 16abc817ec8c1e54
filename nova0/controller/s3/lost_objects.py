"""Repairs the S3 index where it names data that is gone. Call these functions in a transaction."""

from __future__ import annotations

from pathlib import Path

from nova0.controller.data_files.index import Resource
from nova0.controller.db.sql.connection import Connection
from nova0.controller.s3 import files, versions
from nova0.controller.s3.tables import BucketRow, FileRow, ObjectRow, UploadRow

S3_OBJECT, S3_UPLOAD = "S3 object", "S3 upload"
_CONTENT = ("data_id", "size", "etag", "checksum", "attributes", "modified_at")


def keep_newer_version(lost: Resource, replaced: Connection, state_dir: Path) -> bool:
    """Give a lost object the content that overwrote it in the replaced database. Return whether that was possible."""
    if (old := _object(lost)) is None:
        return False
    with replaced.bound():
        bucket, new = BucketRow.one("name", old.bucket), versions.find(old.bucket, old.key, old.version_id)
        parts = files.of(new.data_id) if new else []
    if not (bucket and new and parts) or bucket.project_id != BucketRow.known("name", old.bucket).project_id:
        return False
    if not all(files.path(state_dir, part.id).exists() for part in parts):
        return False
    _delete_upload(new.data_id)  # The backup may have been taken while this content was being uploaded.
    edit = versions.Edit(BucketRow.known("name", old.bucket))
    edit.release(files.release(old.data_id))
    FileRow.delete().where(FileRow.data_id == new.data_id).execute()
    for part in parts:
        edit.add_file(part)
    old.set(**{name: getattr(new, name) for name in _CONTENT})
    edit.finish()
    return True


def delete(lost: Resource) -> None:
    """Delete a lost version or upload, unless it has been replaced since. The hourly sweep removes its other files."""
    if row := _object(lost):
        edit = versions.Edit(BucketRow.known("name", row.bucket))
        edit.remove(row)
        edit.finish()
    elif lost.kind == S3_UPLOAD:
        _delete_upload(lost.id)


def _object(lost: Resource) -> ObjectRow | None:
    rows = ObjectRow.where('bucket = ? AND "key" = ? AND data_id = ?', *lost.name.split("/", 1), lost.id)
    return rows[0] if rows and lost.kind == S3_OBJECT else None


def _delete_upload(upload_id: str) -> None:
    if row := UploadRow.one("id", upload_id):
        edit = versions.Edit(BucketRow.known("name", row.bucket))
        edit.abort(row)
        edit.finish()
