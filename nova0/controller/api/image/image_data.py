"""The bytes of an image: taken in and given out as streams, never held whole in memory."""

from __future__ import annotations

import re
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from functools import partial
from typing import Any

from nova0.controller import errors
from nova0.controller.api.http import bodies
from nova0.controller.api.image import stores, views
from nova0.controller.api.request import Answer, Request
from nova0.controller.api.resource import route
from nova0.controller.db.image_tables import ImageRow
from nova0.controller.db.store import StoreUnavailable
from nova0.controller.errors import ApiError
from nova0.controller.image import cache, catalogue, storage
from nova0.controller.image.copies import Copies
from nova0.controller.numbers import whole
from nova0.controller.quota import images
from nova0.disk_image.layout import BadFormat

_RANGE = re.compile(r"bytes=([0-9]{0,18})-([0-9]{0,18})")
_BYTES = "application/octet-stream"
_REFUSALS = (408, 410, 411, 413, 415)  # of bytes that come


@route("PUT", "/images/<image_id>/file", needs="member", success=204, raw=True, also=_REFUSALS, content_types=(_BYTES,))
def upload(request: Request, image_id: str) -> None:
    """The image is saving while bytes come and active when this answers; when it fails it is queued as before."""
    _take(request, image_id, to_stage=False)


@route(
    "PUT", "/images/<image_id>/stage", needs="member", success=204, raw=True, also=_REFUSALS, content_types=(_BYTES,)
)
def stage(request: Request, image_id: str) -> None:
    """As an upload, but the image is `uploading` after it, until it is imported."""
    _take(request, image_id, to_stage=True)


def _take(request: Request, image_id: str, *, to_stage: bool) -> None:
    if request.content_type != "application/octet-stream":
        request.environ["nova0.unread"] = True
        raise ApiError(415, "Image data must be sent with Content-Type application/octet-stream.")
    length = bodies.declared_length(request.environ)
    if length is None and not bodies.is_chunked(request.environ):
        raise ApiError(411, "Image data must be sent with a Content-Length or chunked transfer encoding.")
    try:
        with stores.unavailable():
            _receive(request, image_id, length, to_stage)
    except BaseException:
        request.environ["nova0.unread"] = True  # the rest is not worth reading
        raise


def _receive(request: Request, image_id: str, length: int | None, to_stage: bool) -> None:
    def done(received: storage.Received) -> None:
        if not request.store.write(lambda: _record(image_id, received, to_stage)):
            raise storage.ImageGone

    names, state_dir = stores.asked(request), request.services.state_dir
    owner = request.store.read(lambda: _awaiting(request, image_id, to_stage)).owner or ""
    uploads: images.Uploads = request.services.uploads
    keep: storage.Keep = partial(storage.renamed, storage.staged(state_dir, image_id))
    if not to_stage:
        stores.check(request, names)
        keep = Copies(request.store, state_dir, image_id, names, counted=partial(uploads.held, owner)).keep
    try:
        storage.receive(
            state_dir,
            image_id,
            uploads.watched(
                owner, _blocks(request, length), lambda: request.store.read(lambda: images.room(owner)), length
            ),
            length,
            saving=_saving(request, image_id, to_stage),
            done=done,
            keep=keep,
        )
    except images.OverLimit as error:
        raise ApiError(413, str(error)) from None
    except storage.UploadBusy:
        raise errors.Conflict(f"Image {image_id} is being uploaded by another request.") from None
    except storage.ImageGone:
        raise ApiError(410, f"Image {image_id} was deleted during the upload.") from None
    except storage.StorageFull as error:
        raise ApiError(413 if error.too_large else 507, str(error)) from None
    except BadFormat as error:
        raise errors.BadRequest(f"Image {image_id} was refused: {error}.") from None


def _blocks(request: Request, length: int | None) -> Iterator[bytes]:
    """Yield the request's body. Raises BadRequest as soon as its size contradicts X-OpenStack-Image-Size."""
    header = request.header("X-OpenStack-Image-Size")
    if header is None:
        yield from request.stream()
        return
    mismatch = errors.BadRequest(f"X-OpenStack-Image-Size: {header[:40]!r} is not the size of the uploaded data.")
    remaining = whole(header)
    if remaining is None or length not in (None, remaining):
        raise mismatch
    for block in request.stream():
        remaining -= len(block)
        if remaining < 0:
            raise mismatch
        yield block
    if remaining:
        raise mismatch


def _awaiting(request: Request, image_id: str, to_stage: bool) -> ImageRow:
    """Inside a store closure: an image that may be given its bytes. One that is `saving` is held by its upload's lock,
    or by nobody, when that upload's controller died. ApiError 404, 403, 409, 400."""
    row = views.own(request, image_id)
    if row.status not in ("queued", "saving"):
        raise errors.Conflict(f"Image status transition from {row.status} to saving is not allowed")
    if not to_stage and not (row.disk_format and row.container_format):
        raise errors.BadRequest("Properties disk_format, container_format must be set prior to saving data.")
    return row


@contextmanager
def _saving(request: Request, image_id: str, to_stage: bool) -> Iterator[str | None]:
    """The image says that its bytes come, and its format stays what it is; whatever fails, it is queued again.
    Bytes for the stage are not looked into: their import does that."""

    def begin() -> str:
        row = _awaiting(request, image_id, to_stage)
        catalogue.turn(image_id, "queued", "saving")
        return row.disk_format or ""

    declared = request.store.write(begin)
    try:
        yield None if to_stage else declared
    except BaseException:
        with suppress(StoreUnavailable):  # then `catalogue.sweep` does
            request.store.write(lambda: catalogue.turn(image_id, "saving", "queued"))
        raise


def _record(image_id: str, received: storage.Received, to_stage: bool) -> bool:
    row = ImageRow.one("id", image_id)
    images.bytes_more((row.owner if row else None) or "", received.size)
    return (catalogue.stage if to_stage else catalogue.activate)(image_id, received)


@route("GET", "/images/<image_id>/file", needs="reader", also=(204, 206, 416, 507), gives=_BYTES)
def download(request: Request, image_id: str) -> Answer:
    row = request.store.read(lambda: views.get(request, image_id))
    if row.status == "deactivated" and not request.context.is_admin:
        raise errors.Forbidden("The requested image has been deactivated. Image data download is forbidden.")
    if row.status not in ("active", "deactivated"):
        return Answer(None, status=204)
    size = row.size or 0
    start, stop, partial = _range(request.header("Range"), size)
    headers: dict[str, str] = {
        "Content-Type": "application/octet-stream",
        "Content-Length": str(stop - start),
        "Content-MD5": row.checksum or "",
        "Accept-Ranges": "bytes",
    }
    if partial:
        headers.pop("Content-MD5")
        headers["Content-Range"] = f"bytes {start}-{stop - 1}/{size}"
    try:
        with stores.unavailable():
            file = cache.file_of(request.services.state_dir, row)
        blocks: Any = storage.send(request.services.state_dir, file.name, start, stop)
    except storage.StorageFull:
        raise ApiError(
            507, f"The controller does not have enough free space to fetch image {image_id} from its store."
        ) from None
    except FileNotFoundError:
        raise ApiError(404, f"The data of image {image_id} is missing on this controller.") from None
    return Answer(blocks, status=206 if partial else 200, headers=headers)


def _range(header: str | None, size: int) -> tuple[int, int, bool]:
    """(start, stop, whether a part was asked for). ApiError 416 for a part that is not there."""
    found = _RANGE.fullmatch(header or "")
    if not found or not any(found.groups()):
        return 0, size, False
    first, last = found.groups()
    if not first:
        start, stop = max(0, size - int(last)), size
    else:
        start, stop = int(first), min(int(last) + 1, size) if last else size
    if start >= stop:
        raise ApiError(416, f"Range {header} is not within {size} bytes.", headers={"Content-Range": f"bytes */{size}"})
    return start, stop, True
