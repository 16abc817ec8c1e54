"""Copies an image from another cloud: downloads it, verifies it and uploads it."""

from __future__ import annotations

import hashlib
import os
from contextlib import ExitStack, suppress
from typing import Any, BinaryIO
from urllib.parse import quote

import requests

from nova0.cli.cloud.cloud import NotFound
from nova0.cli.failure import Failure
from nova0.cli.imports.job import Job
from nova0.cli.imports.source_cloud import RETRIES, SourceCloud
from nova0.cli.output import Progress
from nova0.cli.servers import adding_images
from nova0.controller.image.foreign import NO_CHECKSUM, ForeignImage, NotCopyable

# Other images keep their declared format. It is never guessed, because a guest controls the first bytes of a raw disk.
_CONVERTED = {"vmdk", "vhd", "vhdx", "vdi", "ova", "compressed"}


def _path(image_id: str) -> str:
    return f"/images/{quote(image_id, safe='')}"


def find(source: SourceCloud, name: str) -> ForeignImage:
    """Return the image with this ID or name. Raise Failure if there is not exactly one, or if it cannot be copied."""
    if len(name) == 36:
        with suppress(NotFound):
            return checked(source, source.get("image", _path(name)))
    # Glance would take the text before a colon for an operator.
    found = list(source.pages("image", "/images", "images", **({} if ":" in name else {"name": name})))
    found = [one for one in found if one["name"] == name]
    if not found:
        raise Failure(f"{source.name} has no image {name!r}: see `{source.openstack} image list`")
    if len(found) > 1:
        raise Failure(f"{len(found)} images in {source.name} are named {name!r}: use the ID")
    return checked(source, found[0])


def checked(source: SourceCloud, record: Any) -> ForeignImage:
    try:
        return ForeignImage(record)
    except NotCopyable as error:
        raise Failure(f"{source.name}: {error}") from None


def copy(
    job: Job, source: SourceCloud, image: ForeignImage, role: str, attributes: dict[str, Any], *, sha256: str = ""
) -> dict[str, Any]:
    """Return the copy of an image, after copying its kernel and ramdisk. `attributes` override those of the source."""
    if finished := job.finished_image(role):
        return finished
    for key, part_id in image.boot_parts.items():
        part = checked(source, source.get("image", _path(part_id)))
        part.boot_parts.clear()
        own = {"name": f"{job.name}-{key.removesuffix('_id')}", "visibility": attributes.get("visibility", "shared")}
        attributes = attributes | {key: copy(job, source, part, key, own)["id"]}
    body = {key: getattr(image, key) for key in ("disk_format", "container_format", "min_disk", "min_ram", "tags")}
    properties = {name: value for name, value in image.properties.items() if name not in attributes}
    job.record.omitted.update(one for one in image.omitted if not (sha256 and one == NO_CHECKSUM))
    path = job.journal.download_path(image.id)
    with open(os.open(path, os.O_RDWR | os.O_CREAT, 0o600), "r+b") as file, ExitStack() as stack:
        _download(source, image, file, job.progress)
        for algorithm, expected in filter(None, (image.digest, ("sha256", sha256) if sha256 else None)):
            job.progress.stage("verifying")
            file.seek(0)
            if (actual := hashlib.file_digest(file, algorithm).hexdigest()) != expected:
                path.unlink()
                raise Failure(f"{image.name}: checksum mismatch: its {algorithm} is {actual}, but should be {expected}")
        data: BinaryIO = file
        if {image.disk_format, image.container_format} & _CONVERTED:
            data, detected = adding_images.prepare(stack, file, f"{source.name}://{image.name}", job.progress)
            body |= detected | {"container_format": "bare", "min_disk": max(image.min_disk, detected["min_disk"])}
        finished = job.upload(role, body | attributes, data, properties)
    path.unlink()
    return finished


def _download(source: SourceCloud, image: ForeignImage, file: BinaryIO, progress: Progress) -> None:
    """Complete the file. A broken transfer continues until RETRIES attempts have made no progress."""
    furthest, failures = 0, 0
    while (offset := file.seek(0, os.SEEK_END)) < image.size:
        if offset <= furthest and (failures := failures + 1) > RETRIES:
            raise Failure(f"the download from {source.name} broke off after {offset} of {image.size} bytes")
        furthest = max(furthest, offset)
        with suppress(requests.RequestException), _opened(source, image, offset) as answer:
            if not answer.headers.get("Content-Range", "").startswith(f"bytes {offset}-"):
                file.truncate(file.seek(0))
            for block in answer.iter_content(adding_images.BLOCK):
                if file.tell() + len(block) > image.size:
                    raise Failure(f"{source.name} sent more than the {image.size} bytes of image {image.name}")
                adding_images.write_sparse(file, block)
                progress.stage("fetching", adding_images.amount(file.truncate(), image.size))


def _opened(source: SourceCloud, image: ForeignImage, offset: int) -> requests.Response:
    if offset:
        with suppress(Failure):  # Some of Glance's stores refuse a range.
            return source.open_data(f"{_path(image.id)}/file", offset)
    return source.open_data(f"{_path(image.id)}/file", 0)
