"""The three operations that list objects."""

from __future__ import annotations

import base64
from typing import Any
from urllib.parse import quote

from nova0.controller.api.aws.message import Response
from nova0.controller.api.aws.s3 import documents
from nova0.controller.api.aws.s3.call import Call
from nova0.controller.errors import AwsError
from nova0.controller.formats.times import timestamp
from nova0.controller.s3 import listing


def list_objects(call: Call) -> Response:
    if call.query.get("list-type") == "2":
        return _list_v2(call)
    marker = call.query.get("marker", "")
    page, content = _page(call, marker)
    content["Prefix"] = call.query.get("prefix", "")  # Clients do not decode this element in the first version.
    content |= {"Marker": encoded(call, marker), "Contents": _entries(call, page, with_owner=True)}
    content["NextMarker"] = encoded(call, page.next_marker) if content["Delimiter"] else None
    return documents.document("ListBucketResult", content)


def _list_v2(call: Call) -> Response:
    token, start_after = call.query.get("continuation-token"), call.query.get("start-after")
    try:
        after = base64.b64decode(token, b"-_", validate=True).decode() if token else start_after or ""
    except ValueError:
        after = "\0"
    if "\0" in after:
        raise AwsError("InvalidArgument", "The continuation token is invalid.")
    page, content = _page(call, after)
    content |= {
        "KeyCount": len(page.objects) + len(page.prefixes),
        "ContinuationToken": token,
        "NextContinuationToken": page.next_marker and base64.urlsafe_b64encode(page.next_marker.encode()).decode(),
        "StartAfter": encoded(call, start_after),
        "Contents": _entries(call, page, with_owner=call.query.get("fetch-owner") == "true"),
    }
    return documents.document("ListBucketResult", content)


def list_versions(call: Call) -> Response:
    """List each object as its only version, whose ID is "null" as in any bucket without versioning."""
    marker = call.query.get("key-marker", "")
    page, content = _page(call, marker)
    content |= {
        "KeyMarker": encoded(call, marker),
        "VersionIdMarker": call.query.get("version-id-marker", ""),
        "NextKeyMarker": encoded(call, page.next_marker),
        "NextVersionIdMarker": page.next_marker and "null",
        "Version": [one | {"VersionId": "null", "IsLatest": True} for one in _entries(call, page, with_owner=True)],
    }
    return documents.document("ListVersionsResult", content)


def encoded(call: Call, text: str | None) -> str | None:
    """Percent-encode a key if the request asks for that."""
    return quote(text) if text and call.query.get("encoding-type") == "url" else text


def _page(call: Call, after: str) -> tuple[listing.Page, dict[str, Any]]:
    prefix, delimiter = call.query.get("prefix", ""), call.query.get("delimiter", "")
    limit = call.number("max-keys", listing.MAX_KEYS)
    if call.query.get("encoding-type", "url") != "url":
        raise AwsError("InvalidArgument", "The only encoding type is url.")
    page = listing.page(call.caller, call.bucket, prefix=prefix, delimiter=delimiter, after=after, limit=limit)
    return page, {
        "Name": call.bucket,
        "Prefix": encoded(call, prefix),
        "Delimiter": encoded(call, delimiter) or None,
        "EncodingType": call.query.get("encoding-type"),
        "MaxKeys": limit,
        "IsTruncated": page.next_marker is not None,
        "CommonPrefixes": [{"Prefix": encoded(call, one)} for one in page.prefixes],
    }


def _entries(call: Call, page: listing.Page, *, with_owner: bool) -> list[dict[str, Any]]:
    return [
        {
            "Key": encoded(call, row.key),
            "LastModified": timestamp(row.modified_at),
            "ETag": f'"{row.etag}"',
            "Size": row.size,
            "StorageClass": "STANDARD",
            "Owner": documents.owner(page.bucket.project_id) if with_owner else None,
        }
        for row in page.objects
    ]
