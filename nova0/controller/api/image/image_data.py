"""The bytes of an image: taken in and given out as streams, never held whole in memory."""

from __future__ import annotations

import re
from collections.abc import Iterator

from nova0.controller import errors
from nova0.controller.api.http import bodies
from nova0.controller.api.request import Answer, Request
from nova0.controller.api.resource import route
from nova0.controller.errors import ApiError
from nova0.controller.image.service import image_data as service
from nova0.controller.image.service.stores import STORE_FIELD
from nova0.controller.numbers import whole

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
    receive = service.stage if to_stage else service.upload
    try:
        receive(request, image_id, _blocks(request, length), length, request.header(STORE_FIELD))
    except BaseException:
        request.environ["nova0.unread"] = True  # the rest is not worth reading
        raise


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


@route(
    "GET",
    "/images/<image_id>/file",
    needs="reader",
    also=(204, 206, 416, 507),
    gives=_BYTES,
    returns={200: object, 206: object, 204: None},
)
def download(request: Request, image_id: str) -> Answer:
    row = service.get_downloadable(request, image_id)
    if row is None:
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
    return Answer(service.read(request, row, start, stop), status=206 if partial else 200, headers=headers)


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
