"""GetObject, HeadObject and GetObjectAttributes."""

from __future__ import annotations

import re
from collections.abc import Iterator
from contextlib import ExitStack, closing, suppress
from email.utils import formatdate

from nova0.controller.api.aws.message import Response
from nova0.controller.api.aws.s3 import documents, request_headers, views
from nova0.controller.api.aws.s3.call import Call
from nova0.controller.errors import AwsError
from nova0.controller.s3 import files, objects
from nova0.controller.s3.tables import FileRow, ObjectRow

_NOT_MODIFIED = ("ETag", "Last-Modified", "Cache-Control", "Expires", "x-amz-version-id")


class Download:
    """A WSGI body. If `file_regions` is set, nova0's HTTP server sends those with sendfile instead of iterating."""

    def __init__(self, reader: files.Reader, start: int, stop: int) -> None:
        self._reader, self._blocks = reader, reader.read(start, stop)
        is_plain = not any(one.sealed_key for one in reader.files)
        self.file_regions = (one[1:] for one in reader.regions(start, stop)) if is_plain else None

    def __iter__(self) -> Iterator[bytes]:
        return self._blocks

    def close(self) -> None:
        self._reader.close()


def get(call: Call) -> Response:
    row, reader = objects.open_for_reading(call.caller, call.bucket, call.key, call.version_id)
    with ExitStack() as stack:
        stack.callback(reader.close)
        headers = _headers(call, row)
        if not call.is_modified(row):
            return Response(status=304, headers={name: headers[name] for name in _NOT_MODIFIED if name in headers})
        checksum, span = row.checksum, _range(call, row, headers)
        if "partNumber" in call.query:
            span, checksum = _part(call, reader.files)
            headers |= {"x-amz-mp-parts-count": str(len(reader.files))} if "-" in row.etag else {}
        elif span:
            checksum = ""
        if call.headers.get("x-amz-checksum-mode", "").upper() == "ENABLED":
            headers |= views.checksum_headers(row.attributes, checksum)
        start, stop = span or (0, row.size)
        response = Response(headers=headers | {"Content-Length": str(stop - start)})
        if span and stop > start:
            response.status, response.headers["Content-Range"] = 206, f"bytes {start}-{stop - 1}/{row.size}"
        if call.method == "GET":
            response.body = Download(reader, start, stop)
            stack.pop_all()
        return response


def get_attributes(call: Call) -> Response:
    row, reader = objects.open_for_reading(call.caller, call.bucket, call.key, call.version_id)
    with closing(reader):
        objects.get(call.caller, call.bucket, call.key, call.version_id, "GetObjectAttributes")
        after, limit = call.number("x-amz-part-number-marker", 0), min(call.number("x-amz-max-parts", 1000), 1000)
    rest = [one for one in reader.files if one.number > after]
    parts = {
        "PartsCount": len(reader.files),
        **views.part_page(rest, after, limit),
        "Part": [
            {"PartNumber": one.number, "Size": one.size}
            | views.checksum_elements(row.attributes, one.checksum, typed=False)
            for one in rest[:limit]
        ],
    }
    known = {
        "ETag": row.etag,
        "Checksum": views.checksum_elements(row.attributes, row.checksum) or None,
        "ObjectParts": parts if "-" in row.etag else None,
        "StorageClass": row.attributes.storage_class,
        "ObjectSize": row.size,
    }
    wanted = {one.strip() for one in call.headers.get("x-amz-object-attributes", "").split(",")}
    response = documents.document(
        "GetObjectAttributesResponse", {name: known[name] for name in known if name in wanted}
    )
    response.headers |= {"Last-Modified": formatdate(row.modified_at, usegmt=True)} | views.version_header(call, row)
    return response


def _headers(call: Call, row: ObjectRow) -> dict[str, str]:
    stored = {"content-type": "binary/octet-stream"} | row.attributes.headers
    for name in request_headers.STORED:
        if (value := call.query.get(f"response-{name}")) is not None:
            if call.caller.identity is None:
                raise AwsError("InvalidRequest", "An anonymous request cannot override response headers.")
            if not value.isprintable():
                raise AwsError("InvalidArgument", f"response-{name} contains a control character.")
            stored[name] = value.encode().decode("latin-1")
    headers = {name.title() if name in request_headers.STORED else name: value for name, value in stored.items()}
    headers |= {"ETag": f'"{row.etag}"', "Last-Modified": formatdate(row.modified_at, usegmt=True)}
    if row.attributes.tags:
        with suppress(AwsError):
            objects.get(call.caller, call.bucket, call.key, call.version_id, "GetObjectTagging")
            headers["x-amz-tagging-count"] = str(len(row.attributes.tags))
    if row.attributes.storage_class != "STANDARD":
        headers["x-amz-storage-class"] = row.attributes.storage_class
    return headers | views.write_headers(call, row) | views.version_header(call, row) | {"Accept-Ranges": "bytes"}


def _range(call: Call, row: ObjectRow, headers: dict[str, str]) -> tuple[int, int] | None:
    """Return the requested byte range. As in S3, a malformed or multiple range selects the whole object."""
    found = re.fullmatch("bytes=([0-9]{0,19})-([0-9]{0,19})", call.headers.get("range", ""))
    is_current = call.headers.get("if-range") in (None, headers["ETag"], headers["Last-Modified"])
    if not found or not is_current or not any(found.groups()) or int(found[2] or 10**20) < int(found[1] or 0):
        return None
    if found[1]:
        start, stop = int(found[1]), min(row.size, int(found[2] or row.size) + 1)
    else:
        start, stop = max(0, row.size - int(found[2])), row.size
    if start >= stop:
        raise AwsError("InvalidRange", "The requested range is not satisfiable.", 416)
    return start, stop


def _part(call: Call, parts: list[FileRow]) -> tuple[tuple[int, int], str]:
    number = call.number("partNumber", 0)
    if "range" in call.headers:
        raise AwsError("InvalidRequest", "A request cannot have both Range and partNumber.")
    if not 1 <= number <= len(parts):
        raise AwsError("InvalidPartNumber", "The requested part number is not satisfiable.", 416)
    start, part = sum(one.size for one in parts[: number - 1]), parts[number - 1]
    return (start, start + part.size), part.checksum
