"""A copy of a volume that another machine offers: fetched, and looked into before any driver has QEMU open it."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from typing import Any, ClassVar

from nova0.disk_image import inspection
from nova0.disk_image.layout import BadFormat
from nova0.host.disk.copies import QemuImg
from nova0.host.disk.incoming import IncomingDisk
from nova0.host.disk.ownership import Owner
from nova0.host.volumes.driver import Check, Image
from nova0.mesh.streams.files import FileOffer, Files
from nova0.mesh.streams.offers import fetch_offered
from nova0.objects.errors import ImageUnusable
from nova0.objects.image import ImageRef
from nova0.objects.volume import Volume
from nova0.system.threads import offload

TABLES_BYTES = 16 * 1024**2  # a qcow2 file has less than this and a hundredth beside its data


@dataclass
class Offered:
    files: Files
    offer: FileOffer
    progress: Callable[[Any], None]

    def image(self, path: Path, volume: Volume, owner: Owner, check: Check) -> Image:
        """Its file, at `path`, each block held against its hash. Raises FileIncomplete, ImageUnusable, OSError."""
        shown = -1

        def watch(done: int, size: int) -> None:
            nonlocal shown
            check()
            if (percent := 100 * done // max(size, 1)) != shown:
                shown = percent
                self.progress({"percent": percent})

        if self.offer.size > volume.size_bytes * 1.01 + TABLES_BYTES:
            raise ImageUnusable(
                f"the copy's file ({self.offer.size} bytes) is too large for a volume of {volume.size_gb} GiB"
            )
        path.parent.mkdir(mode=0o700, exist_ok=True)
        offload(path.unlink, missing_ok=True)
        fetch_offered(self.files, self.offer, path, watch)
        try:
            size = _virtual_size(path)
            if size > volume.size_bytes:
                raise ImageUnusable(
                    f"the copy's virtual size ({size} bytes) does not fit a volume of {volume.size_gb} GiB"
                )
        except ImageUnusable:
            offload(path.unlink)
            raise
        owner.file(path)
        ref = ImageRef(id=volume.id, name="copy", size=size, sha512="0" * 128, disk_format="qcow2")
        return Image(ref, lambda: path)


@dataclass(frozen=True)
class _StreamedImage(Image):
    disk: IncomingDisk
    is_restored: ClassVar[bool] = True

    def open(self, qemu_img: QemuImg, max_bytes: int) -> tuple[str, int]:
        return self.disk.name(qemu_img), self.disk.size


def streamed(disk: IncomingDisk, path: Path, volume: Volume, owner: Owner) -> Image:
    """Return a disk of a backup as an image. It is stored in `path` only for a driver that asks for its file."""

    @cache
    def fetch() -> Path:
        path.parent.mkdir(mode=0o700, exist_ok=True)
        disk.save(path, "raw", owner)
        return path

    if disk.size > volume.size_bytes:
        raise ImageUnusable(f"the backup's disk ({disk.size} bytes) does not fit a volume of {volume.size_gb} GiB")
    ref = ImageRef(id=volume.id, name="copy", size=disk.size, sha512="0" * 128, disk_format="raw")
    return _StreamedImage(ref, fetch, disk)


def _virtual_size(path: Path) -> int:
    try:
        with open(path, "rb") as file:
            return inspection.inspect(file.fileno(), "qcow2") or 0
    except BadFormat as error:
        raise ImageUnusable(f"the copy is refused: {error}") from None
