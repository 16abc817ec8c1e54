"""Lists the objects of a bucket in the byte order of their keys, optionally grouped by a delimiter."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import islice
from typing import NamedTuple

from nova0.controller.caller import Caller
from nova0.controller.s3 import access
from nova0.controller.s3.tables import BucketRow, ObjectRow

MAX_KEYS = 1000
_COLUMNS = ("key", "size", "etag", "modified_at")


class Page(NamedTuple):
    bucket: BucketRow
    objects: list[ObjectRow]
    prefixes: list[str]
    next_marker: str | None  # It is None on the last page.


def page(caller: Caller, bucket: str, *, prefix: str, delimiter: str, after: str, limit: int) -> Page:
    """Return up to `limit` keys and common prefixes that begin with `prefix` and sort after `after`."""
    limit = min(limit, MAX_KEYS)

    def read() -> Page:
        owner = access.listable(caller, bucket)
        entries = list(islice(_entries(bucket, prefix, delimiter, after), limit + 1)) if limit else []
        return Page(
            owner,
            [row for _, row in entries[:limit] if row],
            [name for name, row in entries[:limit] if row is None],
            entries[limit - 1][0] if len(entries) > limit else None,
        )

    return caller.store.read(read)


def common_prefix(key: str, prefix: str, delimiter: str) -> str | None:
    """Return the key up to and including the first delimiter after `prefix`, or None if it has no such delimiter."""
    position = key.find(delimiter, len(prefix)) if delimiter else -1
    return key[: position + len(delimiter)] if position >= 0 else None


def _entries(bucket: str, prefix: str, delimiter: str, after: str) -> Iterator[tuple[str, ObjectRow | None]]:
    start, batch = max(prefix, after), 50 if delimiter else 250
    while True:
        rows = ObjectRow.where('bucket = ? AND "key" >= ? ORDER BY "key" LIMIT ?', bucket, start, batch, names=_COLUMNS)
        for row in rows:
            if not row.key.startswith(prefix):
                return
            group = common_prefix(row.key, prefix, delimiter)
            if (name := group or row.key) > after:
                yield name, None if group else row
                after = name
            start = max(row.key, f"{group}\U0010ffff") if group else row.key  # The next query skips the whole group.
        if len(rows) < batch:
            return
