"""Opens a volume's qcow2 file for a QEMU process."""

from __future__ import annotations

import contextlib
import fcntl
import os
import struct
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from nova0.disk_image.layout import DATA_FILE_FEATURE
from nova0.host.disk import file_server, ownership
from nova0.objects.errors import VolumeError

WRITERS_BYTE = 101  # Each QEMU that may write to an image holds a lock on this byte of the file.
_LOCK = "hhqqi"  # struct flock


@dataclass
class FileDisk:
    """Implements `serving.Disk`."""

    path: Path
    owner: ownership.Owner

    @contextlib.contextmanager
    def opened(self, flags: int = 0) -> Iterator[tuple[dict[str, Any], int]]:
        refuse_data_file(self.path)
        is_direct = file_server.supports_direct_io(self.path)
        with ownership.opened(self.path, flags | os.O_DIRECT * is_direct) as descriptor:
            file_server.call(lambda _: self.owner.descriptor(descriptor), self.path)
            cache = {"direct": is_direct}
            file = {"driver": "file", "filename": f"/proc/self/fd/{descriptor}", "locking": "on", "cache": cache}
            yield {"driver": "qcow2", "file": file, "backing": None, "cache": cache}, descriptor

    def refuse_other_writer(self) -> None:
        with contextlib.suppress(FileNotFoundError), ownership.opened(self.path, 0) as descriptor:
            wanted = struct.pack(_LOCK, fcntl.F_WRLCK, os.SEEK_SET, WRITERS_BYTE, 1, 0)
            held = file_server.call(lambda _: fcntl.fcntl(descriptor, fcntl.F_OFD_GETLK, wanted), self.path)
            if struct.unpack(_LOCK, held)[0] != fcntl.F_UNLCK:
                raise VolumeError(
                    f"another program has the volume open for writing: stop that program (fuser -v {self.path})"
                )


def refuse_data_file(path: Path) -> None:
    """Raise VolumeError if a qcow2 header names a data file. A compromised guest's QEMU could have written one."""
    if int.from_bytes(ownership.read_at(path, 72, 8)) & DATA_FILE_FEATURE:
        raise VolumeError(f"{path} refers to an external data file, which nova0 never creates: restore a backup")
