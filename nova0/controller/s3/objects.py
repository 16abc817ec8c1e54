"""Stores, opens, changes and deletes objects."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from typing import Any

from msgspec import structs

from nova0.controller.caller import Caller, transactional
from nova0.controller.errors import AwsError
from nova0.controller.s3 import access, buckets, files, quotas
from nova0.controller.s3.spec import MAX_KEY_BYTES
from nova0.controller.s3.tables import Attributes, BucketRow, FileRow, ObjectRow

MAX_FILE_BYTES = 5 << 30
MAX_TAGS = 10
OPEN_ATTEMPTS = 5
# A precondition receives the current object, if any, inside the transaction. It raises to prevent the change.
Precondition = Callable[[ObjectRow | None], None]


def unconditional(current: ObjectRow | None) -> None:
    """Accept any current object."""


def find(bucket: str, key: str) -> ObjectRow | None:
    return next(iter(ObjectRow.where('bucket = ? AND "key" = ?', bucket, key)), None)


def get(caller: Caller, bucket: str, key: str) -> ObjectRow:
    """Return an object of the caller's project, for reading its tags or its ACL."""
    return caller.store.read(lambda: _existing(access.bucket(caller, access.READ, bucket), key))


def open_for_reading(caller: Caller, bucket: str, key: str) -> tuple[ObjectRow, files.Reader]:
    """Return an object that is public or that the caller may read, and a reader that the caller must close."""

    def look_up() -> tuple[ObjectRow, list[FileRow]]:
        owner, row = access.find(bucket), find(bucket, key)
        is_public = row.attributes.public if row else owner.public  # Only who may list learns that a key is missing.
        access.check(caller, access.READ, owner, is_public=is_public)
        if row is None:
            raise no_such_key()
        return row, files.of(row.data_id)

    for _ in range(OPEN_ATTEMPTS):
        row, parts = caller.store.read(look_up)
        with suppress(FileNotFoundError):  # Another request has replaced the object since the look-up.
            return row, files.Reader(caller.services.state_dir, parts)
    message = "The data of this object is missing on the controller. Upload the object again, or ask the operator."
    raise AwsError("InternalError", message, 500)


def put(
    caller: Caller,
    bucket: str,
    key: str,
    content: files.Content,
    attributes: Attributes,
    precondition: Precondition = unconditional,
) -> ObjectRow:
    """Store an object durably. Everything that can be checked is checked before the first piece is read."""
    check_new(key, attributes)
    check_length(content)

    def check() -> None:
        owner, current = access.bucket(caller, access.WRITE, bucket), find(bucket, key)
        precondition(current)
        quotas.check(owner.project_id, objects=not current, size=content.length - (current.size if current else 0))

    def commit() -> tuple[ObjectRow, list[FileRow]]:
        owner = access.bucket(caller, access.WRITE, bucket)
        FileRow.create(**file.__data__)
        row = ObjectRow(bucket=bucket, key=key, data_id=file.id, size=file.size, etag=file.etag, checksum=file.checksum)
        row.attributes = attributes
        return row, replace(owner, row, precondition, added_bytes=file.size)

    caller.store.read(check)
    state_dir = caller.services.state_dir
    with files.received(state_dir, content, algorithm=attributes.algorithm, encrypted=attributes.encrypted) as file:
        row, released = caller.store.write(commit)
    files.remove(caller.store, state_dir, released)
    return row


def replace(owner: BucketRow, row: ObjectRow, precondition: Precondition, *, added_bytes: int) -> list[FileRow]:
    """Save an object in place of the current one, and return the released files. Call it inside a transaction."""
    current = find(owner.name, row.key)
    precondition(current)
    buckets.count(owner, objects=not current, size=added_bytes - (current.size if current else 0))
    if current:
        current.delete_instance()
    ObjectRow.create(**row.__data__)
    return files.release(current.data_id) if current else []


@transactional
def update(caller: Caller, bucket: str, key: str, **changes: Any) -> None:
    """Change some `Attributes` of an object, such as its tags."""
    row = _existing(access.bucket(caller, access.WRITE, bucket), key)
    attributes = structs.replace(row.attributes, **changes)
    buckets.check_tags(attributes.tags, MAX_TAGS)
    ObjectRow.change({"bucket": bucket, "key": key}, attributes=attributes)


def delete(caller: Caller, bucket: str, keys: list[str], precondition: Precondition = unconditional) -> None:
    """Delete objects in one transaction. A missing key is not an error."""

    def commit() -> list[FileRow]:
        owner = access.bucket(caller, access.DELETE, bucket)
        rows = [row for key in set(keys) if (row := find(bucket, key))]
        for row in rows:
            precondition(row)
            row.delete_instance()
        if rows:
            buckets.count(owner, objects=-len(rows), size=-sum(row.size for row in rows))
        return [file for row in rows for file in files.release(row.data_id)]

    files.remove(caller.store, caller.services.state_dir, caller.store.write(commit))


def check_new(key: str, attributes: Attributes) -> None:
    if len(key.encode()) > MAX_KEY_BYTES:
        raise AwsError("KeyTooLongError", f"A key can have at most {MAX_KEY_BYTES} bytes.")
    buckets.check_tags(attributes.tags, MAX_TAGS)


def check_length(content: files.Content) -> None:
    if content.length > MAX_FILE_BYTES:
        raise AwsError("EntityTooLarge", "One request can store at most 5 GiB. Use a multipart upload.")


def no_such_key() -> AwsError:
    return AwsError("NoSuchKey", "The specified key does not exist.", 404)


def _existing(owner: BucketRow, key: str) -> ObjectRow:
    if row := find(owner.name, key):
        return row
    raise no_such_key()
