"""Reads the tar archive of a container's root file system."""

from __future__ import annotations

import io
import os
import socket
import tarfile
from collections.abc import Iterator
from typing import Any

from nova0.host.volumes.relay import nbd
from nova0.objects.backup_files import FileError
from nova0.objects.share_files import Entry
from nova0.processes.backups.files.tree import IndexedTree

PIECE_BYTES = 256 << 10
_KINDS: dict[bytes, Any] = {tarfile.DIRTYPE: "directory", tarfile.SYMTYPE: "symlink", tarfile.LNKTYPE: "hardlink"}


class _Export(io.RawIOBase):
    """Presents an NBD export as a file."""

    def __init__(self, path: str, size: int) -> None:
        self._socket, self._size, self._position = socket.socket(socket.AF_UNIX), size, 0
        self._socket.connect(path)
        self._peer = nbd.Peer(self._socket.recv, self._socket.sendall)
        nbd.begin(self._peer, tls=False)
        nbd.open_export(self._peer, [""])

    def readable(self) -> bool:
        return True

    def seekable(self) -> bool:
        return True

    def seek(self, offset: int, whence: int = os.SEEK_SET) -> int:
        self._position = offset + (0, self._position, self._size)[whence]
        return self._position

    def readinto(self, buffer: Any) -> int:
        if length := max(0, min(len(buffer), self._size - self._position, PIECE_BYTES)):
            buffer[:length] = nbd.read(self._peer, self._position, length)
            self._position += length
        return length


class Archive(IndexedTree):
    """Reads all headers of the archive when it is created, because tar has no index."""

    def __init__(self, path: str, size: int) -> None:
        self._members: dict[bytes, tarfile.TarInfo] = {}
        try:
            self._tar = tarfile.open(fileobj=io.BufferedReader(_Export(path, size), 64 << 10), mode="r:")  # noqa: SIM115
            super().__init__(self._read_headers())
        except (tarfile.TarError, ValueError) as error:
            raise FileError(f"the container's archive cannot be read ({error})", "unsupported") from None

    def _read_headers(self) -> Iterator[Entry]:
        for one in self._tar:
            entry = Entry(b"", "file" if one.isreg() else _KINDS.get(one.type, "special"))
            entry.path, entry.target = (
                _relative(one.name),
                _relative(one.linkname) if one.islnk() else os.fsencode(one.linkname),
            )
            entry.mode, entry.uid, entry.gid, entry.size = one.mode & 0o7777, one.uid, one.gid, one.size
            entry.mtime_ns = int(one.mtime) * 10**9
            self._members[entry.path] = one
            yield entry

    def _data(self, entry: Entry) -> Iterator[bytes]:
        try:
            file = self._tar.extractfile(self._members[entry.path])
            assert file
            yield from iter(lambda: file.read(PIECE_BYTES), b"")
        except (tarfile.TarError, OSError) as error:
            raise FileError(f"the container's archive cannot be read ({error})") from None


def _relative(name: str) -> bytes:
    return b"/".join(part for part in os.fsencode(name).split(b"/") if part not in (b"", b"."))
