"""Converts a container image into the raw disk with which a volume driver fills a volume."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

from msgspec.structs import replace

from nova0.disk_image.layout import ROOT_TAR
from nova0.host.disk.ownership import Owner
from nova0.host.volumes.driver import GIB, Image
from nova0.objects.errors import NoSpace
from nova0.objects.image import ImageRef
from nova0.objects.volume import Volume
from nova0.system.threads import offload

Converter = Callable[[ImageRef, Path, Path, int], None]  # This is `Driver.create_root_volume`.


@contextmanager
def as_disk(
    image: Image | None, volume: Volume, scratch: Path, owner: Owner, convert: Converter | None
) -> Iterator[Image | None]:
    """Yield a raw image in place of a container image, and any other image unchanged.

    The raw image is written to `scratch` when it is fetched, and is deleted at the end of the context.
    """
    if image is None or convert is None or image.ref.disk_format != ROOT_TAR:
        yield image
        return

    def fetch() -> Path:
        archive, size_gb = image.fetch(), volume.size_gb
        scratch.parent.mkdir(mode=0o700, exist_ok=True)
        if volume.encrypted:  # Encryption also writes the empty blocks. The first start grows the file system.
            size_gb = min(size_gb, max(image.ref.min_disk_gb, 1 + 4 * image.ref.size // GIB))
        try:
            convert(image.ref, archive, scratch, size_gb)
        except NoSpace:
            if size_gb == volume.size_gb:
                raise
            convert(image.ref, archive, scratch, volume.size_gb)
        owner.file(scratch)
        return scratch

    try:
        yield Image(replace(image.ref, disk_format="raw"), fetch)
    finally:
        offload(scratch.unlink, missing_ok=True)
