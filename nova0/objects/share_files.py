"""Describes the files of a shared directory for its backup. `Entry` is stored, so a new field needs a default."""

from __future__ import annotations

import os
from typing import Annotated, Literal

from msgspec import Meta, Struct

from nova0.objects.fields import Free, Line, Name, Number, Size
from nova0.objects.share import Share

MAX_BATCH_BYTES, MAX_BATCH_FILES = 2 << 20, 1000
MAX_PATH_BYTES, MAX_DEPTH, MAX_ATTRIBUTE_BYTES = 4095, 200, 1 << 18
RESERVED_PREFIX = b".nova0-"  # Restores use these names at the top of a share, and backups leave them out.

Unsigned = Annotated[int, Meta(ge=0, lt=1 << 32)]
RelativePath = Annotated[bytes, Meta(max_length=MAX_PATH_BYTES)]  # The empty path is the share's own directory.


def check_path(path: bytes) -> None:
    """Raise ValueError unless a path stays below the directory in which it starts."""
    if path and (b"\0" in path or path.count(b"/") > MAX_DEPTH or not {b"", b".", b".."}.isdisjoint(path.split(b"/"))):
        raise ValueError("a path is not relative and normalized")


def shown(path: bytes) -> str:
    """Return a path for a message."""
    return repr("/" + os.fsdecode(path)[:200])


def is_saved_attribute(name: bytes) -> bool:
    """Return whether backups keep an extended attribute. The others, such as capabilities, can give privileges."""
    return name.startswith((b"user.", b"system.posix_acl_")) and b"\0" not in name


class Entry(Struct, array_like=True, gc=False):
    """A file, a directory or a link. A "special" file is a device node, a FIFO or a socket."""

    path: RelativePath
    kind: Literal["file", "directory", "symlink", "hardlink", "special", "unreadable"]
    mode: Annotated[int, Meta(ge=0, le=0o7777)] = 0
    uid: Unsigned = 0
    gid: Unsigned = 0
    size: Size = 0
    mtime_ns: Number = 0
    ctime_ns: Number = 0  # It is 0 if a later change might not alter it, so that the next backup reads the file again.
    inode: Annotated[int, Meta(ge=0)] = 0
    target: RelativePath = b""  # This is the target of a link, or the reason why the file is unreadable.
    attributes: dict[bytes, bytes] | None = None
    link_group: Annotated[bytes, Meta(max_length=64)] = b""  # All names of a file with several have the same value.
    offset: Size = 0  # The file's data starts here in the backup.

    def __post_init__(self) -> None:
        check_path(self.path)
        if self.kind == "hardlink":
            check_path(self.target)

    def version(self) -> tuple[int, ...]:
        """Return the values of which one changes with the file."""
        return self.size, self.mtime_ns, self.ctime_ns, self.inode


class Page(Struct):
    """Continues the listing of a share. A directory comes before its contents, and an empty page ends the listing."""

    entries: Annotated[list[Entry], Meta(max_length=MAX_BATCH_FILES)]
    mount_point: Line


class Part(Struct, array_like=True, gc=False):
    """A range of a file, with the file's present attributes. Empty `data` stands for zeros."""

    entry: Entry
    start: Size = 0
    length: Annotated[int, Meta(ge=0, le=1 << 48)] = 0
    data: bytes = b""

    def __post_init__(self) -> None:
        if len(self.data) not in (0, self.length) or self.start + self.length > max(self.start, self.entry.size):
            raise ValueError("a part does not fit its file")

    @property
    def is_last(self) -> bool:
        return self.start + self.length >= self.entry.size


Parts = Annotated[list[Part], Meta(max_length=MAX_BATCH_FILES)]
Paths = Annotated[list[RelativePath], Meta(min_length=1, max_length=MAX_BATCH_FILES)]


class User(Struct):
    """A server that has a share."""

    name: Free
    writes: bool
    runs: bool


class SharedDirectory(Struct, kw_only=True):
    share: Share
    project_id: Name
    is_backed_up: bool
    users: list[User]
