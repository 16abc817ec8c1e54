"""The headers and XML elements that several operations use to describe an object or an upload."""

from __future__ import annotations

from email.utils import formatdate
from typing import Any
from urllib.parse import quote

from nova0.controller.api.aws.s3.call import Call
from nova0.controller.s3 import lifecycle
from nova0.controller.s3.tables import NULL_VERSION, Attributes, FileRow, ObjectRow, UploadRow


def location(call: Call) -> str:
    return call.caller.services.url(f"/{call.bucket}/{quote(call.key)}")


def write_headers(call: Call, row: ObjectRow) -> dict[str, str]:
    """Return the headers that report the encryption, the version ID and the expiration of a new object."""
    headers = encryption_header(row.attributes)
    if row.version_id != NULL_VERSION:
        headers["x-amz-version-id"] = row.version_id
    if deadline := lifecycle.of_object(call.settings, row):
        date, rule_id = formatdate(deadline[0], usegmt=True), quote(deadline[1])
        headers["x-amz-expiration"] = f'expiry-date="{date}", rule-id="{rule_id}"'
    return headers


def version_header(call: Call, row: ObjectRow) -> dict[str, str]:
    return {"x-amz-version-id": row.version_id} if call.settings.versioning else {}


def source_header(source: ObjectRow) -> dict[str, str]:
    return {} if source.version_id == NULL_VERSION else {"x-amz-copy-source-version-id": source.version_id}


def abort_headers(call: Call, upload: UploadRow) -> dict[str, str]:
    if not (deadline := lifecycle.of_upload(call.settings, upload)):
        return {}
    return {"x-amz-abort-date": formatdate(deadline[0], usegmt=True), "x-amz-abort-rule-id": quote(deadline[1])}


def storage_elements(attributes: Attributes) -> dict[str, str]:
    """Return the storage class and the kind of checksum, as lists show them."""
    checksum = {"ChecksumAlgorithm": attributes.algorithm, "ChecksumType": attributes.checksum_type}
    return {"StorageClass": attributes.storage_class} | (checksum if attributes.algorithm else {})


def part_page(rest: list[FileRow], after: int, limit: int) -> dict[str, Any]:
    """Return the pagination elements for a list of parts. `rest` has all the parts after the marker."""
    last = rest[:limit][-1].number if rest and limit else after
    return {
        "PartNumberMarker": after,
        "NextPartNumberMarker": last,
        "MaxParts": limit,
        "IsTruncated": len(rest) > limit,
    }


def checksum_headers(attributes: Attributes, value: str) -> dict[str, str]:
    if not (attributes.algorithm and value):
        return {}
    return {f"x-amz-checksum-{attributes.algorithm.lower()}": value, "x-amz-checksum-type": attributes.checksum_type}


def checksum_elements(attributes: Attributes, value: str, *, typed: bool = True) -> dict[str, str | None]:
    if not attributes.algorithm:
        return {}
    return {f"Checksum{attributes.algorithm}": value, "ChecksumType": attributes.checksum_type if typed else None}


def encryption_header(attributes: Attributes) -> dict[str, str]:
    return {"x-amz-server-side-encryption": "AES256"} if attributes.encrypted else {}
