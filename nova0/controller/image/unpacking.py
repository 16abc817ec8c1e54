"""Unpacks and converts the staged file of an image, within the project's quota and a share of the controller."""

from __future__ import annotations

import os
import time
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from typing import BinaryIO

from nova0 import oci_layout
from nova0.controller.db.image_tables import ImageRow
from nova0.controller.hosts import host_drivers, host_records
from nova0.controller.image import storage
from nova0.controller.quota import images as quota
from nova0.controller.services import Services
from nova0.disk_image.layout import BadFormat
from nova0.disk_image.unpacking import detection, runner
from nova0.objects.architecture import X86_64, canonical
from nova0.system.fair_share import Slots
from nova0.system.threads import offload

MAX_CONCURRENT = 2  # Each project gets at most one of these slots.
SPARE_BYTES = 256 << 20  # The worker continues to write between two checks of the free space.
BASE_TIMEOUT_S = 300
MIN_BYTES_PER_S = 1 << 20  # The timeout grows with the upload, so that a small file cannot occupy a slot for hours.

_slots = Slots(MAX_CONCURRENT)


@contextmanager
def unpacked(
    services: Services, image: ImageRow, name: str, selected: str, report: Callable[[str, int], None]
) -> Iterator[tuple[runner.Disk, dict[str, str]]]:
    """Yield the disk in an image's staged file, and the image properties that the file implies.

    `selected` names one of several saved container images. `report` receives a stage and a number of bytes, and can
    raise an exception to stop the work. Raise BadFormat, OverLimit, StorageFull, or FileNotFoundError if nothing is
    staged.
    """
    state_dir, size, files = services.state_dir, image.size or 0, ExitStack()
    with ExitStack() as stack:
        stack.callback(offload, files.close)  # Freeing a large file would block the event loop.
        file = files.enter_context(storage.staged(state_dir, image.id).open("rb"))
        kind = offload(detection.identify, file.fileno())
        file.seek(0)
        if kind == "vmdk" and services.store.read(_has_vmdk_hosts):
            yield runner.Disk(file, kind, size), {}
            return
        if kind not in detection.READY:
            stack.enter_context(_slots.take(image.owner or "", on_wait=lambda: report("waiting", 0)))
        free, limit = free_quota(services, image), runner.size_limit(size)
        limit = limit if free is None else min(limit, free)
        declared = image.properties.get("hw_architecture") or image.properties.get("architecture")
        architecture = canonical(declared) if declared else services.store.read(_main_architecture)
        try:
            disks, hardware = runner.unpack(
                files,
                file,
                name,
                scratch=storage.folder(state_dir),
                max_bytes=limit,
                watch=_watch(services, name, size, report),
                for_tenant=True,
                platform=f"linux/{oci_layout.platform_of(architecture)}",
                image_name=selected,
            )
            properties = offload(oci_layout.unpacked_properties, disks[0], name, architecture)
        except oci_layout.InvalidImage as error:
            raise BadFormat(str(error)) from None
        except runner.TooLarge as error:
            if limit != free:
                raise
            remedy = services.store.read(lambda: quota.size_remedy(image.owner or "", limit + 1))
            message = f"{error}, which is the rest of the quota {quota.SIZE}. {quota.REMEDY} {remedy}"
            raise quota.OverLimit(message) from None
        yield disks[0], hardware.image_properties() | properties


def measured(services: Services, image: ImageRow, archive: BinaryIO, report: Callable[[str, int], None]) -> runner.Disk:
    """Measure the OCI archive of a pull. `report` and the exceptions are those of `unpacked`."""
    name, size = image.name or image.id, os.fstat(archive.fileno()).st_size
    with _slots.take(image.owner or "", on_wait=lambda: report("waiting", 0)), ExitStack() as files:
        return runner.unpack(
            files,
            archive,
            name,
            scratch=storage.folder(services.state_dir),
            max_bytes=runner.size_limit(size),
            watch=_watch(services, name, size, report),
            for_tenant=True,
            measure_only=True,
        )[0][0]


def _watch(services: Services, name: str, size: int, report: Callable[[str, int], None]) -> Callable[[int], None]:
    """Return the function that stops a worker which starts now, when it runs out of time or disk space."""
    deadline = time.monotonic() + BASE_TIMEOUT_S + size / MIN_BYTES_PER_S

    def watch(used: int) -> None:
        report("unpacking", used)
        storage.check_room(services.state_dir, SPARE_BYTES)
        if time.monotonic() > deadline:
            raise BadFormat(f"{name} takes too long to unpack on the controller: use `nova0 image add`")

    return watch


def free_quota(services: Services, image: ImageRow) -> int | None:
    """Return the bytes that may replace the staged file, or None if there is no limit."""
    free = services.store.read(lambda: quota.room(image.owner or ""))
    return None if free is None else max(0, free + (image.size or 0))


def _has_vmdk_hosts() -> bool:
    return any("vmdk" in one.formats for drivers in host_drivers.by_host().values() for one in drivers)


def _main_architecture() -> str:
    reported = Counter(map(str, host_records.reported("arch").values()))
    return reported.most_common(1)[0][0] if reported else X86_64
