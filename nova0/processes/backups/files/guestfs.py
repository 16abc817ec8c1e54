"""Reads a guest's file systems with libguestfs, whose own small virtual machine mounts them and replays their journals.

Distributions build its Python bindings only for their own interpreter, so this module calls the C library. The process
is short-lived, and does not free the library's results.
"""

from __future__ import annotations

import ctypes
import os
import re
import stat
import threading
from collections.abc import Iterator
from contextlib import suppress
from itertools import count, takewhile
from typing import Any

from nova0.objects.backup_files import MAX_LISTED_FILES, File, FileAnswer, FileError, Kind, clamped_time, text_of
from nova0.processes.backups.files.tree import Contents, limit_note, missing
from nova0.system.packages import install_hint

SUPPORTED = (b"ext2", b"ext3", b"ext4", b"xfs")
OTHERS = b"/other-file-systems"  # The file systems that the guest's fstab lacks are mounted below this directory.
MEMORY_MIB, PIECE_BYTES = 512, 256 << 10
_WITHOUT_USER_DATA = (b"swap", b"vfat")
_MAX_BOOT_PARTITION_BYTES = 16 << 20
_READ_ONLY, _FORMAT, _PROTOCOL, _SERVER = 0, 1, 5, 6  # These are options of guestfs_add_drive_opts.
_NUMERIC_OWNER = 1  # This is an option of guestfs_tar_out_opts.
_KINDS: dict[int, Kind] = {stat.S_IFREG: "file", stat.S_IFDIR: "directory", stat.S_IFLNK: "symlink"}
_Strings = ctypes.POINTER(ctypes.c_char_p)


class _Status(ctypes.Structure):
    _names = "dev ino mode nlink uid gid rdev size blksize blocks atime atime_ns mtime mtime_ns ctime ctime_ns"
    _fields_ = [*((name, ctypes.c_int64) for name in _names.split()), ("spare", ctypes.c_int64 * 6)]


class _Statuses(ctypes.Structure):
    _fields_ = [("length", ctypes.c_uint32), ("values", ctypes.POINTER(_Status))]


class FileSystems:
    """Implements Tree for disks, which are NBD sockets by device name. Writes go to overlays that are discarded."""

    def __init__(self, disks: dict[str, str], scratch: str) -> None:
        self._devices, self._scratch = list(disks), scratch
        self._notes: list[str] = []
        self.create()
        for path in disks.values():
            server = _strings([f"unix:{path}".encode()])
            self._call("add_drive_opts", b"", _READ_ONLY, 1, _FORMAT, b"raw", _PROTOCOL, b"nbd", _SERVER, server, -1)
        try:
            self._call("launch")
        except FileError as error:
            cause = error.message.partition("\n")[0]
            raise FileError(
                f"libguestfs did not start ({cause}). It needs a kernel package whose file in /boot all users can read"
            ) from None
        self._mount_all()

    def create(self) -> None:
        """Load the library, and create its handle for a machine that has no disks yet."""
        try:
            self._library = library = ctypes.CDLL("libguestfs.so.0")
        except OSError:
            message = f"reading the files of a disk needs libguestfs on the controller: {install_hint('libguestfs0')}"
            raise FileError(message, "unsupported") from None
        library.guestfs_create.restype, library.guestfs_last_error.restype = ctypes.c_void_p, ctypes.c_char_p
        self._handle = ctypes.c_void_p(library.guestfs_create())
        library.guestfs_set_error_handler(self._handle, None, None)
        self._call("set_backend", b"direct")
        self._call("set_memsize", MEMORY_MIB)

    def list(self, path: bytes) -> FileAnswer:
        real, kind = self._resolve(path)
        directory, _, name = (real, b"", b"") if kind == "directory" else real.rpartition(b"/")
        names = [name] if name else sorted(self._listed("ls", real))
        shown, files = names[:MAX_LISTED_FILES], []
        found = self._call(
            "lstatnslist", directory or b"/", _strings(shown), returns=ctypes.POINTER(_Statuses)
        ).contents
        for name, one in zip(shown, found.values[: found.length], strict=True):
            is_link = stat.S_ISLNK(max(one.mode, 0))
            target = (
                self._call("readlink", directory.rstrip(b"/") + b"/" + name, returns=ctypes.c_char_p)
                if is_link
                else b""
            )
            files.append(
                File(
                    name=text_of(name),
                    kind=_KINDS.get(stat.S_IFMT(max(one.mode, 0)), "special"),
                    size=one.size,
                    mode=one.mode & 0o7777,
                    uid=one.uid,
                    gid=one.gid,
                    modified_at=clamped_time(one.mtime),
                    target=text_of(target),
                )
            )
        return FileAnswer(kind=kind, files=files, notes=self._notes + limit_note(len(names)))

    def fetch(self, path: bytes) -> tuple[FileAnswer, Contents]:
        real, kind = self._resolve(path)
        if kind == "directory":
            return FileAnswer(notes=self._notes), self._stream("tar_out_opts", real, _NUMERIC_OWNER, 1, -1)
        if kind != "file":
            raise FileError(f"/{text_of(path)} is neither a file nor a directory", "unsupported")
        size = self._call("filesize", real, returns=ctypes.c_int64)
        return FileAnswer(kind="file", size=size), self._stream("download", real)

    def _resolve(self, path: bytes) -> tuple[bytes, Kind]:
        try:
            real = self._call("realpath", b"/" + path, returns=ctypes.c_char_p)
        except FileError as error:
            if not re.search("No such file|Not a directory|Too many levels", error.message):
                raise
            raise FileError("; ".join([missing(path).message, *self._notes]), "missing") from None
        return real, "directory" if self._call("is_dir", real) else "file" if self._call("is_file", real) else "special"

    def _stream(self, function: str, path: bytes, *options: int) -> Iterator[bytes]:
        """Yield what a function of the library writes to a file."""

        def write() -> None:
            try:
                self._call(function, path, os.fsencode(fifo), *options)
            except FileError as error:
                errors.append(error)
            finally:
                os.close(writer)

        os.mkfifo(fifo := f"{self._scratch}/contents", 0o600)
        writer, errors = os.open(fifo, os.O_RDWR), list[FileError]()  # The reader sees the end only after the call.
        with open(fifo, "rb") as reader:
            (thread := threading.Thread(target=write, daemon=True)).start()
            yield from iter(lambda: reader.read(PIECE_BYTES), b"")
        thread.join()
        os.unlink(fifo)
        for error in errors:
            raise error

    def _mount_all(self) -> None:
        """Mount the file systems as the guest does. Without an operating system, each gets a directory."""
        found = self._pairs("list_filesystems")
        usable = [device for device, kind in found.items() if kind in SUPPORTED]
        for device, kind in found.items():
            if kind not in (*SUPPORTED, *_WITHOUT_USER_DATA) and not self._is_boot_partition(device):
                self._refuse(device, f"has {text_of(kind)}" if kind != b"unknown" else "has no known file system")
        if not usable:
            raise FileError("; ".join(self._notes) or "the disk has no ext4 or XFS file system", "unsupported")
        places = {b"/": usable[0]} if len(usable) == 1 and not self._notes else self._mounts_of_guest(usable)
        others = {b"/" + self._name(one).encode(): one for one in usable if one not in places.values()}
        if places:
            places |= {OTHERS + name: device for name, device in others.items()}
        for place, device in sorted(places.items() or others.items(), key=lambda pair: len(pair[0])):
            try:
                if place != b"/":
                    self._call("mkdir_p" if places else "mkmountpoint", place)
                self._call("mount_options", b"noatime" + b",nouuid" * (found[device] == b"xfs"), device, place)
            except FileError:
                self._refuse(device, "cannot be mounted, perhaps because it is newer than the controller's kernel")
                if place == b"/":
                    raise FileError("; ".join(self._notes), "unsupported") from None

    def _mounts_of_guest(self, usable: Any) -> dict[bytes, bytes]:
        """Return the devices by mount point according to the first operating system on the disks, if there is one."""
        with suppress(FileError):
            for root in sorted(one for one in self._listed("inspect_os") if one in usable):
                known = self._pairs("inspect_get_mountpoints", root) | {b"/": root}
                return {place: found for place, device in known.items() if (found := self._canonical(device)) in usable}
        return {}

    def _canonical(self, device: bytes) -> bytes:
        with suppress(FileError):
            return bytes(self._call("canonical_device_name", device, returns=ctypes.c_char_p))
        return device

    def _is_boot_partition(self, device: bytes) -> bool:
        with suppress(FileError):
            return bool(self._call("blockdev_getsize64", device, returns=ctypes.c_int64) <= _MAX_BOOT_PARTITION_BYTES)
        return False

    def _refuse(self, device: bytes, reason: str) -> None:
        self._notes.append(f"{self._name(device)} {reason}, so its files cannot be read")

    def _name(self, device: bytes) -> str:
        """Return the guest's name for a device of the library's machine."""
        if found := re.fullmatch(rb"/dev/sd([a-z])([0-9]*)", device):
            return self._devices[found[1][0] - ord("a")] + found[2].decode()
        return text_of(device.removeprefix(b"/dev/").replace(b"/", b"-"))

    def _pairs(self, function: str, *arguments: bytes) -> dict[bytes, bytes]:
        values = self._listed(function, *arguments)
        return dict(zip(values[::2], values[1::2], strict=True))

    def _listed(self, function: str, *arguments: bytes) -> Any:
        strings = self._call(function, *arguments, returns=_Strings)
        return [*takewhile(lambda one: one is not None, (strings[number] for number in count()))]

    def _call(self, name: str, *arguments: Any, returns: Any = ctypes.c_int) -> Any:
        (function := self._library[f"guestfs_{name}"]).restype = returns
        result = function(self._handle, *arguments)
        if result == -1 if isinstance(result, int) else not (result or result == b""):
            raise FileError(text_of(self._library.guestfs_last_error(self._handle) or b"libguestfs has failed"))
        return result


def _strings(values: list[bytes]) -> Any:
    return (ctypes.c_char_p * (len(values) + 1))(*values, None)
