"""Calculates the disk that a container's files need, and finds the files that a host cannot unpack unchanged.

The figures describe `mke2fs -t ext4 -m 0` with its default settings, which hosts use.
"""

from __future__ import annotations

import itertools
import re
import struct
import tarfile
from collections import Counter
from typing import NamedTuple

from nova0.disk_image.unpacking.messages import Contents
from nova0.system.container_ids import MAX_ID, NOBODY

BLOCK_BYTES = 4096
MAX_PATH_BYTES = 4096
_BLOCKS_PER_GIB, _INODES_PER_GIB, _GROUPS_PER_GIB = 262144, 65536, 8
_RESERVED_INODES, _RESERVED_BLOCKS = 11, 4096  # The kernel keeps these blocks for itself.
_JOURNAL_BLOCKS = {2: 8192, 16: 16384, 32: 32768, 64: 65536, 128: 131072}  # Each applies below that size in GiB.
_INLINE_LINK_BYTES, _INLINE_XATTR_BYTES, _DIRECTORY_BLOCK_BYTES = 59, 88, 4060
_CHANGES = {
    "device": "device nodes outside /dev are skipped",
    "owner": f"owners and groups above {MAX_ID} become {NOBODY}",
    "acl": f"ACL entries for IDs above {MAX_ID} are dropped",
}


class Inode(NamedTuple):
    blocks: int
    changes: tuple[str, ...] = ()  # These are keys of _CHANGES.

    @classmethod
    def of(cls, member: tarfile.TarInfo, *, keeps_holes: bool = False) -> Inode:
        """Describe a member of an archive. The blocks of a directory's entries are not included."""
        if member.isblk() or (member.ischr() and (member.devmajor or member.devminor)):  # 0:0 marks a deleted file.
            return cls(0, ("device",))
        blocks = 0
        if member.isreg():
            holes = member.sparse if keeps_holes else None
            extents: list[tuple[int, int]] = [(0, member.size)] if holes is None else holes  # type: ignore[assignment]
            blocks = sum(_blocks(start % BLOCK_BYTES + size) for start, size in extents if size > 0)
            blocks += (len(extents) + blocks // 2048 + 335) // 340  # An inode has room for only four extents.
        elif member.issym():
            blocks = int(len(_encoded(member.linkname)) > _INLINE_LINK_BYTES)
        attributes = {key: text for key, text in member.pax_headers.items() if key.startswith("SCHILY.")}
        sizes = (len(key) + len(text) for key, text in attributes.items() if key.startswith("SCHILY.xattr."))
        blocks += sum(sizes) > _INLINE_XATTR_BYTES
        changes = ("owner",) if max(member.uid, member.gid) > MAX_ID else ()
        return cls(blocks, changes + ("acl",) * any(map(_has_large_id, attributes.items())))


class Usage:
    """Adds up the files of one file system. Paths are normalized and relative."""

    def __init__(self) -> None:
        self._blocks = self._inodes = 0
        self._directories = Counter({"": 0})  # It has the bytes of each directory's entries.
        self._changes: Counter[str] = Counter()
        self._examples: dict[str, str] = {}

    def add_member(self, path: str, member: tarfile.TarInfo, *, keeps_holes: bool) -> None:
        inode = None if member.islnk() else Inode.of(member, keeps_holes=keeps_holes)
        self.add(path, inode, is_directory=member.isdir())

    def add(self, path: str, inode: Inode | None, *, is_directory: bool) -> None:
        """Count a directory entry. A further hard link has no `inode`."""
        if path == "." or path.startswith("dev/"):
            return
        if inode:
            self._blocks += inode.blocks
            self._changes.update(inode.changes)
            for change in inode.changes:
                self._examples.setdefault(change, path)
        if is_directory and path in self._directories:
            return
        if is_directory:
            self._directories[path] = 0
        else:
            self._inodes += inode is not None and "device" not in inode.changes
        while True:  # An archive can leave out the parent directories.
            path, _, name = path[:MAX_PATH_BYTES].rpartition("/")
            is_known = path in self._directories
            self._directories[path] += (len(_encoded(name)) + 11) // 4 * 4
            if is_known:
                return

    def contents(self) -> Contents:
        # A large directory is a tree, whose blocks are split when they are full.
        sizes = (
            one if one <= _DIRECTORY_BLOCK_BYTES else one * 3 // 2 + BLOCK_BYTES for one in self._directories.values()
        )
        blocks = self._blocks + sum(_blocks(size) or 1 for size in sizes)
        inodes = self._inodes + len(self._directories) + _RESERVED_INODES
        smallest = max(-(-inodes // _INODES_PER_GIB), -(-blocks // _BLOCKS_PER_GIB))
        size_gb = next(size for size in itertools.count(smallest) if free_blocks(size) >= blocks)
        changes = [
            f"{text} ({count} file{'s' * (count > 1)}, such as /{_printable(self._examples[change])})"
            for change, text in _CHANGES.items()
            if (count := self._changes[change])
        ]
        warning = f"a container cannot have all files of this image unchanged: {'; '.join(changes)}" if changes else ""
        return Contents(unpacked_bytes=blocks * BLOCK_BYTES, min_disk_gb=size_gb, warning=warning)


def free_blocks(size_gb: int) -> int:
    """Return the number of blocks that files can use in a new file system."""
    groups = size_gb * _GROUPS_PER_GIB
    superblocks = 2 + sum(base**power < groups for base in (3, 5, 7) for power in range(1, 20))
    descriptors = -(-groups // 64) + min(128 * size_gb, 1024)  # The second part is reserved for a later resize.
    journal = next((blocks for below, blocks in _JOURNAL_BLOCKS.items() if size_gb < below), 262144)
    metadata = superblocks * (1 + descriptors) + 2 * groups + size_gb * _INODES_PER_GIB // 16 + journal + 8
    return size_gb * _BLOCKS_PER_GIB - metadata - _RESERVED_BLOCKS


def _has_large_id(header: tuple[str, str]) -> bool:
    """Return whether a pax header is an ACL, as text or in the kernel's format, with an ID above MAX_ID."""
    key, text = header
    if key.startswith("SCHILY.acl."):
        return any(int(number) > MAX_ID for number in re.findall(r":([0-9]{5,10})\b", text))
    if not key.startswith("SCHILY.xattr.system.posix_acl_") or len(entries := _encoded(text)[4:]) % 8:
        return False
    return any(tag in (2, 8) and number > MAX_ID for tag, _, number in struct.iter_unpack("<HHI", entries))


def _blocks(size: int) -> int:
    return -(-size // BLOCK_BYTES)


def _encoded(text: str) -> bytes:
    return text.encode(errors="surrogateescape")


def _printable(path: str) -> str:
    return "".join(one if one.isprintable() and one <= "\uffff" else "?" for one in path[:120])
