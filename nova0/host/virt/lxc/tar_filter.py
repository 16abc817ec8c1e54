"""Removes from a tar archive whatever a container's user namespace cannot represent. It is a program, for `tar.sh`.

The filter works on the archive's blocks, so sparse files stay sparse and all other members pass unchanged. It prints a
sentence for each kind of change. It imports no other library, and reads archives without privileges.
"""

from __future__ import annotations

import gzip
import hashlib
import json
import lzma
import os
import re
import signal
import struct
import sys
import tarfile
import zlib
from collections import Counter
from collections.abc import Callable
from contextlib import nullcontext, suppress
from typing import IO, Any, cast

from nova0.system.container_ids import MAX_ID, NOBODY

BLOCK, PIECE = 512, 1 << 20
MAX_HEADER_BYTES = 16 << 20  # This limits the long names and the extended attributes of one member.
_DEVICE = "device nodes were skipped"
_OWNER = f"files had an owner or a group above {MAX_ID}, and now have the ID {NOBODY}"
_RIGHTS = f"files lost ACL entries or capabilities for IDs above {MAX_ID}"
_NAME, _MODE, _SIZE, _CHECKSUM, _TYPE = slice(100), slice(100, 108), slice(124, 136), slice(148, 156), slice(156, 157)
_LINK, _PREFIX, _IDS = slice(157, 257), slice(345, 500), {b"uid": slice(108, 116), b"gid": slice(116, 124)}
_MAJOR, _MINOR = slice(329, 337), slice(337, 345)
_LONG_NAMES = {b"L": b"path", b"K": b"linkpath"}
_DAMAGED = (ValueError, EOFError, gzip.BadGzipFile, zlib.error, lzma.LZMAError, struct.error)
Records = list[tuple[bytes, bytes]]


class Filter:
    """Copies archives, and counts the changes."""

    def __init__(self) -> None:
        self.counts, self._examples, self._skipped = Counter[str](), dict[str, bytes](), set[bytes]()

    def notes(self) -> list[str]:
        return [
            f"{what} ({count}, such as {json.dumps('/' + self._examples[what].decode(errors='replace')[:200])})"
            for what, count in self.counts.items()
        ]

    def copy(self, source: IO[bytes], write: Callable[[bytes], object]) -> None:
        """Write the filtered and uncompressed archive. Raise one of _DAMAGED, or OSError."""
        magic = os.pread(source.fileno(), 6, 0) if source.seekable() else b""
        if magic.startswith(b"\x1f\x8b"):
            source = cast(IO[bytes], gzip.GzipFile(fileobj=source, mode="rb"))
        elif magic == b"\xfd7zXZ\0":
            source = cast(IO[bytes], lzma.LZMAFile(source))  # noqa: SIM115
        records: Records = []
        long_names, shared, pending_bytes = b"", dict[bytes, bytes](), 0
        while any(header := bytearray(source.read(BLOCK))):
            if len(header) < BLOCK or _number(header[_CHECKSUM]) not in _checksums(header):
                raise ValueError("a member has an invalid header")
            if (kind := bytes(header[_TYPE])) not in b"xgLK":
                self._member(header, [*shared.items(), *records], long_names, source, write)
                records, long_names, pending_bytes = [], b"", 0
                continue
            size = _number(header[_SIZE])
            if (pending_bytes := pending_bytes + size + BLOCK) + sum(map(len, shared.values())) > MAX_HEADER_BYTES:
                raise ValueError(f"the headers of a member have more than {MAX_HEADER_BYTES >> 20} MiB")
            data = _read(source, size + -size % BLOCK)
            if kind in _LONG_NAMES:
                long_names += header + data
                records.insert(0, (b"\0" + _LONG_NAMES[kind], _text(data)))  # The null byte marks it as not written.
            elif kind == b"g":
                shared |= _records(data[:size])
            else:
                records += _records(data[:size])
        while source.read(PIECE):  # The checksum of a compressed archive is at its end.
            pass
        write(bytes(2 * BLOCK))

    def _member(
        self,
        header: bytearray,
        records: Records,
        long_names: bytes,
        source: IO[bytes],
        write: Callable[[bytes], object],
    ) -> None:
        values, kind = {key.lstrip(b"\0"): value for key, value in records}, header[_TYPE]
        prefix = _text(header[_PREFIX]) if header[257:263] == b"ustar\0" else b""
        name = _normal(values.get(b"GNU.sparse.name") or values.get(b"path") or prefix + b"/" + _text(header[_NAME]))
        target = _normal(values.get(b"linkpath") or _text(header[_LINK])) if kind == b"1" else None
        # The character device 0:0 marks a deleted file in the layers of a nested Docker, and any user can create it.
        is_whiteout = kind == b"3" and not _number(header[_MAJOR]) and not _number(header[_MINOR])
        if (kind in b"34" and not is_whiteout) or target in self._skipped:
            self._skipped.add(name)
            if not name.startswith(b"dev/"):  # LXC provides that directory.
                self._count(_DEVICE, name)
            return
        self._skipped.discard(name)
        foreign = [key for key, at in _IDS.items() if not 0 <= int(values.get(key) or _number(header[at])) <= MAX_ID]
        for key in foreign:
            header[_IDS[key]] = b"%07o\0" % NOBODY
            if kind != b"5":  # A program must not run with the rights of another user than the intended one.
                header[_MODE] = b"%07o\0" % (_number(header[_MODE]) & ~(0o4000 if key == b"uid" else 0o2000))
        if foreign:
            self._count(_OWNER, name)
            header[_CHECKSUM] = b"%06o\0 " % _checksums(header)[0]
        records = [(key, value) for key, value in records if key not in foreign and not key.startswith(b"\0")]
        kept = [(key, new) for key, value in records if (new := _without_foreign_ids(key, value)) is not None]
        if kept != records:
            self._count(_RIGHTS, name)
        write(_extended_header(kept) + long_names + header)
        has_more = kind == b"S" and header[482]  # The map of a sparse file in GNU's format continues in further blocks.
        while has_more:
            write(block := _read(source, BLOCK))
            has_more = block[504]
        size = 0 if kind in b"1256" else int(values.get(b"size") or _number(header[_SIZE]))
        for left in range(size + -size % BLOCK, 0, -PIECE):
            write(_read(source, min(left, PIECE)))

    def _count(self, what: str, name: bytes) -> None:
        self.counts[what] += 1
        self._examples.setdefault(what, name)


def _without_foreign_ids(key: bytes, value: bytes) -> bytes | None:
    """Return the value of an extended header record without the IDs above MAX_ID, or None to omit the record."""
    if key.startswith(b"SCHILY.acl."):
        entries = re.findall(rb"[^,\n]+[,\n]*", value)
        ids = (re.findall(rb":(\d{1,20})(?=[:,\s]|\Z)", one) for one in entries)
        return b"".join(one for one, found in zip(entries, ids, strict=True) if all(int(id) <= MAX_ID for id in found))
    if key.startswith(b"SCHILY.xattr.system.posix_acl_"):  # The tags 2 and 8 mark the entries that have an ID.
        kept = [one for one in struct.iter_unpack("<HHI", value[4:]) if one[0] not in (2, 8) or one[2] <= MAX_ID]
        return value[:4] + b"".join(struct.pack("<HHI", *one) for one in kept)
    if key == b"SCHILY.xattr.security.capability" and int.from_bytes(value[20:], "little") > MAX_ID:
        return None
    return value


def _records(data: bytes) -> Records:
    found, at = [], 0
    while data[at : at + 1].strip(b"\0"):
        space = data.index(b" ", at)
        if not space + 1 < (at := at + int(data[at:space])) <= len(data):
            raise ValueError("a member has an invalid extended header")
        found.append(data[space + 1 : at - 1].partition(b"=")[::2])
    return found


def _extended_header(records: Records) -> bytes:
    lines = []
    for key, value in records:
        size = len(key) + len(value) + 3
        lines.append(b"%d %s=%s\n" % (size + len(str(size + len(str(size)))), key, value))  # The size counts itself.
    if not (data := b"".join(lines)):
        return b""
    member = tarfile.TarInfo("PaxHeader")
    member.type, member.size = tarfile.XHDTYPE, len(data)
    return member.tobuf(tarfile.USTAR_FORMAT) + data + bytes(-len(data) % BLOCK)


def _checksums(header: bytearray) -> tuple[int, ...]:
    """Return the checksum of a header, and the one that programs with signed bytes compute."""
    rest = header[: _CHECKSUM.start] + header[_CHECKSUM.stop :]
    unsigned = sum(rest) + 256
    return (unsigned,) if rest.isascii() else (unsigned, unsigned - 256 * sum(byte > 127 for byte in rest))


def _number(field: bytearray) -> int:
    return int.from_bytes(field[1:]) if field[0] & 0x80 else int(_text(field).strip() or b"0", 8)


def _text(field: bytes | bytearray) -> bytes:
    return bytes(field.partition(b"\0")[0])


def _normal(path: bytes) -> bytes:
    return os.path.normpath(b"/./" + path).lstrip(b"/")


def _read(source: IO[bytes], size: int) -> bytes:
    if len(data := source.read(size)) != size:
        raise EOFError("it ends in the middle of a member")
    return data


def filter_layout(cleaner: Filter) -> None:
    """Replace the layers that need a change in the OCI layout of the current directory. Raise like `Filter.copy`."""
    with open("index.json", "rb") as file:
        index = json.loads(file.read(MAX_HEADER_BYTES))
    manifest = _load(index["manifests"][0])
    config = _load(manifest["config"])
    for number, layer in enumerate(manifest["layers"]):
        before = cleaner.counts.total()
        with open(_blob(layer), "rb") as source:
            cleaner.copy(source, len)
            if cleaner.counts.total() == before:
                continue
            source.seek(0)
            with open("layer", "wb") as target:
                Filter().copy(source, target.write)
        layer |= _store("layer") | {"mediaType": "application/vnd.oci.image.layer.v1.tar"}
        config["rootfs"]["diff_ids"][number] = layer["digest"]
    if cleaner.counts:
        manifest["config"] |= _store(_dump("config", config))
        index["manifests"][0] |= _store(_dump("manifest", manifest))
        _dump("index.json", index)


def _blob(descriptor: Any) -> str:
    return "blobs/" + str(descriptor["digest"]).replace(":", "/")


def _load(descriptor: Any) -> Any:
    with open(_blob(descriptor), "rb") as file:
        return json.loads(file.read(MAX_HEADER_BYTES))


def _dump(path: str, value: object) -> str:
    with open(path, "wb") as file:
        file.write(json.dumps(value).encode())
    return path


def _store(path: str) -> dict[str, object]:
    """Move a file among the blobs, and return its descriptor."""
    with open(path, "rb") as file:
        descriptor = {"digest": f"sha256:{hashlib.file_digest(file, 'sha256').hexdigest()}", "size": file.tell()}
    os.rename(path, _blob(descriptor))
    return descriptor


def main(owner: str, path: str) -> None:
    """Filter standard input into the FIFO `path`, or the OCI layout in the directory `path`, as the user `owner`."""
    signal.signal(signal.SIGPIPE, signal.SIG_DFL)  # tar has already reported why it stopped reading.
    cleaner, target = Filter(), None if os.path.isdir(path) else open(path, "wb")  # noqa: SIM115
    os.chroot(os.path.dirname(path) if target else path)
    os.chdir("/")
    os.setgroups([])
    os.setgid(int(owner))
    os.setuid(int(owner))
    with target or nullcontext():
        try:
            if target:
                cleaner.copy(sys.stdin.buffer, target.write)
            else:
                # umoci explains what is wrong with a layout, and may know a format that this program does not.
                with suppress(*_DAMAGED, LookupError, TypeError, RecursionError, FileNotFoundError):
                    filter_layout(cleaner)
        except (*_DAMAGED, OSError) as error:
            # The cause is printed while the FIFO is open. Otherwise tar's errors about the early end can displace it.
            cause = f"the archive is damaged: {error}" if isinstance(error, _DAMAGED) else error.strerror
            print(cause, file=sys.stderr, flush=True)
            sys.exit(1)
    for note in cleaner.notes():
        print(note)
