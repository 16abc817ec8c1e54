"""Unpacks each image once for all containers of a host, and creates their root disks. See DESIGN.md."""

from __future__ import annotations

import logging
import os
import shutil
import time
from contextlib import suppress
from pathlib import Path

import msgspec

from nova0.host.guests.locks import Locks
from nova0.host.virt.lxc import disks, overlay
from nova0.objects import oci
from nova0.objects.errors import DriverError
from nova0.objects.image import SHARE_FILES_PROPERTY, ImageRef
from nova0.objects.instance import TRUE_WORDS
from nova0.system import atomic_file
from nova0.system.packages import install_hint
from nova0.system.threads import offload

LOG = logging.getLogger(__name__)
MAX_UNUSED_S = 86400.0


def has_layers(image: ImageRef) -> bool:
    return image.container_format == oci.ARCHIVE and oci.is_oci(image.properties)


def may_share(image: ImageRef) -> bool:
    """Return whether containers should share an image's files. A copy of a server has data that will change."""
    default = "image_type" not in image.properties
    return image.properties.get(SHARE_FILES_PROPERTY, str(default)).lower() in TRUE_WORDS


class ImageCache:
    """Keeps an unpacked image, and a JSON file that describes it, until a day after its last container."""

    def __init__(self, directory: Path) -> None:
        self.directory, self._locks = directory, Locks()

    def prepare(self, image: ImageRef, archive: Path) -> None:
        """Unpack an image ahead of its use. After a failure, `create_disk` tries again with the flavor's size."""
        self._unpacked(image, archive, max(disks.size_of(archive, 0), image.min_disk_gb << 30))

    def create_disk(
        self, image: ImageRef, archive: Path, disk: Path, size_gb: int, owner: int, *, may_overlay: bool
    ) -> list[str]:
        """Create a root disk, and return notes about the files that differ from the archive."""
        size, is_shared = disks.size_of(archive, size_gb), may_overlay and may_share(image)
        if is_shared or has_layers(image):
            shared = self._unpacked(image, archive, size)
            # A system container replaces its files with each upgrade, and needs the space for that.
            if is_shared and (has_layers(image) or 2 * shared.used_bytes <= size):
                try:
                    disks.create_over(shared, self.directory, disk, size, owner)
                    return shared.notes
                except DriverError as error:
                    LOG.warning("%s gets its own copy of image %s: %s", disk, image.id, error.message)
                    disks.release_images(disk.parent)
            if has_layers(image):
                disks.repack(shared.file(self.directory), disk, size_gb, owner)
                return shared.notes
        return disks.unpack(archive, disk, size_gb, owner)

    def create_volume_disk(self, image: ImageRef, archive: Path, disk: Path, size_gb: int) -> list[str]:
        """Create the contents of a root volume, and return notes about the files that differ from the archive."""
        if not has_layers(image):
            return disks.unpack(archive, disk, size_gb, overlay.IMAGE_OWNER, for_volume=True)
        shared, merged = self._unpacked(image, archive, disks.size_of(archive, size_gb)), disk.with_suffix(".tar")
        try:
            disks.pack(shared.file(self.directory), merged, overlay.IMAGE_OWNER)
            disks.unpack(merged, disk, size_gb, overlay.IMAGE_OWNER, for_volume=True)
        finally:
            offload(merged.unlink, missing_ok=True)
        return shared.notes

    def _unpacked(self, image: ImageRef, archive: Path, size: int) -> disks.SharedImage:
        # The same bytes can also be registered as a plain archive.
        record = self.directory / f"{image.sha512[:64]}{'-oci' * has_layers(image)}.json"
        with self._locks.hold(record.name):
            if (shared := self._load(record)) is None:
                if has_layers(image) and shutil.which("umoci") is None:
                    raise DriverError(f"OCI images need umoci: {install_hint('umoci')}")
                self.directory.mkdir(mode=0o700, exist_ok=True)
                shared = disks.unpack_shared(archive, self.directory, size, is_oci=has_layers(image))
                offload(atomic_file.write, record, msgspec.json.encode(shared))
            self._mark_used(record, shared)
        return shared

    def _mark_used(self, record: Path, shared: disks.SharedImage) -> None:
        os.utime(record)
        os.utime(shared.file(self.directory))

    def _load(self, record: Path) -> disks.SharedImage | None:
        with suppress(FileNotFoundError, msgspec.MsgspecError):
            shared = msgspec.json.decode(record.read_bytes(), type=disks.SharedImage)
            return shared if shared.file(self.directory).exists() else None
        return None

    def clean(self) -> None:
        """Delete the images that no container has used lately, and the files that an interrupted unpacking has left."""
        for path in self.directory.glob("*"):
            with suppress(FileNotFoundError):
                if path.stat().st_mtime > time.time() - MAX_UNUSED_S or self._locks.held(path.name):
                    continue
                shared = self._load(path) if path.suffix == ".json" else None
                if shared and shared.file(self.directory).stat().st_nlink > 1:
                    self._mark_used(path, shared)
                elif path not in self._files():
                    # A record is deleted without yielding, so that no launch finds it in between.
                    path.unlink() if shared else offload(path.unlink)

    def _files(self) -> set[Path]:
        return {one.file(self.directory) for one in map(self._load, self.directory.glob("*.json")) if one}
