"""Creates, copies and reads the ext4 files of containers. DESIGN.md describes their two layouts.

The host creates each file system and unpacks a tar archive into it, because mounting a file system that a tenant has
written would expose the host's kernel.
"""

from __future__ import annotations

import os
import re
import secrets
import shlex
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path

import gevent
import gevent.os
import msgspec
from gevent.util import wrap_errors

from nova0.disk_image import layout
from nova0.host.disk import ownership
from nova0.host.virt.lxc import overlay, root_disk, root_volume, tar_filter
from nova0.host.virt.lxc.helper import LXC_PATH
from nova0.host.virt.supervised import machine
from nova0.host.virt.supervised.driver import GIB
from nova0.objects.errors import DriverError, ImageUnusable, NoSpace
from nova0.system import atomic_file, free_space, programs
from nova0.system.threads import offload

PRIVATE_MOUNTS = ("unshare", "--mount", "--propagation", "slave", "sh")
TIMEOUT_S, SPACE_CHECK_INTERVAL_S = 3600.0, 0.1
_FILES = "the container's files"
IMAGE_SUFFIX, REPACKED = ".base", "repacked.tar"
INODE_RATIO, INODE_BYTES = 16384, 256  # These are the defaults of mke2fs.
_LABEL_OFFSET, _LABEL_BYTES = 0x478, 16  # This is the volume name in the ext4 superblock.


class SharedImage(msgspec.Struct, frozen=True):
    """Describes a read-only file system that has the files of an image in its directory /root."""

    label: str  # The file is LABEL.base, and each disk that depends on it has this volume name.
    used_bytes: int
    inodes: int
    notes: list[str]  # These sentences say how the files differ from the archive.

    def file(self, directory: Path) -> Path:
        return directory / (self.label + IMAGE_SUFFIX)


def size_of(archive: Path, size_gb: int) -> int:
    """Return the bytes of a disk. A flavor without a disk size gets one from the size of the archive."""
    return size_gb * GIB or GIB + 4 * archive.stat().st_size


def unpack(archive: Path, disk: Path, size_gb: int, owner: int, *, for_volume: bool = False) -> list[str]:
    """Replace `disk` atomically with a file system that has the archive's files, and return notes about changed files.

    `owner` is the first ID. With `for_volume`, only tar has the IDs from there, and the files get those from 0."""
    _require_tar(archive)
    free_space.require(_FILES, (disk, archive.stat().st_size))
    size = size_of(archive, size_gb)
    with _new_file_system(disk, size, 0 if for_volume else owner) as part, _unpacking(size):
        mapped = shlex.join([*programs.python_module(root_volume.__name__), root_volume.FILE, str(part), str(owner)])
        mount = mapped if for_volume else _mount(part)
        extract = partial(_confined, mount, owner, archive, "/dev/stdout", "--extract", ".")
        *notes, _ = _above_reserve(part, extract).splitlines()
        offload(atomic_file.move, part, disk)
    return notes


def unpack_stream(archive: Iterable[bytes], size: int, disk: Path, size_gb: int, owner: int) -> None:
    """Do the same as `unpack` with the `size` bytes of an uncompressed archive that is not stored."""

    def feed() -> None:
        with feeding:
            for data in (memoryview(one) for one in archive):
                while data:
                    data = data[gevent.os.nb_write(feeding.fileno(), data) :]

    free_space.require(_FILES, (disk, size))
    reader, writer = os.pipe2(os.O_CLOEXEC)
    os.set_blocking(writer, False)
    with open(reader, "rb", 0), open(writer, "wb", 0) as feeding:
        feeder, source = gevent.spawn(wrap_errors(Exception, feed)), f"/proc/{os.getpid()}/fd/{reader}"
        try:
            with _new_file_system(disk, disk_bytes := size_gb * GIB or GIB + 4 * size, owner) as part:
                extract = partial(
                    _confined, _mount(part), owner, source, "/dev/stdout", "--extract", ".", timeout_s=None
                )
                try:
                    with _unpacking(disk_bytes):
                        _above_reserve(part, extract)
                finally:
                    if isinstance(feeder.value, Exception):  # An archive that is cut off can look complete.
                        raise feeder.value
                offload(atomic_file.move, part, disk)
        finally:
            feeder.kill()


def unpack_shared(archive: Path, directory: Path, size: int, *, is_oci: bool) -> SharedImage:
    """Create a shared image in `directory`, whose files may take up to `size` bytes."""
    _require_tar(archive)
    label, owner = secrets.token_hex(_LABEL_BYTES // 2), overlay.IMAGE_OWNER
    file = directory / (label + IMAGE_SUFFIX)
    scratch = size + archive.stat().st_size if is_oci else 0  # The archive and its filtered layers are deleted again.
    free_space.require(_FILES, (file, archive.stat().st_size * (2 if is_oci else 1)))
    with _new_file_system(file, size + scratch, owner, "-O", "^has_journal,^resize_inode") as part, _unpacking(size):
        mode = "--layers" if is_oci else "--extract"
        extract = partial(_confined, _mount(part, "discard"), owner, archive, "/dev/stdout", mode, "root")
        *notes, usage = _above_reserve(part, extract).splitlines()
        offload(atomic_file.move, part, file)
    block_bytes, blocks, free_blocks, inodes, free_inodes = map(int, usage.split())
    return SharedImage(label, (blocks - free_blocks) * block_bytes, inodes - free_inodes, notes)


def create_over(image: SharedImage, cache: Path, disk: Path, size: int, owner: int) -> None:
    """Create a disk that stores only the changes to an image. Raise NoSpace, or DriverError if the kernel cannot."""
    with _unpacking(size, DriverError):
        if (inodes := size // INODE_RATIO - image.inodes) < 16:
            raise NoSpace("no inodes are left")
        with suppress(FileExistsError):  # The link keeps the image when it leaves the cache.
            os.link(image.file(cache), image.file(disk.parent))
        with _new_file_system(disk, size, 0, "-L", image.label, "-N", inodes, "-b", 4096) as part:
            mount = mount_command(part, owner, str(image.used_bytes + image.inodes * INODE_BYTES))
            _confined(mount, owner, os.devnull, os.devnull, "--mount")
            offload(atomic_file.move, part, disk)


def image_of(disk: Path) -> Path | None:
    """Return the shared image on which a disk or a snapshot depends, if it has one."""
    label = ownership.read_at(disk, _LABEL_OFFSET, _LABEL_BYTES)
    return disk.with_name(label.decode() + IMAGE_SUFFIX) if re.fullmatch(rb"[0-9a-f]{16}", label) else None


def release_images(directory: Path) -> None:
    """Remove a container's links to the images that none of its disks and snapshots needs."""
    for link in set(directory.glob("*" + IMAGE_SUFFIX)) - set(map(image_of, directory.glob("*.img"))):
        offload(link.unlink)


def mount_command(disk: Path, owner: int, mode: str) -> str:
    """Return a shell command that mounts a disk over its image on a further argument, or nothing if it has no image."""
    if (image := image_of(disk)) is None:
        return ""
    if not image.exists():
        raise DriverError(f"{image} is missing, and the disk needs its files: restore or rebuild the server")
    return shlex.join([*programs.python_module(overlay.__name__), str(disk), str(image), str(owner), mode])


def root_mount_command(disk: Path, owner: int, mode: str) -> str:
    """Return a shell command that mounts an existing disk of either layout. The mode is `read` or `write`."""
    return mount_command(disk, owner, mode) or shlex.join(
        [*programs.python_module(root_disk.__name__), str(disk), mode]
    )


def volume_mount_command(directory: Path, first_id: int) -> str:
    """Return a shell command that mounts the root volume of the container in a directory, with the given IDs."""
    return shlex.join(
        [*programs.python_module(root_volume.__name__), root_volume.VOLUME, str(directory), str(first_id)]
    )


def archive_bytes(disk: Path) -> int:
    """Estimate the size of the archive that `pack` writes."""
    sources = [disk] if disk.suffix == IMAGE_SUFFIX else filter(None, (disk, image_of(disk)))
    return sum(map(free_space.allocated, sources))


def pack(disk: Path, target: Path, owner: int) -> None:
    """Write the files of a disk or of a shared image as a tar archive."""
    free_space.require(f"an archive of {_FILES}", (target, archive_bytes(disk)))
    if disk.suffix == IMAGE_SUFFIX:
        _confined(_mount(disk, "ro"), overlay.IMAGE_OWNER, os.devnull, target, "--create", "root")
    else:
        _confined(root_mount_command(disk, owner, "read"), owner, os.devnull, target, "--create", ".")


def repack(source: Path, disk: Path, size_gb: int, owner: int) -> None:
    """Replace `disk` atomically with a file system that has its own copy of all files of a disk or a shared image."""
    archive = disk.with_name(REPACKED)
    try:
        pack(source, archive, owner)
        unpack(archive, disk, size_gb, owner)
    finally:
        offload(archive.unlink, missing_ok=True)


def read(disk: Path, owner: int, *paths: str, is_volume: bool = False) -> list[str]:
    """Return the beginning of each text file, or an empty text for one that does not exist.

    With `is_volume`, the files are on the root volume of the container in whose directory `disk` would be."""
    mount = volume_mount_command(disk.parent, owner) if is_volume else root_mount_command(disk, owner, "read")
    return _confined(mount, owner, os.devnull, "/dev/stdout", "--read", *paths).split("\0")[:-1]


def clone(disk: Path, target: Path) -> None:
    """Copy an unmounted disk atomically. The copies share their blocks if the host's file system supports that."""
    part = target.with_suffix(".part.img")
    free_space.require(_FILES, free_space.need_of_clone(disk))
    try:
        _above_reserve(part, partial(machine.run, "cp", "--reflink=auto", disk, part, timeout_s=TIMEOUT_S))
        offload(atomic_file.move, part, target)
    finally:
        part.unlink(missing_ok=True)


def _above_reserve(target: Path, work: Callable[[], str]) -> str:
    """Return the output of a program that writes `target`. End it at the reserve, and raise NotEnoughSpace."""
    working = gevent.spawn(wrap_errors(Exception, work))
    try:
        while not gevent.wait([working], SPACE_CHECK_INTERVAL_S):
            free_space.check(_FILES, target)
    finally:
        working.kill()
    if isinstance(working.value, Exception):
        raise working.value
    return str(working.value)


def _require_tar(archive: Path) -> None:
    if layout.packed(ownership.read_at(archive, 0, layout.HEAD_BYTES)) not in ("tar", "gzip", "xz"):
        raise ImageUnusable("unpacking the root file system: the image is not a tar archive")


@contextmanager
def _new_file_system(disk: Path, size: int, owner: int, *options: str | int) -> Iterator[Path]:
    part = disk.with_suffix(".part.img")
    features = f"root_owner={owner}:{owner},lazy_itable_init=1,lazy_journal_init=1,nodiscard"
    try:
        part.unlink(missing_ok=True)
        machine.run("mke2fs", "-q", "-t", "ext4", "-m", 0, "-E", features, *options, part, f"{size >> 10}k")
        yield part
    finally:
        part.unlink(missing_ok=True)


@contextmanager
def _unpacking(size: int, failure: type[DriverError | ImageUnusable] = ImageUnusable) -> Iterator[None]:
    try:
        yield
    except NoSpace:
        raise NoSpace(
            f"unpacking the root file system: it does not fit into {size / GIB:.0f} GiB, or the host's disk is full: "
            "choose a larger flavor or --disk"
        ) from None
    except DriverError as error:
        raise failure(f"unpacking the root file system: {error.message}") from None


def _mount(disk: Path, option: str = "rw") -> str:
    return shlex.join(["mount", "-t", "ext4", "-o", f"loop,nodev,nosuid,noinit_itable,{option}", str(disk)])


def _confined(
    mount: str, owner: int, source: Path | str, target: Path | str, *mode: str, timeout_s: float | None = TIMEOUT_S
) -> str:
    script, cleaner = Path(__file__).with_name("tar.sh"), shlex.join(programs.python_module(tar_filter.__name__))
    arguments = (mount, cleaner, LXC_PATH, owner, source, target, *mode)
    return machine.run(*PRIVATE_MOUNTS, script, *arguments, timeout_s=timeout_s)
