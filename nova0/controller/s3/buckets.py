"""Creates, changes and deletes buckets."""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import Any

from nova0.controller.auth.aws_policy.conditions import Keys
from nova0.controller.caller import Caller, transactional
from nova0.controller.errors import AwsError
from nova0.controller.s3 import access, acls, configuration, errors, files, quotas, versions
from nova0.controller.s3.settings import Settings
from nova0.controller.s3.tables import BucketRow, FileRow, ObjectRow, UploadRow

MAX_TAGS = 50
_NAME = re.compile(r"(?!.*\.\.)(?!(?:[0-9]+\.){3}[0-9]+\Z)[a-z0-9][a-z0-9.-]{1,61}[a-z0-9]")


def is_name(text: str) -> bool:
    return bool(_NAME.fullmatch(text))


def owned(caller: Caller) -> list[BucketRow]:
    """Return the buckets of the caller's project by name."""
    project_id = access.own_project(caller, "ListAllMyBuckets", "*")
    return caller.store.read(lambda: BucketRow.where("project_id = ? ORDER BY name", project_id))


def get(caller: Caller, name: str, action: str, keys: Keys | None = None) -> BucketRow:
    """Return a bucket on which the caller may perform an IAM action."""
    return caller.store.read(lambda: access.bucket(caller, action, name, keys))


@transactional
def create(
    caller: Caller, name: str, *, region: str, settings: Settings, tags: dict[str, str], keys: Keys | None = None
) -> None:
    """Create a bucket. As in us-east-1, repeating that without a region succeeds."""
    keys = {**(keys or {}), "s3:LocationConstraint": region or ()}
    project_id = access.own_project(caller, "CreateBucket", name, keys)
    for action, is_needed in (
        ("PutBucketAcl", settings.acl != acls.PRIVATE),
        ("PutBucketOwnershipControls", bool(settings.ownership)),
        ("TagResource", bool(tags)),
    ):
        if is_needed:
            access.own_project(caller, action, name, keys)
    if not is_name(name):
        raise AwsError("InvalidBucketName", "A bucket name has 3 to 63 lowercase letters, digits, dots and hyphens.")
    check_tags(tags, MAX_TAGS)
    if (row := BucketRow.one("name", name)) is None:
        quotas.check(project_id, buckets=1)
        row = BucketRow.create(name=name, project_id=project_id, region=region, settings=settings, tags=tags)
        configuration.check(row, settings)
    elif row.project_id != project_id:
        raise AwsError("BucketAlreadyExists", "Another project has a bucket with this name.", 409)
    elif region or row.region or tags or settings.acl != row.settings.acl or settings.ownership:
        raise AwsError("BucketAlreadyOwnedByYou", "You already own this bucket.", 409)


@transactional
def change_tags(caller: Caller, name: str, action: str, change: Callable[[dict[str, Any]], dict[str, str]]) -> None:
    """Replace the tags with the result of `change`, which receives the current ones."""
    tags = change(access.bucket(caller, action, name).tags)
    check_tags(tags, MAX_TAGS)
    BucketRow.change({"name": name}, tags=tags)


def delete(caller: Caller, name: str) -> None:
    """Delete a bucket that has no versions, together with its unfinished uploads."""

    def commit() -> list[FileRow]:
        bucket = access.bucket(caller, "DeleteBucket", name)
        if _oldest_versions(name, 1):
            advice = " Delete all versions and delete markers first." if bucket.settings.versioning else ""
            raise AwsError("BucketNotEmpty", f"The bucket that you tried to delete is not empty.{advice}", 409)
        return _delete_empty(bucket)

    files.remove(caller.store, caller.services.state_dir, caller.store.write(commit))


def empty(caller: Caller, name: str) -> None:
    """Destroy all versions in a bucket, in several transactions. Stop at one that the caller may not delete."""

    def delete_some() -> list[FileRow] | None:
        bucket, rows = access.bucket(caller, "ListBucketVersions", name), []
        for row in access.time_slice(_oldest_versions(name, files.BATCH)):
            access.check(caller, "DeleteObject", bucket, row.key)
            if bucket.settings.versioning:
                access.check(caller, "DeleteObjectVersion", bucket, row.key, keys={"s3:VersionId": row.version_id})
            rows.append(row)
        return _remove(bucket, rows) if rows else None

    _repeat(caller, delete_some)


def purge(caller: Caller, name: str) -> None:
    """Delete a bucket with its contents, unless it is gone already. Its policy cannot prevent this."""

    def delete_some() -> list[FileRow] | None:
        if (bucket := BucketRow.one("name", name)) is None:
            return None
        if not access.has_role(caller, "DeleteBucket", bucket.project_id):
            raise errors.denied()
        rows = _oldest_versions(name, files.BATCH)
        return _remove(bucket, rows) if rows else _delete_empty(bucket)

    _repeat(caller, delete_some)


def check_tags(tags: dict[str, str], max_count: int) -> None:
    if len(tags) > max_count:
        raise AwsError("InvalidTag", f"At most {max_count} tags are allowed.")
    for key, value in tags.items():
        if not (0 < len(key) <= 128 and len(value) <= 256 and (key + value).isprintable()):
            raise AwsError("InvalidTag", "A tag's key has 1 to 128 printable characters, and its value at most 256.")


def _repeat(caller: Caller, transaction: Callable[[], list[FileRow] | None]) -> None:
    while (released := caller.store.write(transaction)) is not None:
        files.remove(caller.store, caller.services.state_dir, released)


def _oldest_versions(name: str, count: int) -> list[ObjectRow]:
    """Return versions in an order in which deleting them never makes an older one current."""
    return ObjectRow.where('bucket = ? ORDER BY "key" DESC, ordinal DESC LIMIT ?', name, count)


def _remove(bucket: BucketRow, rows: list[ObjectRow]) -> list[FileRow]:
    edit = versions.Edit(bucket)
    for row in rows:
        edit.remove(row)
    return edit.finish()


def _delete_empty(bucket: BucketRow) -> list[FileRow]:
    edit = versions.Edit(bucket)
    for upload in UploadRow.where("bucket = ?", bucket.name):
        edit.abort(upload)
    bucket.delete_instance()
    return edit.finish()
