"""Lists and checks the members of tar and ZIP archives, and finds a root file system among them."""

from __future__ import annotations

import io
import posixpath
import tarfile
import zipfile
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from functools import partial
from typing import Any

from nova0.disk_image.layout import BadFormat
from nova0.disk_image.unpacking.usage import Usage
from nova0.disk_image.unpacking.workspace import BLOCK, Layer, Workspace

MAX_MEMBERS = 5_000_000
MAX_DEPTH = 4  # No supported layout has a disk, a description or /etc deeper than this.
_INCUS_ROOT = "backup/container/rootfs"


@dataclass
class Listing:
    """`files` maps each regular file to its size and a function that opens it. `root` is the directory with /etc."""

    files: dict[str, tuple[int, Callable[[], Any]]] = field(default_factory=dict)
    root: str | None = None
    links: dict[str, str] = field(default_factory=dict)  # It maps each link to its target.
    usage: Usage = field(default_factory=Usage)

    def head(self, name: str) -> bytes:
        """Return up to 1 MiB of a file, or nothing if the file is missing."""
        return bytes(self.files[name][1]().read(BLOCK)) if name in self.files else b""


def list_zip(space: Workspace, layer: Layer) -> Listing:
    layer.complete()
    archive, listing = zipfile.ZipFile(layer), Listing()
    space.check_size(sum(member.file_size for member in archive.infolist()))
    for member in archive.infolist():
        name = checked_path(layer, member.filename.replace("\\", "/"))
        if member.flag_bits & 1 or member.compress_type not in (0, 8, 12, 14):
            raise BadFormat(f"{layer.label} is encrypted or uses a ZIP method such as Deflate64: run `unzip` first")
        if not member.is_dir():
            listing.files[name] = member.file_size, partial(archive.open, member)
    return listing


def list_tar(space: Workspace, layer: Layer) -> Listing:
    archive, listing = tarfile.TarFile(fileobj=layer), Listing()
    paths: set[str] = set()
    outward_links: set[str] = set()
    for member in _members(archive, layer):
        space.check_size(archive.offset)  # This is the end of the member, whose data has not been read yet.
        name = checked_path(layer, member.name)
        for path in (name, checked_path(layer, member.linkname)) if member.islnk() else (name,):
            if not outward_links.isdisjoint(_parents(path)):
                raise _escapes(layer, path)
        if member.issym():
            target = posixpath.normpath(posixpath.join(posixpath.dirname(name), member.linkname))
            if target.split("/")[0] in ("", "..") or not outward_links.isdisjoint([*_parents(target), target]):
                outward_links.add(name)
        if (member.issym() or member.islnk()) and name.count("/") < MAX_DEPTH:
            listing.links[name] = target if member.issym() else posixpath.normpath(member.linkname)
        listing.usage.add_member(name, member, keeps_holes=True)
        paths.update([*_parents(name), name][:MAX_DEPTH])
        if member.isreg() and name.count("/") < MAX_DEPTH:
            listing.files[name] = member.size, partial(archive.extractfile, member)
    layer.complete()  # The checksum of a compressed stream is at its end.

    def is_root(directory: str) -> bool:
        has = {name for name in ("etc", "bin", "sbin", "usr") if posixpath.join(directory, name) in paths}
        return "etc" in has and len(has) > 1

    top = [path for path in paths if path != "." and "/" not in path]
    listing.root = next(filter(is_root, ["", "rootfs", _INCUS_ROOT, *(top if len(top) == 1 else ())]), None)
    return listing


def subtree(space: Workspace, layer: Layer, root: str) -> tuple[Layer, Usage]:
    """Return a tar archive of one directory's contents, with their owners, hard links and extended attributes."""

    def moved(name: str) -> str:
        path = posixpath.normpath(name)
        return "." + path.removeprefix(root) if f"{path}/".startswith(f"{root}/") else ""

    layer.complete()
    source, result, usage = tarfile.TarFile(fileobj=layer), space.new(layer.label), Usage()
    with io.BufferedWriter(Layer(result.fileno(), ""), BLOCK) as file, tarfile.open(fileobj=file, mode="w") as target:
        for member in _members(source, layer):
            if not (name := moved(member.name)):
                continue
            data = source.extractfile(member) if member.isreg() else None
            if member.islnk():
                member.linkname = moved(member.linkname)
                if not member.linkname:
                    raise _escapes(layer, member.name)
            space.check_size(target.offset + member.size)
            usage.add_member(posixpath.normpath(name), member, keeps_holes=False)
            member.name, member.type = name, tarfile.REGTYPE if data else member.type  # A sparse file is expanded.
            stale = ("path", "linkpath", "size", "GNU.sparse.")
            member.pax_headers = {key: text for key, text in member.pax_headers.items() if not key.startswith(stale)}
            target.addfile(member, data)
            target.members.clear()  # type: ignore[attr-defined]
    return result, usage


def checked_path(layer: Layer, name: str) -> str:
    """Return a normalized relative path. Raise BadFormat if it leaves its directory."""
    if name.startswith("/") or ".." in name.split("/"):
        raise _escapes(layer, name)
    return posixpath.normpath(name)


def _members(archive: tarfile.TarFile, layer: Layer) -> Iterator[tarfile.TarInfo]:
    """Yield the members without keeping them in memory."""
    for _ in range(MAX_MEMBERS):
        if (member := archive.next()) is None:
            layer.seek(archive.offset)
            if any(layer.read(tarfile.BLOCKSIZE)):  # tarfile takes a damaged header for the end of the archive.
                raise tarfile.ReadError("invalid header")
            return
        if member.size < 0 or archive.offset <= member.offset:
            raise tarfile.ReadError("invalid size")
        archive.members.clear()  # type: ignore[attr-defined]
        yield member
    raise BadFormat(f"{layer.label} has more than {MAX_MEMBERS} files: move its data to a volume separately")


def _parents(path: str) -> list[str]:
    return [path[:at] for at, character in enumerate(path[:4096]) if character == "/"]


def _escapes(layer: Layer, name: str) -> BadFormat:
    return BadFormat(f"{layer.label} is unsafe: its path {name[:200]!r} leads outside its directory")
