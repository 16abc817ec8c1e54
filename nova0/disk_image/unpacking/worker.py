"""Removes the layers of a file in a confined process. It takes a Job as its argument, and prints an Answer."""

from __future__ import annotations

import codecs
import errno
import lzma
import os
import posixpath
import re
import sys
import tarfile
import zipfile
import zlib
from collections.abc import Callable
from pathlib import Path
from urllib.parse import unquote

import msgspec

from nova0.disk_image import layout
from nova0.disk_image.layout import BadFormat
from nova0.disk_image.unpacking import (
    archives,
    compression,
    confinement,
    containers,
    conversion,
    detection,
    ovf,
    saved_images,
)
from nova0.disk_image.unpacking.messages import MAX_DISKS, Answer, Contents, Hardware, Job, Saved
from nova0.disk_image.unpacking.workspace import BLOCK, Layer, ProgramFailed, TooLarge, Workspace, blocks_of

MAX_LAYERS = 6
_REFUSALS = {
    "vma": "is a Proxmox VE backup (vma): on a Proxmox VE host, decompress it and run `vma extract FILE.vma disks`, "
    "then import disks/disk-drive-*.raw",
    "7-zip": "is a 7-zip archive, which is not supported: unpack it with `7z x` first",
    "rar": "is a rar archive, which is not supported: unpack it first",
    "luks": "is encrypted with LUKS, which is not supported: decrypt it first",
    "qed": "is a qed disk: convert it with `qemu-img convert -O qcow2` first",
    "ploop": "is a ploop disk: convert it with `qemu-img convert -O qcow2` first",
}
_ARCHIVE_ERRORS = (
    tarfile.TarError,
    zipfile.BadZipFile,
    zlib.error,
    lzma.LZMAError,
    EOFError,
    ValueError,
    msgspec.DecodeError,
    RecursionError,
)
Disks = list[tuple[int, str]]


class Unpacker:
    def __init__(self, space: Workspace) -> None:
        self._space, self._depth, self._has_ovf = space, 0, False
        self.hardware = Hardware()
        self.contents: Contents | None = None
        self.saved: Saved | None = None

    def unpack(self, layer: Layer) -> Disks:
        """Return the disks in a file, and release the file unless it is one of them."""
        if self._depth == MAX_LAYERS:
            raise BadFormat(f"{self._space.job.name} has too many layers of archives and compression: unpack it first")
        kind = detection.by_head(layer.head(layout.HEAD_BYTES))
        if kind in (*detection.READY, detection.UNKNOWN):
            layer.complete()
            kind = detection.identify(layer.fileno())
            layer.seek(0)
        self._depth += 1
        try:
            disks = self._open(layer, kind)
        except _ARCHIVE_ERRORS as error:
            raise compression.damaged(layer, kind, error) from None
        self._depth -= 1
        if layer.fileno() not in dict(disks):
            self._space.release(layer)
        return disks

    def _open(self, layer: Layer, kind: str) -> Disks:
        space = self._space
        if kind in detection.READY:
            return [(layer.fileno(), kind)]
        if kind in compression.FORMATS:
            return self.unpack(space.new(layer.label, compression.decompressed(space, layer, kind)))
        if kind in ("tar", "zip"):
            return self._archive(layer, (archives.list_tar if kind == "tar" else archives.list_zip)(space, layer))
        if kind in conversion.QEMU_DRIVERS:
            return [(conversion.to_qcow2(space, layer, kind).fileno(), "qcow2")]
        if kind == detection.FIXED_VHD:  # It is a raw disk with a footer.
            disk = space.new(layer.label, blocks_of(layer))
            disk.truncate(disk.complete() - detection.SECTOR)
            return [(disk.fileno(), "raw")]
        if kind == "squashfs":
            try:
                return self.unpack(conversion.squashfs_to_tar(space, layer))
            except ProgramFailed as error:
                raise compression.damaged(layer, "SquashFS", error) from None
        if kind == "ovf":
            return self._machine(layer, layer.head(BLOCK), self._sibling)
        unknown = f"is not a disk image: it begins with {layer.head(24)!r}"
        raise BadFormat(f"{layer.label} {_REFUSALS.get(kind, unknown)}")

    def _archive(self, layer: Layer, listing: archives.Listing) -> Disks:
        def member(name: str) -> Layer | None:
            if name not in listing.files:
                return None
            size, opener = listing.files[name]
            self._space.check_size(size)
            return self._space.new(f"{name} in {layer.label}", blocks_of(opener()))

        if listing.root is not None:
            self.hardware = containers.proxmox_hardware(listing.head("etc/vzdump/pct.conf"))
        containers.read_incus(listing.head("backup/index.yaml"), self.hardware)
        if listing.root is not None:
            root, usage = archives.subtree(self._space, layer, listing.root) if listing.root else (layer, listing.usage)
            self.contents = usage.contents()
            return [(root.fileno(), layout.ROOT_TAR)]
        if (directory := saved_images.directory_of(listing)) is not None:
            archive = saved_images.SavedArchive(self._space, layer.label, listing, directory)
            if self._space.job.measure_only:
                self.contents = archive.measure()
            else:
                layer, self.contents, self.saved = archive.convert()
            return [(layer.fileno(), layout.ROOT_TAR)]
        name = _choose(layer, listing)
        if name.lower().endswith(".ovf"):
            directory = posixpath.dirname(name)
            return self._machine(layer, listing.head(name), lambda disk: member(posixpath.join(directory, disk)))
        is_incus = name == "backup/virtual-machine.img" or (name == "rootfs.img" and "metadata.yaml" in listing.files)
        if is_incus and not re.search(rb'security\.csm: "?true', listing.head("backup/index.yaml")):
            self.hardware.properties["hw_firmware_type"] = "uefi"
        chosen = member(name)
        assert chosen
        return self.unpack(chosen)

    def _machine(self, layer: Layer, descriptor: bytes, find: Callable[[str], Layer | None]) -> Disks:
        """Return the disks that an OVF descriptor names."""
        try:
            if self._has_ovf:
                raise ValueError("it is named as a disk by another descriptor")
            self._has_ovf = True
            names, self.hardware = ovf.parse(descriptor)
            if len(names) > MAX_DISKS:
                raise ValueError(f"it has more than {MAX_DISKS} disks")
        except ValueError as error:
            raise BadFormat(f"{layer.label} has an unusable OVF descriptor: {error}") from None
        if len(names) > 1 and self._space.job.single_disk:
            raise BadFormat(f"{layer.label} has {len(names)} disks, but an image has one: use `nova0 import FILE`")
        disks = []
        for name in names:
            file = find(archives.checked_path(layer, name)) or find(archives.checked_path(layer, unquote(name)))
            if file is None:
                raise BadFormat(
                    f"{layer.label} refers to the disk {name[:200]!r}, which is missing or is not a regular file: "
                    "put the OVF file and its disks into one tar or ZIP archive"
                )
            disks += self.unpack(file)
        if layout.ROOT_TAR in dict(disks).values():
            raise BadFormat(f"{layer.label} names a root file system as a disk: import that file itself")
        return disks

    def _sibling(self, name: str) -> Layer | None:
        """Open a file in the directory of a local OVF descriptor."""
        directory = self._space.job.directory
        if not directory or "/" in name or (path := Path(directory, name)).is_symlink() or not path.is_file():
            return None
        file = Layer(os.open(path, os.O_RDONLY | os.O_NOFOLLOW), str(path))
        if detection.by_head(file.head(layout.HEAD_BYTES)) in conversion.QEMU_DRIVERS:
            return file
        return self._space.new(file.label, blocks_of(file))  # The runner can receive only scratch files.


def _choose(layer: Layer, listing: archives.Listing) -> str:
    """Return the name of an archive's only OVF descriptor or disk."""
    names = [name for name in listing.files if not posixpath.basename(name).startswith(".")]  # macOS adds such files.
    if "backup/index.yaml" in names:
        for name in {"backup/virtual-machine.img", "backup/volume.img"} & set(names):
            return name
        raise BadFormat(
            f"{layer.label} is an Incus export without a disk or a root file system: export an instance, without "
            "--optimized-storage"
        )
    if any(name.endswith("/layer.tar") for name in names):
        raise BadFormat(f"{layer.label} is a Docker image without manifest.json: `docker load` it, and save it again")
    found = [name for name in names if name.lower().endswith(".ovf")]
    found = found or [name for name in names if detection.SUFFIXES.search(name[-20:])]
    if not found and "metadata.yaml" in names:
        raise BadFormat(f"{layer.label} is the metadata of a split Incus image: use its SquashFS or qcow2 file")
    if len(found) > 1:
        raise BadFormat(f"{layer.label} contains several images ({', '.join(found[:5])}): unpack it, and choose one")
    if not found and len(names) != 1:
        raise BadFormat(f"{layer.label} is an archive without a disk image, and is not a root file system in tar form")
    return (found or names)[0]


def _answer(job: Job) -> Answer:
    for name in ("ascii", "cp437", "cp1252", "latin-1", "utf-8-sig", "utf-16", "utf-16-le", "utf-16-be", "utf-32"):
        codecs.lookup(name)  # After a change of its user, the process may be unable to read Python's library.
    try:
        unpacker = Unpacker(Workspace(job, confinement.enter(job)))
        disks = unpacker.unpack(Layer(job.source, job.name))
        return Answer(disks=disks, hardware=unpacker.hardware, contents=unpacker.contents, saved=unpacker.saved)
    except BadFormat as error:
        return Answer(refusal=str(error)[:2000].encode(errors="replace").decode())
    except MemoryError:
        return Answer(refusal=f"{job.name} needs more than {confinement.MAX_MEMORY_BYTES >> 20} MiB of memory")
    except TooLarge:
        return Answer(is_too_large=True)
    except OSError as error:
        return Answer(is_too_large=error.errno == errno.EFBIG, refusal=f"{job.name} cannot be unpacked: {error}")


if __name__ == "__main__":
    os.write(1, msgspec.json.encode(_answer(msgspec.json.decode(sys.argv[1], type=Job))))
    os._exit(0)  # An orderly exit would wait for a decompressor whose output is no longer needed.
