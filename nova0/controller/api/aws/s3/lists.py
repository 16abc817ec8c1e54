"""The three operations that list objects."""

from __future__ import annotations

import base64
from typing import Any
from urllib.parse import quote

from nova0.controller.api.aws.message import Response
from nova0.controller.api.aws.s3 import documents, views
from nova0.controller.api.aws.s3.call import Call
from nova0.controller.errors import AwsError
from nova0.controller.formats.times import timestamp
from nova0.controller.s3 import acls, listing
from nova0.controller.s3.tables import ObjectRow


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
    marker, version_marker = call.query.get("key-marker", ""), call.query.get("version-id-marker", "")
    if version_marker and not marker:
        raise AwsError("InvalidArgument", "A version-id-marker needs a key-marker.")
    page = listing.version_page(call.caller, call.bucket, _query(call, marker), version_marker)
    content = _common(call, page) | {
        "KeyMarker": encoded(call, marker),
        "VersionIdMarker": version_marker,
        "NextKeyMarker": encoded(call, page.next_marker),
        "NextVersionIdMarker": page.next_version,
        documents.INLINE: [
            {
                "DeleteMarker" if row.is_marker else "Version": _entry(call, page, row, with_owner=True)
                | {"VersionId": row.version_id, "IsLatest": row.is_latest}
            }
            for row in page.objects
        ],
    }
    return documents.document("ListVersionsResult", content)


def encoded(call: Call, text: str | None) -> str | None:
    """Percent-encode a key if the request asks for that."""
    return quote(text) if text and call.query.get("encoding-type") == "url" else text


def _page(call: Call, after: str) -> tuple[listing.Page, dict[str, Any]]:
    page = listing.page(call.caller, call.bucket, _query(call, after))
    return page, _common(call, page)


def _query(call: Call, after: str) -> listing.Query:
    if call.query.get("encoding-type", "url") != "url":
        raise AwsError("InvalidArgument", "The only encoding type is url.")
    limit = call.number("max-keys", listing.MAX_KEYS) if "max-keys" in call.query else None
    return listing.Query(call.query.get("prefix"), call.query.get("delimiter"), after, limit)


def _common(call: Call, page: listing.Page) -> dict[str, Any]:
    return {
        "Name": call.bucket,
        "Prefix": encoded(call, call.query.get("prefix", "")),
        "Delimiter": encoded(call, call.query.get("delimiter")) or None,
        "EncodingType": call.query.get("encoding-type"),
        "MaxKeys": call.number("max-keys", listing.MAX_KEYS),
        "IsTruncated": page.next_marker is not None,
        "CommonPrefixes": [{"Prefix": encoded(call, one)} for one in page.prefixes],
    }


def _entries(call: Call, page: listing.Page, *, with_owner: bool) -> list[dict[str, Any]]:
    return [_entry(call, page, row, with_owner=with_owner) for row in page.objects]


def _entry(call: Call, page: listing.Page, row: ObjectRow, *, with_owner: bool) -> dict[str, Any]:
    attributes = row.attributes
    return {
        "Key": encoded(call, row.key),
        "LastModified": timestamp(row.modified_at),
        **({"ETag": f'"{row.etag}"', "Size": row.size, **views.storage_elements(attributes)} if row.etag else {}),
        "Owner": documents.owner(acls.owner(page.bucket, attributes)) if with_owner else None,
    }
