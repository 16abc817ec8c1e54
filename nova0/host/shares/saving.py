"""Lists and reads the files of a shared directory for a backup. All functions block, and raise OSError."""

from __future__ import annotations

import errno
import os
import stat
import time
from collections.abc import Generator
from contextlib import closing, suppress
from pathlib import PurePath

from nova0.host.shares import walking
from nova0.objects import share_files
from nova0.objects.fields import one_line
from nova0.objects.share_files import MAX_BATCH_BYTES, MAX_BATCH_FILES, Entry, Page, Part

SETTLE_NS = 100_000_000  # A kernel's timestamps are coarse, so a change within this time may leave them as they are.
MAX_TIME_NS = 1 << 62
_GONE = (errno.ENOENT, errno.ENOTDIR, errno.ELOOP)


def list_files(source: str, after: bytes | None) -> Page:
    """Return the entries that follow the path `after`, depth first. None starts with the share's own directory."""
    entries, size = list[Entry](), 0
    with walking.directory(None, os.fsencode(source)) as root:
        if after is None:
            entries.append(_entry(b"", os.fstat(root), f"/proc/self/fd/{root}/."))
        with closing(_walk(root, b"", after.split(b"/") if after else [])) as found:
            for entry in found:
                entries.append(entry)
                if (size := size + _size(entry)) >= MAX_BATCH_BYTES or len(entries) == MAX_BATCH_FILES:
                    break
    mount_point = max(
        (one for one in walking.mount_points() if PurePath(source).is_relative_to(one)), key=len, default="/"
    )
    return Page(entries, one_line(mount_point))


def read_files(source: str, paths: list[bytes], start: int) -> list[Part]:
    """Return a part of each of the first few files. Only the first file begins at `start`, and may be incomplete."""
    parts, room = list[Part](), MAX_BATCH_BYTES
    with walking.directory(None, os.fsencode(source)) as root:
        for path in paths:
            share_files.check_path(path)
            try:
                with walking.regular_file(root, path, os.O_RDONLY) as file:
                    if parts and os.fstat(file).st_size > room:
                        break
                    parts.append(_read(file, path, 0 if parts else start, room))
            except OSError as error:
                parts.append(Part(_unreadable(path, error)))
            if (room := room - len(parts[-1].data) - _size(parts[-1].entry)) <= 0 or not parts[-1].is_last:
                break
    return parts


def _read(file: int, path: bytes, start: int, max_bytes: int) -> Part:
    entry = _entry(path, os.fstat(file), file)
    data_at = entry.size
    try:
        data_at = min(data_at, os.lseek(file, start, os.SEEK_DATA))
    except OSError as error:
        data_at = data_at if error.errno == errno.ENXIO else start
    if data_at - start >= max_bytes:
        return Part(entry, start, data_at - start)
    data = os.pread(file, max(0, min(max_bytes, entry.size - start)), start)
    if not data:
        entry.size = min(entry.size, start)  # The file has shrunk since `fstat`.
    if os.fstat(file).st_mtime_ns != entry.mtime_ns:
        entry.ctime_ns = 0
    return Part(entry, start, len(data), data)


def _walk(directory: int, prefix: bytes, after: list[bytes]) -> Generator[Entry, None, None]:
    for name in sorted(map(os.fsencode, os.listdir(directory))):
        if (after and name < after[0]) or (not prefix and name.startswith(share_files.RESERVED_PREFIX)):
            continue
        path, is_listed = prefix + name, bool(after) and name == after[0]
        try:
            entry = _entry(path, os.lstat(name, dir_fd=directory), f"/proc/self/fd/{directory}/{os.fsdecode(name)}")
            if entry.kind != "directory":
                yield from () if is_listed else (entry,)
                continue
            if len(path) + 256 > share_files.MAX_PATH_BYTES or path.count(b"/") + 1 >= share_files.MAX_DEPTH:
                raise OSError(errno.ENAMETOOLONG, "it is nested too deeply")
            with walking.directory(directory, name) as child:
                yield from () if is_listed else (entry,)
                yield from _walk(child, path + b"/", after[1:] if is_listed else [])
        except OSError as error:
            if error.errno not in _GONE and not (is_listed and len(after) == 1):
                yield _unreadable(path, error)


def _entry(path: bytes, status: os.stat_result, place: int | str) -> Entry:
    """Describe a file. `place` is a descriptor of the file, or a path whose last part is not followed."""
    kinds = {stat.S_IFREG: "file", stat.S_IFDIR: "directory", stat.S_IFLNK: "symlink"}
    entry = Entry(path, kinds.get(stat.S_IFMT(status.st_mode), "special"), stat.S_IMODE(status.st_mode))  # type: ignore[arg-type]
    entry.uid, entry.gid, entry.inode = status.st_uid, status.st_gid, status.st_ino % (1 << 63)
    entry.mtime_ns = max(-MAX_TIME_NS, min(status.st_mtime_ns, MAX_TIME_NS))
    if entry.kind == "symlink":
        entry.target = os.fsencode(os.readlink(str(place)))
    elif entry.kind != "special":
        entry.attributes = _attributes(place) or None
    if entry.kind == "file":
        is_settled = not 0 <= time.time_ns() - status.st_ctime_ns < SETTLE_NS
        entry.size, entry.ctime_ns = status.st_size, min(status.st_ctime_ns, MAX_TIME_NS) if is_settled else 0
        entry.link_group = b"%x:%x" % (status.st_dev, status.st_ino) if status.st_nlink > 1 else b""
    return entry


def _attributes(place: int | str) -> dict[bytes, bytes]:
    found, follows = {}, isinstance(place, int)
    try:
        names = os.listxattr(place, follow_symlinks=follows)
    except OSError as error:
        if error.errno != errno.ENOTSUP:
            raise
        return {}
    for name in filter(share_files.is_saved_attribute, map(os.fsencode, names)):
        with suppress(OSError):  # It was removed after the listing.
            found[name] = os.getxattr(place, name, follow_symlinks=follows)
    if sum(len(name) + len(value) for name, value in found.items()) > share_files.MAX_ATTRIBUTE_BYTES:
        raise OSError(errno.E2BIG, "its extended attributes are too large")
    return found


def _unreadable(path: bytes, error: OSError) -> Entry:
    """Describe a file that cannot be saved. The reason is empty if the file no longer exists."""
    return Entry(path, "unreadable", target=b"" if error.errno in _GONE else str(error.strerror).encode())


def _size(entry: Entry) -> int:
    return len(entry.path) + len(entry.target) + sum(len(k) + len(v) for k, v in (entry.attributes or {}).items())
