"""Lists the objects or versions of a bucket in the byte order of their keys, optionally grouped by a delimiter."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from itertools import islice
from typing import NamedTuple

from nova0.controller.auth.aws_policy.conditions import Keys
from nova0.controller.caller import Caller
from nova0.controller.s3 import access, versions
from nova0.controller.s3.tables import BucketRow, ObjectRow

MAX_KEYS = 1000
_INDEX = 'is_current, bucket, "key"'
_COLUMNS = ("bucket", "key", "size", "etag", "modified_at", "attributes", "ordinal", "version_id")


class Page(NamedTuple):
    bucket: BucketRow
    objects: list[ObjectRow]
    prefixes: list[str]
    next_marker: str | None  # It is None on the last page.
    next_version: str | None  # This marker is also None if the last entry is a common prefix.


class Query(NamedTuple):
    """A request for the keys that begin with `prefix` and sort after `after`. None means that a value was not given."""

    prefix: str | None = None
    delimiter: str | None = None
    after: str = ""
    limit: int | None = None

    def condition_keys(self) -> Keys:
        given = {"s3:prefix": self.prefix, "s3:delimiter": self.delimiter, "s3:max-keys": self.limit}
        return {name: str(value) for name, value in given.items() if value is not None}


def page(caller: Caller, bucket: str, query: Query) -> Page:
    """Return current versions and common prefixes. Their index has no other versions in between."""

    def following(bucket: str, key: str, ordinal: int, count: int) -> list[ObjectRow]:
        comparison = ">=" if ordinal == versions.BEFORE_ALL else ">"
        # With `bucket = ?`, PostgreSQL can choose the primary key and pass over all noncurrent versions.
        condition = f"({_INDEX}) {comparison} (TRUE, ?, ?) ORDER BY {_INDEX} LIMIT ?"
        return [row for row in ObjectRow.where(condition, bucket, key, count, names=_COLUMNS) if row.bucket == bucket]

    def read() -> Page:
        owner = access.bucket(caller, "ListBucket", bucket, query.condition_keys())
        return _page(owner, query, _entries(bucket, query, versions.AFTER_ALL, following))

    return caller.store.read(read)


def version_page(caller: Caller, bucket: str, query: Query, after_version: str) -> Page:
    """Return versions, delete markers and common prefixes. `after_version` resumes within the key `query.after`."""

    def read() -> Page:
        owner = access.bucket(caller, "ListBucketVersions", bucket, query.condition_keys())
        ordinal = versions.ordinal_of(bucket, query.after, after_version) if after_version else versions.AFTER_ALL
        return _page(owner, query, _entries(bucket, query, ordinal, versions.following))

    return caller.store.read(read)


def common_prefix(key: str, prefix: str, delimiter: str) -> str | None:
    """Return the key up to and including the first delimiter after `prefix`, or None if it has no such delimiter."""
    position = key.find(delimiter, len(prefix)) if delimiter else -1
    return key[: position + len(delimiter)] if position >= 0 else None


def _page(bucket: BucketRow, query: Query, found: Iterator[tuple[str, ObjectRow | None]]) -> Page:
    limit = MAX_KEYS if query.limit is None else min(query.limit, MAX_KEYS)
    entries = list(islice(found, limit))
    marker, last = entries[-1] if entries and any(found) else (None, None)
    rows, prefixes = [row for _, row in entries if row], [name for name, row in entries if row is None]
    return Page(bucket, rows, prefixes, marker, last.version_id if last else None)


def _entries(
    bucket: str, query: Query, ordinal: int, following: Callable[[str, str, int, int], list[ObjectRow]]
) -> Iterator[tuple[str, ObjectRow | None]]:
    prefix, delimiter, after = query.prefix or "", query.delimiter or "", query.after
    position, batch = max((prefix, versions.BEFORE_ALL), (after, ordinal)), 50 if delimiter else 250
    while True:
        rows = following(bucket, *position, batch)
        for row in rows:
            if not row.key.startswith(prefix):
                return
            if not (group := common_prefix(row.key, prefix, delimiter)):
                yield row.key, row
                position = row.key, row.ordinal
                continue
            if group > after:
                yield (after := group), None
            position = max(row.key, f"{group}\U0010ffff"), versions.AFTER_ALL  # The next query skips the whole group.
        if len(rows) < batch:
            return
