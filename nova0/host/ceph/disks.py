"""Checks, creates, finds and erases the file or the device in which a member stores its data."""

from __future__ import annotations

import json
import os
import pwd
import shutil
import stat
from contextlib import suppress
from pathlib import Path

from nova0.host.ceph import admin, layout
from nova0.objects.ceph import MIN_SIZE_GB, CephMember
from nova0.objects.errors import VolumeError
from nova0.system import atomic_file
from nova0.system.free_space import amount
from nova0.system.threads import offload

GIB, HEAD_BYTES = 1 << 30, 1 << 20
MONITOR_BYTES = 2 * GIB  # The monitor's database needs this much in the state directory during a long recovery.
FILE_SYSTEMS = ("ext4", "xfs")  # They overwrite allocated blocks in place, so a full file system cannot stop the OSD.
_LABEL = "bluestore block device\n{}\n"


def is_device(member: CephMember) -> bool:
    return member.disk.startswith("/dev/")


def check(state_dir: Path, disk: str, size_bytes: int) -> int:
    """Return the size that a new member would have on this disk. Raise VolumeError if it is unsuitable."""
    try:
        if shutil.disk_usage(state_dir).free < MONITOR_BYTES:
            raise VolumeError(f"{state_dir} needs {amount(MONITOR_BYTES)} of free space for Ceph's monitor")
        _require_passage(state_dir)
        return _check_device(disk) if disk.startswith("/dev/") else _check_directory(disk or state_dir, size_bytes)
    except OSError as error:
        raise VolumeError(f"{disk or state_dir} cannot be used: {error.strerror}") from None


def is_rotational(path: str | Path) -> bool:
    with suppress(OSError):
        status = os.stat(path)
        number = status.st_rdev or status.st_dev
        device = Path(f"/sys/dev/block/{os.major(number)}:{os.minor(number)}").resolve()
        return any(one.read_text() == "1\n" for at in (device, device.parent) for one in at.glob("queue/rotational"))
    return False


def _check_device(path: str) -> int:
    if not stat.S_ISBLK(os.stat(path).st_mode):
        raise VolumeError(f"{path} is not a block device")
    with open(os.open(path, os.O_RDONLY | os.O_EXCL), "rb") as device:  # This fails if the device is in use.
        head, size = offload(device.read, HEAD_BYTES), device.seek(0, os.SEEK_END)
    signatures = sorted(set(admin.run("wipefs", "--no-act", "--noheadings", "--output=TYPE", path).split()))
    if signatures or any(head):
        raise VolumeError(
            f"{path} is not empty ({', '.join(signatures) or 'unknown data'}). To destroy its contents, run "
            f"`wipefs --all {path}` and `dd if=/dev/zero of={path} bs=1M count=1`"
        )
    if size < MIN_SIZE_GB * GIB:
        raise VolumeError(f"{path} is smaller than {MIN_SIZE_GB} GiB")
    return size


def _check_directory(path: str | Path, size_bytes: int) -> int:
    if not stat.S_ISDIR(os.stat(path).st_mode):
        raise VolumeError(f"{path} is neither a directory nor a device in /dev")
    if not size_bytes:
        raise VolumeError("the size of its file is missing: use --size")
    kind = json.loads(admin.run("findmnt", "--json", "--output=FSTYPE", "--target", path))["filesystems"][-1]["fstype"]
    if kind not in FILE_SYSTEMS:
        raise VolumeError(f"{path} is on {kind}: name a directory on {' or '.join(FILE_SYSTEMS)}, or an empty device")
    _require_passage(Path(path))
    _require_space(Path(path), size_bytes)
    return size_bytes


def _require_space(directory: Path, more_bytes: int) -> None:
    if more_bytes > 0 and (free := shutil.disk_usage(directory).free) < more_bytes + MONITOR_BYTES:
        raise VolumeError(
            f"{directory} has {amount(free)} free, and needs {amount(more_bytes)} and a reserve of "
            f"{amount(MONITOR_BYTES)}"
        )


def _require_passage(directory: Path) -> None:
    for one in (directory.resolve(), *directory.resolve().parents):
        if not one.stat().st_mode & stat.S_IXOTH:
            raise VolumeError(f"the user {layout.USER} cannot enter {one}: run `chmod o+x {one}`")


class Disk:
    """The storage of one member. The OSD opens `path`, which belongs to Ceph's user."""

    def __init__(self, state_dir: Path, member: CephMember) -> None:
        self._state_dir, self._member = state_dir, member
        if is_device(member):  # udev resets the owner of the device's usual node after each write.
            self.path = Path(f"/dev/nova0-ceph-{member.id}")
        elif member.disk:
            self.path = Path(member.disk, f"nova0-ceph-{member.id}.img")
        else:
            self.path = layout.root(state_dir) / member.id / "disk.img"

    def create(self) -> None:
        """Provide empty storage. This discards what an interrupted setup has written."""
        self.erase()
        check(self._state_dir, self._member.disk, self._member.size_bytes)
        if is_device(self._member):
            self._add_node(self._member.disk)
        else:
            os.close(os.open(self.path, os.O_CREAT | os.O_EXCL, 0o600))
            self._give_away()
            self.grow()

    def grow(self) -> int:
        """Allocate the member's size in its file, and return the size of the storage."""
        with open(os.open(self.path, os.O_RDWR | os.O_NOFOLLOW), "rb") as file:
            if not is_device(self._member):
                _require_space(self.path.parent, self._member.size_bytes - os.fstat(file.fileno()).st_size)
                offload(os.posix_fallocate, file.fileno(), 0, self._member.size_bytes)
                offload(os.fsync, file.fileno())
                offload(atomic_file.sync_folder, self.path.parent)
            return file.seek(0, os.SEEK_END)

    def check_reuse(self, disk: str, size_bytes: int) -> int:
        """Return the size that this storage would have if it grew or was replaced, or 0 if `disk` is another one."""
        with suppress(OSError):
            if is_device(self._member) and self._has_label(disk):
                with open(disk, "rb") as device:
                    return device.seek(0, os.SEEK_END)
            if not is_device(self._member) and disk == self._member.disk:
                _require_space(self.path.parent, size_bytes - self.path.stat().st_size)
                return size_bytes
        return 0

    def attach(self) -> None:
        """Make `path` lead to the member's data. Raise VolumeError if no storage has its label."""
        if not (found := self._find()):
            raise VolumeError(f"the disk {self._member.disk or self.path} is missing or damaged")
        if is_device(self._member):
            self._add_node(found)

    def erase(self) -> None:
        """Delete the file, or clear the label of the device. Another label is never touched."""
        if is_device(self._member) and (found := self._find()):
            with open(os.open(found, os.O_WRONLY | os.O_EXCL), "wb", buffering=0) as device:
                offload(device.write, bytes(HEAD_BYTES))
                offload(os.fsync, device.fileno())
        offload(atomic_file.remove, self.path)

    def _find(self) -> str:
        """Return the storage that has the member's label. A device can have another name after a reboot."""
        names = [str(self.path)]
        if is_device(self._member):
            others = sorted(one.name for one in Path("/sys/class/block").iterdir() if not one.name.startswith("nbd"))
            names = [self._member.disk, *(f"/dev/{one}" for one in others)]
        return offload(lambda: next(filter(self._has_label, names), ""))

    def _has_label(self, path: str) -> bool:
        label = _LABEL.format(self._member.id).encode()
        with suppress(OSError), open(os.open(path, os.O_RDONLY | os.O_NONBLOCK), "rb", buffering=0) as file:
            return file.read(len(label)) == label
        return False

    def _add_node(self, device: str) -> None:
        self.path.unlink(missing_ok=True)
        os.mknod(self.path, stat.S_IFBLK | 0o600, os.stat(device).st_rdev)
        self._give_away()

    def _give_away(self) -> None:
        user = pwd.getpwnam(layout.USER)
        os.chown(self.path, user.pw_uid, user.pw_gid, follow_symlinks=False)
