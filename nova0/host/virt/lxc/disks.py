"""Creates, copies and reads the ext4 files of containers.

The host creates each file system and unpacks a tar archive into it, because mounting a file system that a tenant has
written would expose the host's kernel.
"""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from nova0.disk_image import layout
from nova0.host.disk import ownership
from nova0.host.virt.lxc.helper import LXC_PATH
from nova0.host.virt.supervised import machine
from nova0.host.virt.supervised.driver import GIB
from nova0.objects.errors import DriverError, ImageUnusable, NoSpace
from nova0.system import atomic_file
from nova0.system.threads import offload

PRIVATE_MOUNTS = ("unshare", "--mount", "--propagation", "slave", "sh")
TIMEOUT_S = 3600.0
_DECOMPRESS = {"tar": (), "gzip": ("--gzip",), "xz": ("--xz",)}


def unpack(archive: Path, disk: Path, size_gb: int, owner: int) -> None:
    """Replace `disk` atomically with a new file system that has the archive's files. `owner` is the first ID."""
    packing = layout.packed(ownership.read_at(archive, 0, layout.HEAD_BYTES))
    if packing not in _DECOMPRESS:
        raise ImageUnusable("unpacking the root file system: the image is not a tar archive")
    with _new_file_system(disk, _size(archive, size_gb), owner) as part:
        _confined(
            part, owner, archive, os.devnull, "--extract", "--same-owner", "--same-permissions", *_DECOMPRESS[packing]
        )
        offload(atomic_file.move, part, disk)


def flatten(archive: Path, target: Path, disk: Path, size_gb: int, owner: int) -> None:
    """Apply the layers of an OCI archive in a scratch disk beside `disk`, and write the result as a tar archive."""
    with _new_file_system(disk, _size(archive, size_gb) + archive.stat().st_size, owner) as part:
        _confined(part, owner, archive, target, "--flatten")


def pack(disk: Path, target: Path, owner: int) -> None:
    _confined(disk, owner, os.devnull, target, "--create", "--sparse", ".")


def read(disk: Path, owner: int, path: str) -> str:
    """Return the beginning of a text file, or nothing if it does not exist."""
    return _confined(disk, owner, os.devnull, "/dev/stdout", "--read", path)


def clone(disk: Path, target: Path) -> None:
    """Copy an unmounted disk atomically. The copies share their blocks if the host's file system supports that."""
    part = target.with_suffix(".part.img")
    try:
        machine.run("cp", "--reflink=auto", disk, part, timeout_s=TIMEOUT_S)
        offload(atomic_file.move, part, target)
    finally:
        part.unlink(missing_ok=True)


def _size(archive: Path, size_gb: int) -> int:
    return size_gb * GIB or GIB + 4 * archive.stat().st_size


@contextmanager
def _new_file_system(disk: Path, size: int, owner: int) -> Iterator[Path]:
    part = disk.with_suffix(".part.img")
    features = f"root_owner={owner}:{owner},lazy_itable_init=1,lazy_journal_init=1,nodiscard"
    try:
        part.unlink(missing_ok=True)
        machine.run("mke2fs", "-q", "-t", "ext4", "-m", 0, "-E", features, part, f"{size >> 10}k")
        yield part
    except NoSpace:
        raise NoSpace(
            f"unpacking the root file system: it does not fit into {size / GIB:.0f} GiB, or the host's disk is full"
        ) from None
    except DriverError as error:
        raise ImageUnusable(f"unpacking the root file system: {error.message}") from None
    finally:
        part.unlink(missing_ok=True)


def _confined(disk: Path, owner: int, source: Path | str, target: Path | str, *options: str) -> str:
    script = Path(__file__).with_name("tar.sh")
    return machine.run(*PRIVATE_MOUNTS, script, disk, LXC_PATH, owner, source, target, *options, timeout_s=TIMEOUT_S)
