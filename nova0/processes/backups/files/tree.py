"""Lists and fetches files from an index in memory, which is that of a share or of a container's archive."""

from __future__ import annotations

import os
import tarfile
from abc import ABC, abstractmethod
from collections import defaultdict
from collections.abc import Iterable, Iterator
from typing import Protocol

from nova0.objects.backup_files import MAX_LISTED_FILES, File, FileAnswer, FileError, Kind, clamped_time, text_of
from nova0.objects.share_files import Entry

MAX_LINKS = 40
Contents = Iterable[bytes | memoryview]
_TAR_TYPES = {"file": tarfile.REGTYPE, "directory": tarfile.DIRTYPE, "symlink": tarfile.SYMTYPE}


class Tree(Protocol):
    """Paths have no slash at either end. Both methods raise FileError."""

    def list(self, path: bytes) -> FileAnswer:
        """Return the contents of a directory, or the one file that the path names."""

    def fetch(self, path: bytes) -> tuple[FileAnswer, Contents]:
        """Return a file's data, or a directory as a tar archive whose names start with `./`."""


def missing(path: bytes) -> FileError:
    return FileError(f"the backup has no file /{text_of(path)}", "missing")


def limit_note(count: int) -> list[str]:
    return [f"only {MAX_LISTED_FILES} of {count} files are listed: fetch the directory"] * (count > MAX_LISTED_FILES)


class IndexedTree(ABC):
    def __init__(self, entries: Iterable[Entry]) -> None:
        self._entries = {b"": Entry(b"", "directory", 0o755)} | {one.path: one for one in entries}
        self._children = defaultdict[bytes, list[bytes]](list)
        for path in sorted(filter(None, self._entries)):
            self._children[path.rpartition(b"/")[0]].append(path)

    @abstractmethod
    def _data(self, entry: Entry) -> Contents:
        """Yield exactly `entry.size` bytes."""

    def list(self, path: bytes) -> FileAnswer:
        entry = self._resolve(path)
        paths = self._children[entry.path] if entry.kind == "directory" else [entry.path]
        files = [self._file(one) for one in paths[:MAX_LISTED_FILES]]
        return FileAnswer(kind=self._file(entry.path).kind, files=files, notes=limit_note(len(paths)))

    def fetch(self, path: bytes) -> tuple[FileAnswer, Contents]:
        if (entry := self._linked(self._resolve(path))).kind == "directory":
            return FileAnswer(), self._archive(entry.path)
        if entry.kind != "file":
            raise FileError(f"/{text_of(path)} is neither a file nor a directory", "unsupported")
        return FileAnswer(kind="file", size=entry.size), self._data(entry)

    def _linked(self, entry: Entry) -> Entry:
        return self._entries.get(entry.target, entry) if entry.kind == "hardlink" else entry

    def _file(self, path: bytes) -> File:
        one = self._linked(self._entries[path])
        kind: Kind = one.kind if one.kind in ("file", "directory", "symlink") else "special"  # type: ignore[assignment]
        return File(
            name=text_of(path.rpartition(b"/")[2]),
            kind=kind,
            size=one.size,
            mode=one.mode,
            uid=one.uid,
            gid=one.gid,
            modified_at=clamped_time(one.mtime_ns // 10**9),
            target=text_of(one.target),
        )

    def _resolve(self, path: bytes) -> Entry:
        """Follow symbolic links, which stay inside the tree."""
        current, remaining, links = b"", path.split(b"/"), 0
        while remaining:
            name, *remaining = remaining
            if name in (b"", b".", b".."):
                current = current.rpartition(b"/")[0] if name == b".." else current
            elif (entry := self._entries.get((current + b"/" + name).lstrip(b"/"))) is None or links > MAX_LINKS:
                raise missing(path)
            elif entry.kind == "symlink":
                current, links = b"" if entry.target.startswith(b"/") else current, links + 1
                remaining = entry.target.split(b"/") + remaining
            else:
                current = entry.path
        return self._entries[current]

    def _archive(self, top: bytes) -> Iterator[bytes | memoryview]:
        pending = [top]
        while pending:
            entry = self._linked(self._entries[path := pending.pop()])
            pending += reversed(self._children[path]) if self._entries[path].kind == "directory" else ()
            if entry.kind not in _TAR_TYPES:
                continue
            member = tarfile.TarInfo(os.fsdecode(b"./" + path[len(top) :].lstrip(b"/")))
            member.type, member.linkname, member.mtime = (
                _TAR_TYPES[entry.kind],
                os.fsdecode(entry.target),
                entry.mtime_ns // 10**9,
            )
            member.uid, member.gid, member.size = entry.uid, entry.gid, entry.size if entry.kind == "file" else 0
            member.mode = entry.mode if entry.kind == "directory" else entry.mode & 0o1777
            yield member.tobuf(tarfile.PAX_FORMAT)
            yield from self._data(entry) if member.size else ()
            yield bytes(-member.size % tarfile.BLOCKSIZE)
        yield bytes(2 * tarfile.BLOCKSIZE)
