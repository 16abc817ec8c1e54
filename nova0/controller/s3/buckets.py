"""Creates, changes and deletes buckets."""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import Any

from nova0.controller.caller import Caller, transactional
from nova0.controller.errors import AwsError
from nova0.controller.s3 import access, files, quotas
from nova0.controller.s3.tables import BucketRow, FileRow, ObjectRow, UploadRow

MAX_TAGS = 50
_NAME = re.compile(r"(?!.*\.\.)(?!(?:[0-9]+\.){3}[0-9]+\Z)[a-z0-9][a-z0-9.-]{1,61}[a-z0-9]")


def is_name(text: str) -> bool:
    return bool(_NAME.fullmatch(text))


def owned(caller: Caller) -> list[BucketRow]:
    """Return the buckets of the caller's project by name."""
    project_id = caller.context.project_id
    if not project_id or not access.is_allowed(caller, access.READ, project_id):
        raise access.denied()
    return caller.store.read(lambda: BucketRow.where("project_id = ? ORDER BY name", project_id))


def get(caller: Caller, name: str, call: str = access.READ) -> BucketRow:
    return caller.store.read(lambda: access.bucket(caller, call, name))


@transactional
def create(caller: Caller, name: str, *, region: str, public: bool, tags: dict[str, str]) -> None:
    """Create a bucket. As in us-east-1, repeating that without a region succeeds."""
    project_id = caller.context.project_id
    if not project_id or not access.is_allowed(caller, access.WRITE, project_id):
        raise access.denied()
    if not is_name(name):
        raise AwsError("InvalidBucketName", "A bucket name has 3 to 63 lowercase letters, digits, dots and hyphens.")
    check_tags(tags, MAX_TAGS)
    if (row := BucketRow.one("name", name)) is None:
        quotas.check(project_id, buckets=1)
        BucketRow.create(name=name, project_id=project_id, region=region, public=public, tags=tags)
    elif row.project_id != project_id:
        raise AwsError("BucketAlreadyExists", "Another project has a bucket with this name.", 409)
    elif region or row.region or tags or public != row.public:
        raise AwsError("BucketAlreadyOwnedByYou", "You already own this bucket.", 409)


@transactional
def set_public(caller: Caller, name: str, public: bool) -> None:
    BucketRow.change({"name": access.bucket(caller, access.WRITE, name).name}, public=public)


@transactional
def change_tags(caller: Caller, name: str, change: Callable[[dict[str, Any]], dict[str, str]]) -> None:
    """Replace the tags with the result of `change`, which receives the current ones."""
    tags = change(access.bucket(caller, access.WRITE, name).tags)
    check_tags(tags, MAX_TAGS)
    BucketRow.change({"name": name}, tags=tags)


def delete(caller: Caller, name: str, *, force: bool = False) -> None:
    """Delete a bucket and its unfinished uploads. Only `force` deletes objects, which takes several transactions."""

    def delete_some() -> tuple[list[FileRow], bool]:
        row = access.bucket(caller, access.DELETE, name)
        objects = ObjectRow.where("bucket = ? LIMIT ?", name, files.BATCH)
        if objects and not force:
            raise AwsError("BucketNotEmpty", "The bucket that you tried to delete is not empty.", 409)
        released = [file for one in objects for file in files.release(one.data_id)]
        for one in objects:
            one.delete_instance()
        if objects:
            count(row, objects=-len(objects), size=-sum(one.size for one in objects))
            return released, False
        for upload in UploadRow.where("bucket = ?", name):
            released += files.release(upload.id)
            upload.delete_instance()
        row.delete_instance()
        return released, True

    is_done = False
    while not is_done:
        released, is_done = caller.store.write(delete_some)
        files.remove(caller.store, caller.services.state_dir, released)


def count(row: BucketRow, *, objects: int = 0, size: int = 0) -> None:
    """Add to a bucket's usage within the quota. Call it in the transaction that read `row`."""
    quotas.check(row.project_id, objects=objects, size=size)
    row.objects, row.size = row.objects + objects, row.size + size
    BucketRow.change({"name": row.name}, objects=row.objects, size=row.size)


def check_tags(tags: dict[str, str], max_count: int) -> None:
    if len(tags) > max_count:
        raise AwsError("InvalidTag", f"At most {max_count} tags are allowed.")
    for key, value in tags.items():
        if not (0 < len(key) <= 128 and len(value) <= 256 and (key + value).isprintable()):
            raise AwsError("InvalidTag", "A tag's key has 1 to 128 printable characters, and its value at most 256.")


def purge(caller: Caller, name: str) -> None:
    """Delete a bucket with its objects, unless it is gone already."""
    try:
        delete(caller, name, force=True)
    except AwsError as error:
        if error.kind != "NoSuchBucket":
            raise
