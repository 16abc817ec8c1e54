"""Writes a disk's extents into a raw or a qcow2 file."""

from __future__ import annotations

import shutil
import subprocess
import tempfile
from collections.abc import Iterable
from pathlib import Path

from nova0.objects.backup import Extent
from nova0.system import atomic_file, free_space
from nova0.system.failure import Failure
from nova0.system.packages import install_hint


def write(path: Path, size: int, extents: Iterable[Extent], disk_format: str = "raw") -> None:
    """Create a file of mode 0600, completely or not at all. A qcow2 file is converted from a sparse raw file.

    Raise NotEnoughSpace before the file would use the reserve of its file system.
    """
    if disk_format != "qcow2":
        _write_raw(path, size, extents, sync=True)
        return
    if shutil.which("qemu-img") is None:
        raise Failure(f"qemu-img is not installed: {install_hint('qemu-utils')}")
    with tempfile.TemporaryDirectory(prefix=".nova0-", dir=path.absolute().parent) as scratch:
        raw, converted = Path(scratch) / "raw", Path(scratch) / "qcow2"
        _write_raw(raw, size, extents, sync=False)
        free_space.require(f"the conversion of {path.name}", (converted, free_space.allocated(raw)))
        converted.touch(0o600)
        command = ["qemu-img", "convert", "-f", "raw", "-O", "qcow2", str(raw), str(converted)]
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        if done.returncode:
            raise Failure(f"{path} could not be written: {done.stderr.strip()}")
        atomic_file.move(converted, path)


def _write_raw(path: Path, size: int, extents: Iterable[Extent], *, sync: bool) -> None:
    with atomic_file.writing(path, sync=sync) as file:
        for extent in extents:
            free_space.require(path.name, (path.absolute().parent, len(extent.data)))
            file.seek(extent.offset)
            file.write(extent.data)
        file.truncate(size)
