"""GetObject, HeadObject and GetObjectAttributes."""

from __future__ import annotations

import re
from collections.abc import Iterator
from contextlib import ExitStack, closing
from email.utils import formatdate
from typing import Any

from nova0.controller.api.aws.message import Response
from nova0.controller.api.aws.s3 import documents
from nova0.controller.api.aws.s3.call import STORED_HEADERS, Call
from nova0.controller.errors import AwsError
from nova0.controller.s3 import access, files, objects
from nova0.controller.s3.tables import Attributes, FileRow, ObjectRow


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
    row, reader = objects.open_for_reading(call.caller, call.bucket, call.key)
    with ExitStack() as stack:
        stack.callback(reader.close)
        headers = _headers(call, row)
        if not call.is_modified(row):
            return Response(status=304, headers={name: headers[name] for name in ("ETag", "Last-Modified")})
        checksum, span = row.checksum, _range(call, row, headers)
        if "partNumber" in call.query:
            span, checksum = _part(call, reader.files)
            headers |= {"x-amz-mp-parts-count": str(len(reader.files))} if "-" in row.etag else {}
        elif span:
            checksum = ""
        if call.headers.get("x-amz-checksum-mode", "").upper() == "ENABLED":
            headers |= checksum_headers(row.attributes, checksum)
        start, stop = span or (0, row.size)
        response = Response(headers=headers | {"Content-Length": str(stop - start)})
        if span and stop > start:
            response.status, response.headers["Content-Range"] = 206, f"bytes {start}-{stop - 1}/{row.size}"
        if call.method == "GET":
            response.body = Download(reader, start, stop)
            stack.pop_all()
        return response


def get_attributes(call: Call) -> Response:
    row, reader = objects.open_for_reading(call.caller, call.bucket, call.key)
    with closing(reader):
        after, limit = call.number("x-amz-part-number-marker", 0), min(call.number("x-amz-max-parts", 1000), 1000)
    rest = [one for one in reader.files if one.number > after]
    parts = {
        "PartsCount": len(reader.files),
        **part_page(rest, after, limit),
        "Part": [
            {"PartNumber": one.number, "Size": one.size} | checksum_elements(row.attributes, one.checksum, typed=False)
            for one in rest[:limit]
        ],
    }
    known = {
        "ETag": row.etag,
        "Checksum": checksum_elements(row.attributes, row.checksum) or None,
        "ObjectParts": parts if "-" in row.etag else None,
        "StorageClass": "STANDARD",
        "ObjectSize": row.size,
    }
    wanted = {one.strip() for one in call.headers.get("x-amz-object-attributes", "").split(",")}
    response = documents.document(
        "GetObjectAttributesResponse", {name: known[name] for name in known if name in wanted}
    )
    response.headers["Last-Modified"] = formatdate(row.modified_at, usegmt=True)
    return response


def part_page(rest: list[FileRow], after: int, limit: int) -> dict[str, Any]:
    """Return the pagination elements for a list of parts. `rest` has all the parts after the marker."""
    last = rest[:limit][-1].number if rest and limit else after
    return {
        "PartNumberMarker": after,
        "NextPartNumberMarker": last,
        "MaxParts": limit,
        "IsTruncated": len(rest) > limit,
    }


def checksum_type(attributes: Attributes) -> str:
    return "COMPOSITE" if attributes.composite else "FULL_OBJECT"


def checksum_headers(attributes: Attributes, value: str) -> dict[str, str]:
    if not (attributes.algorithm and value):
        return {}
    return {f"x-amz-checksum-{attributes.algorithm.lower()}": value, "x-amz-checksum-type": checksum_type(attributes)}


def checksum_elements(attributes: Attributes, value: str, *, typed: bool = True) -> dict[str, str | None]:
    if not attributes.algorithm:
        return {}
    return {f"Checksum{attributes.algorithm}": value, "ChecksumType": checksum_type(attributes) if typed else None}


def encryption_header(attributes: Attributes) -> dict[str, str]:
    return {"x-amz-server-side-encryption": "AES256"} if attributes.encrypted else {}


def _headers(call: Call, row: ObjectRow) -> dict[str, str]:
    stored = {"content-type": "binary/octet-stream"} | row.attributes.headers
    for name in STORED_HEADERS:
        if (value := call.query.get(f"response-{name}")) is not None:
            if call.caller.identity is None:
                raise AwsError("InvalidRequest", "An anonymous request cannot override response headers.")
            if not value.isprintable():
                raise AwsError("InvalidArgument", f"response-{name} contains a control character.")
            stored[name] = value.encode().decode("latin-1")
    headers = {name.title() if name in STORED_HEADERS else name: value for name, value in stored.items()}
    headers |= {"ETag": f'"{row.etag}"', "Last-Modified": formatdate(row.modified_at, usegmt=True)}
    if row.attributes.tags and access.is_allowed(call.caller, access.READ, call.caller.context.project_id):
        headers["x-amz-tagging-count"] = str(len(row.attributes.tags))
    return headers | encryption_header(row.attributes) | {"Accept-Ranges": "bytes"}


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
