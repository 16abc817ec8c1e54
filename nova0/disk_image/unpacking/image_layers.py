"""Applies the layers of a container image to a tree of names, to find the files that remain."""

from __future__ import annotations

import hashlib
import posixpath
import tarfile
from collections.abc import Iterator
from dataclasses import dataclass, field
from itertools import chain

from nova0.disk_image.layout import BadFormat
from nova0.disk_image.unpacking.archives import MAX_MEMBERS
from nova0.disk_image.unpacking.messages import Contents
from nova0.disk_image.unpacking.usage import MAX_PATH_BYTES, Inode, Usage
from nova0.disk_image.unpacking.workspace import Workspace

MAX_LINKS = 40
_WHITEOUT, _OPAQUE = ".wh.", ".wh..wh..opq"


@dataclass(slots=True)
class _Entry:
    layer: int  # This is the last layer that wrote the entry, or anything below it.
    inode: Inode = field(default_factory=lambda: Inode(0))  # Hard links share this object.
    children: dict[str, _Entry] | None = None
    target: str = ""  # Only a symbolic link has one.


class FileTree:
    def __init__(self, space: Workspace) -> None:
        self._space, self._root = space, _Entry(0, children={})
        self._layer = self._members = self._bytes = 0

    def apply(self, blocks: Iterator[bytes]) -> str:
        """Apply the next layer, which is an uncompressed tar stream, and return its digest."""
        digest = hashlib.sha256()

        def hashed() -> Iterator[bytes]:
            for block in blocks:
                self._bytes += len(block)
                self._space.check_size(self._bytes)
                digest.update(block)
                yield block

        self._layer += 1
        data = hashed()
        # Some builders omit the padding after the last file, and the end of the archive.
        archive = tarfile.TarFile(fileobj=_Stream(chain(data, [bytes(3 * tarfile.BLOCKSIZE)])))  # type: ignore[arg-type]
        while (member := archive.next()) is not None:
            archive.members.clear()  # type: ignore[attr-defined]
            self._members += 1
            if self._members > MAX_MEMBERS:
                raise BadFormat(f"{self._space.job.name} has more than {MAX_MEMBERS} files in its layers")
            if member.size < 0 or max(len(member.name), len(member.linkname)) > MAX_PATH_BYTES:
                raise tarfile.ReadError("invalid size or path")
            self._space.check_size(member.size)
            self._add(member)
        for _ in data:
            pass
        return f"sha256:{digest.hexdigest()}"

    def contents(self) -> Contents:
        usage, seen, pending = Usage(), set(), [("", self._root)]
        while pending:
            prefix, directory = pending.pop()
            for name, entry in (directory.children or {}).items():
                inode = None if id(entry.inode) in seen else entry.inode
                seen.add(id(entry.inode))
                usage.add(prefix + name, inode, is_directory=entry.children is not None)
                if entry.children:
                    pending.append((f"{prefix}{name}/", entry))
        return usage.contents()

    def _add(self, member: tarfile.TarInfo) -> None:
        siblings, name = self._locate(member.name)
        if name.startswith(_WHITEOUT):
            self._hide(siblings, list(siblings) if name == _OPAQUE else [name.removeprefix(_WHITEOUT)])
        elif member.islnk():
            others, other = self._locate(member.linkname)
            if original := others.get(other):
                siblings[name] = _Entry(self._layer, original.inode, target=original.target)
        elif name:
            children = (siblings[name].children if name in siblings else None) or {} if member.isdir() else None
            siblings[name] = _Entry(self._layer, Inode.of(member), children, member.linkname * member.issym())

    def _hide(self, siblings: dict[str, _Entry], names: list[str]) -> None:
        """Remove entries of the lower layers. A whiteout does not apply to its own layer."""
        pending = [(siblings, name) for name in names if name in siblings]
        while pending:
            parent, name = pending.pop()
            if parent[name].layer < self._layer:
                del parent[name]
            elif children := parent[name].children:
                pending += [(children, child) for child in children]

    def _locate(self, path: str) -> tuple[dict[str, _Entry], str]:
        """Return the entries of a path's directory, and its last name. Follow links, and create missing directories."""
        *parts, last = posixpath.normpath(f"/{path}").split("/")
        parts.reverse()
        trail, links = [self._root], 0
        while parts:
            name, children = parts.pop(), trail[-1].children
            assert children is not None
            entry = children.get(name)
            if name == "..":
                del trail[max(1, len(trail) - 1) :]
            elif entry and entry.target and (links := links + 1) <= MAX_LINKS:
                del trail[1 if entry.target.startswith("/") else len(trail) :]
                parts += reversed(entry.target.split("/"))
            elif name not in ("", "."):
                if not entry or entry.children is None:
                    entry = children[name] = _Entry(self._layer, children={})
                entry.layer = self._layer
                trail.append(entry)
        assert trail[-1].children is not None
        return trail[-1].children, last


class _Stream:
    """Gives tarfile a file that can seek only forward, so that no layer is written to the disk."""

    def __init__(self, blocks: Iterator[bytes]) -> None:
        self._blocks, self._block, self._start, self._position = blocks, b"", 0, 0

    def tell(self) -> int:
        return self._position

    def seek(self, position: int) -> None:
        if position < self._position:
            raise tarfile.ReadError("invalid size")
        self._position = position

    def read(self, size: int) -> bytes:
        pieces = []
        while size > 0:
            offset = self._position - self._start
            if piece := self._block[offset : offset + size]:
                pieces.append(piece)
                self._position, size = self._position + len(piece), size - len(piece)
            elif (block := next(self._blocks, None)) is None:
                break
            else:
                self._start, self._block = self._start + len(self._block), block
        return b"".join(pieces)
