"""Finds, adds and removes the versions of objects. Call everything here inside a transaction."""

from __future__ import annotations

import re
import secrets

from nova0.controller.db.sql.connection import DATABASE
from nova0.controller.errors import AwsError
from nova0.controller.s3 import files, quotas
from nova0.controller.s3.tables import NULL_VERSION, BucketRow, FileRow, ObjectRow, UploadRow

BEFORE_ALL, AFTER_ALL = -(2**62), 1  # Every ordinal is between these.
_ID = re.compile("[0-9a-f]{32}")
_ORDINAL_DIGITS = 14


def is_id(text: str) -> bool:
    return text == NULL_VERSION or bool(_ID.fullmatch(text))


def check_id(version_id: str) -> None:
    if not is_id(version_id):
        raise AwsError("InvalidArgument", "Invalid version id specified")


def find(bucket: str, key: str, version_id: str | None = None) -> ObjectRow | None:
    """Return a version or, without `version_id`, the latest one. The result can be a delete marker."""
    if version_id is None:
        return next(iter(newest(bucket, key, 1)), None)
    return next(iter(ObjectRow.where('version_id = ? AND bucket = ? AND "key" = ?', version_id, bucket, key)), None)


def current(bucket: str, key: str) -> ObjectRow | None:
    """Return the latest version, unless it is a delete marker."""
    row = find(bucket, key)
    return row if row and row.is_current else None


def newest(bucket: str, key: str, count: int) -> list[ObjectRow]:
    return ObjectRow.where('bucket = ? AND "key" = ? ORDER BY ordinal LIMIT ?', bucket, key, count)


def count_newer(row: ObjectRow, limit: int) -> int:
    """Count the newer versions of the same key, up to a limit."""
    query = 'SELECT count(*) FROM (SELECT 1 FROM s3_object WHERE bucket = ? AND "key" = ? AND ordinal < ? LIMIT ?) AS t'
    return int(DATABASE.rows(query, (row.bucket, row.key, row.ordinal, limit))[0][0])


def replaced_by_write(bucket: BucketRow, key: str) -> ObjectRow | None:
    """Return the version that a new version of this key would destroy."""
    return None if bucket.settings.keeps_versions else find(bucket.name, key, NULL_VERSION)


def following(bucket: str, key: str, ordinal: int, count: int) -> list[ObjectRow]:
    """Return the versions after a position, by key and then from the newest to the oldest."""
    rows = ObjectRow.where(
        'bucket = ? AND "key" = ? AND ordinal > ? ORDER BY ordinal LIMIT ?', bucket, key, ordinal, count
    )
    later_keys = 'bucket = ? AND "key" > ? ORDER BY "key", ordinal LIMIT ?'
    return rows + ObjectRow.where(later_keys, bucket, key, count - len(rows))


def ordinal_of(bucket: str, key: str, version_id: str) -> int:
    """Return the position at which a listing resumes, even if its last version has been deleted since."""
    check_id(version_id)
    if version_id != NULL_VERSION:
        return -int(version_id[:_ORDINAL_DIGITS], 16)
    row = find(bucket, key, version_id)
    return int(row.ordinal) if row else BEFORE_ALL


class Edit:
    """The changes of one transaction to a bucket's contents. `finish` must be called at the end."""

    def __init__(self, bucket: BucketRow) -> None:
        self.bucket = bucket
        self._objects = self._size = 0
        self._released: list[FileRow] = []

    def add(self, row: ObjectRow) -> None:
        """Save an object or a delete marker as the latest version of its key, and give it a version ID."""
        if replaced := replaced_by_write(self.bucket, row.key):
            self.remove(replaced)
        row.ordinal, row.is_current = -int(row.modified_at * 1e6), not row.is_marker
        if latest := find(row.bucket, row.key):
            row.ordinal = min(row.ordinal, latest.ordinal - 1)  # The clock may have been set back.
            latest.set(is_current=False, noncurrent_at=row.modified_at)
        if self.bucket.settings.keeps_versions:
            row.version_id = f"{-row.ordinal:0{_ORDINAL_DIGITS}x}{secrets.token_hex(9)}"
        ObjectRow.create(**row.__data__)
        self._objects += 1

    def remove(self, row: ObjectRow) -> None:
        """Destroy a version. If it was the latest one, the next older version takes its place."""
        row.delete_instance()
        self._objects -= 1
        self.release(files.release(row.data_id))
        if row.is_latest and (latest := find(row.bucket, row.key)):
            latest.set(is_current=not latest.is_marker, noncurrent_at=None)

    def delete_key(self, key: str) -> ObjectRow | None:
        """Add and return a delete marker. In a bucket that never had versioning, destroy the object instead."""
        latest = current(self.bucket.name, key)
        if self.bucket.settings.versioning is None:
            if latest:
                self.remove(latest)
            return None
        if not latest and not replaced_by_write(self.bucket, key):  # A full quota must not keep an object visible.
            quotas.check(self.bucket.project_id, objects=self._objects + 1)
        self.add(marker := ObjectRow(bucket=self.bucket.name, key=key, data_id="", size=0, etag=""))
        return marker

    def abort(self, upload: UploadRow) -> None:
        upload.delete_instance()
        self.release(files.release(upload.id))

    def add_file(self, file: FileRow) -> None:
        FileRow.create(**file.__data__)
        self._size += file.size

    def release(self, released: list[FileRow]) -> None:
        """Account for files that have been marked as unused."""
        self._released += released
        self._size -= sum(one.size for one in released)

    def finish(self, *, check_quota: bool = False) -> list[FileRow]:
        """Save the bucket's usage, and return the files to pass to `files.remove` after the commit."""
        bucket = self.bucket
        if check_quota:
            quotas.check(bucket.project_id, objects=self._objects, size=self._size)
        BucketRow.change({"name": bucket.name}, objects=bucket.objects + self._objects, size=bucket.size + self._size)
        return self._released
