"""Stores, opens, changes and deletes objects."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from email.utils import formatdate
from typing import Any, NamedTuple

from msgspec import structs

from nova0.controller.auth.aws_policy.conditions import Keys
from nova0.controller.caller import Caller, transactional
from nova0.controller.errors import AwsError
from nova0.controller.s3 import access, acls, buckets, errors, files, quotas, versions
from nova0.controller.s3.settings import PREFERRED, WRITER
from nova0.controller.s3.spec import MAX_KEY_BYTES
from nova0.controller.s3.tables import Attributes, BucketRow, FileRow, ObjectRow

MAX_FILE_BYTES = 5 << 30
MAX_TAGS = 10
OPEN_ATTEMPTS = 5
# A precondition receives the current object, if any, inside the transaction. It raises to prevent the change.
Precondition = Callable[[ObjectRow | None], None]


def unconditional(current: ObjectRow | None) -> None:
    """Accept any current object."""


class Deletion(NamedTuple):
    key: str
    version_id: str | None = None
    precondition: Precondition = unconditional


def get(
    caller: Caller,
    bucket: str,
    key: str,
    version_id: str | None = None,
    action: str = "GetObject",
    keys: Keys | None = None,
) -> ObjectRow:
    """Return a version on which the caller may perform an IAM action. The default is the current version."""
    return caller.store.read(lambda: _existing(caller, action, access.find(bucket), key, version_id, keys))


def open_for_reading(
    caller: Caller, bucket: str, key: str, version_id: str | None = None
) -> tuple[ObjectRow, files.Reader]:
    """Return a version that the caller may read, and a reader that the caller must close."""

    def look_up() -> tuple[ObjectRow, list[FileRow]]:
        row = _existing(caller, "GetObject", access.find(bucket), key, version_id)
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
    keys: Keys | None = None,
) -> ObjectRow:
    """Store an object durably. Everything that can be checked is checked before the first piece is read."""
    check_length(content.length)

    def admitted() -> tuple[BucketRow, Attributes]:
        owner = access.find(bucket)
        final = admit(caller, owner, key, attributes, keys or {})
        precondition(versions.current(bucket, key))
        return owner, final

    def check() -> bool:
        owner, final = admitted()
        old = versions.replaced_by_write(owner, key)
        quotas.check(owner.project_id, objects=not old, size=content.length - (old.size if old else 0))
        return final.encrypted

    def commit() -> tuple[ObjectRow, list[FileRow]]:
        owner, final = admitted()
        row = ObjectRow(bucket=bucket, key=key, data_id=file.id, size=file.size, etag=file.etag, checksum=file.checksum)
        row.attributes = structs.replace(final, encrypted=encrypted)
        edit = versions.Edit(owner)
        edit.add_file(file)
        edit.add(row)
        return row, edit.finish(check_quota=True)

    encrypted, state_dir = caller.store.read(check), caller.services.state_dir
    with files.received(state_dir, content, algorithm=attributes.algorithm, encrypted=encrypted) as file:
        row, released = caller.store.write(commit)
    files.remove(caller.store, state_dir, released)
    return row


def admit(caller: Caller, bucket: BucketRow, key: str, attributes: Attributes, keys: Keys) -> Attributes:
    """Check that the caller may create an object, and return its attributes with the bucket's defaults."""
    settings, writer, acl = bucket.settings, caller.context.project_id, attributes.acl
    _check_key(key)
    buckets.check_tags(attributes.tags, MAX_TAGS)
    keys = {**keys, **tag_keys(attributes.tags)}
    access.check(caller, "PutObject", bucket, key, keys=keys)
    if (method := keys.get("s3:x-amz-server-side-encryption", "AES256")) not in ("AES256", "aes256"):
        raise errors.not_implemented(f"x-amz-server-side-encryption: {method}")
    is_implied, is_insider = access.acl_allows(caller, "PutObject", bucket), caller.context.can_see(bucket.project_id)
    if attributes.tags:
        access.check(caller, "PutObjectTagging", bucket, key, keys=keys, is_implied=is_implied)
    if acl not in (acls.PRIVATE, acls.HAND_OVER):
        access.check(caller, "PutObjectAcl", bucket, key, keys=keys, is_implied=is_implied)
    is_default = acl == acls.PRIVATE and (is_insider or "s3:x-amz-acl" not in keys)
    acls.check_new(settings, acl, is_redundant=is_default or acl == acls.HAND_OVER)
    stays_with_writer = settings.ownership == WRITER or (settings.ownership == PREFERRED and acl != acls.HAND_OVER)
    return structs.replace(
        attributes,
        owner=writer if writer and stays_with_writer and not is_insider else "",
        encrypted=attributes.encrypted or bool(settings.encryption and settings.encryption.rule.default),
    )


def tag_keys(tags: dict[str, str]) -> Keys:
    """Return the condition keys of a request that sets these tags."""
    values = {f"s3:RequestObjectTag/{name}": value for name, value in tags.items()}
    return {**values, "s3:RequestObjectTagKeys": list(tags)}


@transactional
def update(
    caller: Caller, bucket: str, key: str, version_id: str | None, action: str, keys: Keys, **changes: Any
) -> ObjectRow:
    """Change some `Attributes` of a version, such as its tags."""
    owner = access.find(bucket)
    row = _existing(caller, action, owner, key, version_id, keys)
    attributes = structs.replace(row.attributes, **changes)
    buckets.check_tags(attributes.tags, MAX_TAGS)
    if "acl" in changes:
        acls.check_new(owner.settings, attributes.acl)
    row.set(attributes=attributes)
    return row


def delete(caller: Caller, bucket: str, deletion: Deletion) -> ObjectRow | None:
    """Delete a key or a version, which need not exist. Return the delete marker that was added or removed, if any."""
    [result] = delete_many(caller, bucket, [deletion])
    if isinstance(result, AwsError):
        raise result
    return result


def delete_many(caller: Caller, bucket: str, deletions: list[Deletion]) -> list[ObjectRow | AwsError | None]:
    """Carry out deletions in order. Return for each one its error or the result of `delete`."""

    def commit() -> tuple[list[ObjectRow | AwsError | None], list[FileRow]]:
        edit = versions.Edit(access.find(bucket))
        results: list[ObjectRow | AwsError | None] = []
        for deletion in access.time_slice(deletions[len(done) :]):
            try:
                results.append(_delete(caller, edit, deletion))
            except AwsError as error:
                results.append(error)
        return results, [] if all(isinstance(one, AwsError) for one in results) else edit.finish()

    done: list[ObjectRow | AwsError | None] = []
    while len(done) < len(deletions):
        results, released = caller.store.write(commit)
        files.remove(caller.store, caller.services.state_dir, released)
        done += results
    return done


def check_length(length: int) -> None:
    if length > MAX_FILE_BYTES:
        raise AwsError("EntityTooLarge", "One request can store at most 5 GiB. Use a multipart upload.")


def _check_key(key: str) -> None:
    if len(key.encode()) > MAX_KEY_BYTES:
        raise AwsError("KeyTooLongError", f"A key can have at most {MAX_KEY_BYTES} bytes.")


def _delete(caller: Caller, edit: versions.Edit, deletion: Deletion) -> ObjectRow | None:
    """Carry out one deletion. It raises only before it has changed anything."""
    key, version_id, precondition = deletion
    action, keys = _for_version("DeleteObject", version_id)
    access.check(caller, action, edit.bucket, key, keys=keys)
    _check_key(key)
    if version_id is not None and not versions.is_id(version_id):
        raise _missing(None, version_id)
    if row := versions.find(edit.bucket.name, key, version_id):
        precondition(row)
    if version_id is None:
        return edit.delete_key(key)
    if row:
        edit.remove(row)
    return row if row and row.is_marker else None


def _for_version(action: str, version_id: str | None) -> tuple[str, Keys]:
    """Return the IAM action and the condition keys of a request that may name a version."""
    if version_id is None:
        return action, {}
    return action.replace("Object", "ObjectVersion"), {"s3:VersionId": version_id}


def _existing(
    caller: Caller, action: str, bucket: BucketRow, key: str, version_id: str | None, keys: Keys | None = None
) -> ObjectRow:
    row, is_download = versions.find(bucket.name, key, version_id), action == "GetObject"
    action, version_keys = _for_version(action, version_id)
    keys = {**(keys or {}), **version_keys}
    if row and not row.is_marker:
        access.check(caller, action, bucket, key, row=row, keys=keys)
        return row
    access.check(caller, action, bucket, key, keys=keys, is_implied=is_download)
    if is_download:  # Only a caller who may list the key learns that it is missing.
        access.check(caller, "ListBucket", bucket, keys={"s3:prefix": key})
    raise _missing(row, version_id)


def _missing(marker: ObjectRow | None, version_id: str | None) -> AwsError:
    error = errors.no_such_key()
    if version_id and marker:
        error = AwsError("MethodNotAllowed", "The specified version is a delete marker.", 405)
        error.headers = {"Allow": "DELETE", "Last-Modified": formatdate(marker.modified_at, usegmt=True)}
    elif version_id:
        error = AwsError("NoSuchVersion", "The specified version does not exist.", 404)
    if marker:
        error.headers |= {"x-amz-delete-marker": "true", "x-amz-version-id": marker.version_id}
    return error
