"""Reads the marker, which identifies a repository, from `repository.json` or from its copies beside the manifests."""

from __future__ import annotations

import errno
import os
from collections.abc import Iterator
from contextlib import suppress
from typing import Annotated

import msgspec
from msgspec import Meta

from nova0.objects.backup import MANIFESTS, MARKER, MARKER_COPY_SUFFIX
from nova0.repository.formats import Encrypted, Plain
from nova0.repository.storage import READ_ERRORS, Storage
from nova0.system.failure import Failure

PLAIN, ENCRYPTED = 1, 2
MAX_MARKER_BYTES = 1 << 16


class Marker(msgspec.Struct, omit_defaults=True):
    format: int
    id: Annotated[str, Meta(pattern=r"\A[0-9a-f]{8}\Z")]
    cluster: str
    key_check: Annotated[str, Meta(pattern=r"\A[0-9a-f]*\Z")] = ""


class _Invalid(Failure):
    """The file is not a marker."""


class _Unreadable(OSError):
    """The destination reports a read error for the file."""


def read_marker(storage: Storage) -> Marker | None:
    """Return None if there is no repository. Raise Failure or OSError."""
    return next((marker for _, marker in candidates(storage)), None)


def candidates(storage: Storage) -> Iterator[tuple[str, Marker]]:
    """Yield the name and the contents of `repository.json`, and then of its copies. Raise if all of them are lost."""
    error: Exception | None = None
    is_found = False
    try:
        if marker := read_file(storage, MARKER):
            is_found = True
            yield MARKER, marker
    except (_Invalid, _Unreadable) as cause:
        error = cause
    files = _beside_manifests(storage)
    for name in sorted((one for one in files if one.endswith(MARKER_COPY_SUFFIX)), reverse=True):
        with suppress(_Invalid, _Unreadable):
            if marker := read_file(storage, name):
                is_found = True
                yield name, marker
    if not is_found and error:
        raise error
    if not is_found and any(one.endswith((Plain.manifest_suffix, Encrypted.manifest_suffix)) for one in files):
        raise Failure(
            f"{storage}/{MARKER} is missing, and the backups there have no copy of it: put that file back, for example "
            "from an earlier version in the bucket"
        )


def read_file(storage: Storage, name: str) -> Marker | None:
    """Return the marker in one file, or None if the file is missing. Raise Failure or OSError."""
    try:
        text = storage.read(name, MAX_MARKER_BYTES)
    except OSError as error:
        if error.errno not in READ_ERRORS:
            raise
        raise _Unreadable(f"{storage}/{name} cannot be read ({os.strerror(error.errno)}): check its disk") from None
    if text is None:
        return None
    try:
        marker = msgspec.json.decode(text, type=Marker)
    except (msgspec.DecodeError, RecursionError, UnicodeDecodeError) as error:
        raise _Invalid(f"{storage}/{name} is damaged: {error}") from None
    if marker.format not in (PLAIN, ENCRYPTED):
        raise Failure(f"{storage} was written by a newer release of nova0: upgrade this machine")
    return marker


def _beside_manifests(storage: Storage) -> list[str]:
    try:
        return list(storage.sizes(MANIFESTS))
    except OSError as error:
        if error.errno not in (errno.ENOENT, errno.ENODEV):  # These mean that the bucket does not exist yet.
            raise
        return []
