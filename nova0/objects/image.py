"""What a host needs to know of an image; the bytes come as `ImagesAPI.holders` says."""

from __future__ import annotations

import msgspec

from nova0.objects.fields import HostName, Name, PathPart, Sha512, Size, Text, Word

SHARE_FILES_PROPERTY = "img_share_files"  # With "false", each container gets its own copy of the image's files.
WARNING_PROPERTY = "img_unpack_warning"  # It names the files that a container cannot have unchanged.


class ImageRef(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """An active image. `sha512` (hex) and `size` (bytes) are checked before its first use on a host; `min_disk_gb` is
    GiB, `min_ram_mb` MiB."""

    id: PathPart
    name: Name
    size: Size
    sha512: Sha512
    disk_format: Word  # raw, qcow2, iso
    container_format: Word = "bare"
    min_disk_gb: Size = 0
    min_ram_mb: Size = 0
    properties: dict[Name, Text] = {}  # hw_*, img_*, kernel_id, ramdisk_id, os_* ...
    kernel: ImageRef | None = None  # resolved from properties kernel_id / ramdisk_id
    ramdisk: ImageRef | None = None

    @property
    def is_iso(self) -> bool:
        """It is a CD: no disk is made of it."""
        return self.disk_format == "iso"

    def parts(self) -> list[ImageRef]:
        """Itself, and its kernel and ramdisk where it has them."""
        return [part for part in (self, self.kernel, self.ramdisk) if part]


class ImageHolders(msgspec.Struct, frozen=True, kw_only=True):
    """Where an image's bytes can be had. `digest`: of `mesh.streams.files`, over `size` bytes."""

    size: Size
    digest: bytes
    holders: list[HostName]  # hosts; the controller's own first
