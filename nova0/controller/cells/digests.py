"""Computes the digests with which a parent finds the servers that have changed in a cell."""

from __future__ import annotations

import hashlib
from collections import defaultdict
from collections.abc import Iterable


def of_bytes(data: bytes) -> str:
    return hashlib.sha256(data).hexdigest()[:16]


def of_buckets(servers: Iterable[tuple[str, str]]) -> dict[str, str]:
    """Return the digest of each bucket that is not empty, given the ID and the digest of each server."""
    buckets = defaultdict(list)
    for id, digest in servers:
        buckets[id[:2]].append(id + digest)
    return {name: of_bytes(" ".join(sorted(items)).encode()) for name, items in buckets.items()}
