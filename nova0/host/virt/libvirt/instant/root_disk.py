"""Copies the small qcow2 overlays of new servers and templates. The functions block, and follow no links."""

from __future__ import annotations

import errno
import hashlib
import os
import stat
import struct
from collections.abc import Iterator
from pathlib import Path

from nova0.host.disk import ownership
from nova0.host.disk.ownership import Owner
from nova0.host.virt.libvirt.instant.requirements import CannotClone
from nova0.system import atomic_file

MAX_DATA_BYTES = 64 << 20  # Each clone gets a copy of the template's overlay. Blocks of zeros do not count.
_ZERO_BLOCK = bytes(4096)
_L1_TABLE = struct.Struct(">36xIQ")  # The header holds the number of entries and the offset of the table.
_MAX_L1_BYTES = 32 << 20  # This is QEMU's own limit.


def check_unwritten(path: Path) -> None:
    """Raise CannotClone if a guest has written to an overlay. Only an unwritten disk may be replaced."""
    entries, offset = _L1_TABLE.unpack(ownership.read_at(path, 0, _L1_TABLE.size).ljust(_L1_TABLE.size, b"\0"))
    if not 0 < offset < _MAX_L1_BYTES or any(ownership.read_at(path, offset, min(8 * entries, _MAX_L1_BYTES))):
        raise CannotClone("its disk already contains data")


def copy(source: Path, target: Path, owner: Owner | None = None) -> None:
    """Replace `target` atomically with a sparse copy. Raise CannotClone or OSError.

    With `owner`, the target is a guest's disk: it gets that owner, and is synced.
    """
    with ownership.opened(source, 0) as descriptor, atomic_file.writing(target, sync=owner is not None) as file:
        status, copied = os.fstat(descriptor), 0
        if not stat.S_ISREG(status.st_mode) or status.st_nlink != 1:
            raise PermissionError(f"{source} is a link or not a regular file")
        if owner is not None:
            owner.descriptor(file.fileno())
        file.truncate(status.st_size)
        for offset, block in _data_blocks(descriptor):
            if (copied := copied + len(block)) > MAX_DATA_BYTES:
                raise CannotClone(f"its template wrote more than {MAX_DATA_BYTES >> 20} MiB to the disk")
            file.seek(offset)
            file.write(block)


def digest(path: Path) -> str:
    """Return a digest of an overlay's content, or "" if it has more data than a template's overlay can have."""
    summed = hashlib.sha256()
    with ownership.opened(path, 0) as descriptor:
        for number, (offset, block) in enumerate(_data_blocks(descriptor)):
            if number * len(_ZERO_BLOCK) > MAX_DATA_BYTES:
                return ""
            summed.update(offset.to_bytes(8) + block)
    return summed.hexdigest()


def _data_blocks(descriptor: int) -> Iterator[tuple[int, bytes]]:
    """Yield the offset and the content of each block that is neither a hole nor all zeros."""
    end = 0
    while True:
        try:
            start = os.lseek(descriptor, end, os.SEEK_DATA)
        except OSError as error:
            if error.errno == errno.ENXIO:
                return
            raise
        end = os.lseek(descriptor, start, os.SEEK_HOLE)
        for offset in range(start, end, len(_ZERO_BLOCK)):
            if (block := os.pread(descriptor, len(_ZERO_BLOCK), offset)) != _ZERO_BLOCK:
                yield offset, block
