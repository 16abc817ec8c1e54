"""The operations of multipart uploads."""

from __future__ import annotations

import re
from typing import Any

from msgspec import structs

from nova0.controller.api.aws.message import Response
from nova0.controller.api.aws.s3 import documents, views
from nova0.controller.api.aws.s3.call import COPY_SOURCE, Call
from nova0.controller.api.aws.s3.lists import encoded
from nova0.controller.api.aws.s3.objects import copy_source
from nova0.controller.errors import AwsError
from nova0.controller.formats.times import timestamp
from nova0.controller.numbers import whole
from nova0.controller.s3 import acls, checksums, errors, files, listing, uploads
from nova0.controller.s3.tables import BucketRow, UploadRow


def create(call: Call) -> Response:
    attributes = call.attributes()
    allowed = {"CRC64NVME": ["FULL_OBJECT"], **{name: ["COMPOSITE"] for name in checksums.HASHES}}.get(
        attributes.algorithm, ["COMPOSITE", "FULL_OBJECT"]
    )
    if (kind := call.headers.get("x-amz-checksum-type", allowed[0])) not in allowed:
        raise AwsError("InvalidRequest", f"The checksum type must be {' or '.join(allowed)} for this algorithm.")
    attributes = structs.replace(attributes, composite=bool(attributes.algorithm) and kind == "COMPOSITE")
    upload = uploads.create(call.caller, call.bucket, call.key, attributes, call.condition_keys())
    content = {"Bucket": call.bucket, "Key": call.key, "UploadId": upload.id}
    response = documents.document("InitiateMultipartUploadResult", content)
    response.headers |= views.encryption_header(upload.attributes) | views.abort_headers(call, upload)
    if attributes.algorithm:
        response.headers |= {"x-amz-checksum-algorithm": attributes.algorithm, "x-amz-checksum-type": kind}
    return response


def put_part(call: Call) -> Response:
    target, number = _target(call), call.number("partNumber", 0)
    target = target._replace(copy_source=call.condition_keys().get(f"s3:{COPY_SOURCE}", ""))
    attributes = uploads.get(call.caller, target).attributes
    if COPY_SOURCE not in call.headers:
        algorithm = call.body.algorithm or attributes.algorithm
        file = uploads.put_part(call.caller, target, number, call.body.content(), algorithm)
        checksum = {f"x-amz-checksum-{algorithm.lower()}": file.checksum} if algorithm else {}
        return Response(headers={"ETag": f'"{file.etag}"'} | checksum | views.encryption_header(attributes))
    with copy_source(call) as (source, reader):
        start, stop = _copied_range(call, source.size)
        content = files.Content(pieces=reader.read(start, stop), length=stop - start)
        file = uploads.put_part(call.caller, target, number, content, attributes.algorithm)
    sums = views.checksum_elements(attributes, file.checksum, typed=False)
    response = documents.document(
        "CopyPartResult", {"ETag": f'"{file.etag}"', "LastModified": timestamp(file.created_at), **sums}
    )
    response.headers |= views.encryption_header(attributes) | views.source_header(source)
    return response


def complete(call: Call) -> Response:
    tree = documents.parse(call.body.document(has_checksum=False), "CompleteMultipartUpload")
    listed = [
        uploads.Part(
            whole(one.findtext("PartNumber", "").strip()) or 0,
            one.findtext("ETag", "").strip().strip('"'),
            next((child.text or "" for child in one if child.tag.startswith("Checksum")), ""),
        )
        for one in tree.findall("Part")
    ]
    if not listed:
        raise errors.malformed("it must list at least one part")
    size = call.headers.get("x-amz-mp-object-size", "")
    expected = uploads.Expected(call.body.checksum, call.headers.get("x-amz-checksum-type", ""), size)
    row = uploads.complete(call.caller, _target(call), listed, call.check_write, expected)
    content = {
        "Location": views.location(call),
        "Bucket": call.bucket,
        "Key": call.key,
        "ETag": f'"{row.etag}"',
        **views.checksum_elements(row.attributes, row.checksum),
    }
    response = documents.document("CompleteMultipartUploadResult", content)
    response.headers |= views.write_headers(call, row)
    return response


def abort(call: Call) -> Response:
    uploads.abort(call.caller, _target(call))
    return Response(status=204)


def list_parts(call: Call) -> Response:
    upload, parts = uploads.parts(call.caller, _target(call))
    after, limit = call.number("part-number-marker", 0), min(call.number("max-parts", 1000), 1000)
    rest = [one for one in parts if one.number > after]
    content = {
        "Bucket": call.bucket,
        "Key": call.key,
        "UploadId": upload.id,
        **_describe(call.owner, upload),
        **views.part_page(rest, after, limit),
        "Part": [
            {"PartNumber": one.number, "LastModified": timestamp(one.created_at), "ETag": f'"{one.etag}"'}
            | {"Size": one.size, **views.checksum_elements(upload.attributes, one.checksum, typed=False)}
            for one in rest[:limit]
        ],
    }
    response = documents.document("ListPartsResult", content)
    response.headers |= views.abort_headers(call, upload)
    return response


def list_uploads(call: Call) -> Response:
    bucket, rows = uploads.unfinished(call.caller, call.bucket)
    prefix, delimiter = call.query.get("prefix", ""), call.query.get("delimiter", "")
    marker = call.query.get("key-marker", ""), call.query.get("upload-id-marker", "")
    limit = min(call.number("max-uploads", 1000), 1000)
    entries = {}  # The key is the position in the list. A common prefix has no upload ID.
    for row in (one for one in rows if one.key.startswith(prefix)):
        group = listing.common_prefix(row.key, prefix, delimiter)
        entries[(group, "") if group else (row.key, row.id)] = row
    rest = [one for one in entries if (one > marker if marker[1] else one[0] > marker[0])]
    shown = rest[:limit]
    content = {
        "Bucket": call.bucket,
        "Prefix": encoded(call, prefix) or None,
        "Delimiter": encoded(call, delimiter) or None,
        "EncodingType": call.query.get("encoding-type"),
        "KeyMarker": encoded(call, marker[0]),
        "UploadIdMarker": marker[1],
        "NextKeyMarker": encoded(call, shown[-1][0]) if shown else None,
        "NextUploadIdMarker": shown[-1][1] if shown else None,
        "MaxUploads": limit,
        "IsTruncated": len(rest) > limit,
        "CommonPrefixes": [{"Prefix": encoded(call, key)} for key, id in shown if not id],
        "Upload": [
            {"Key": encoded(call, key), "UploadId": id, "Initiated": timestamp(entries[key, id].created_at)}
            | _describe(bucket, entries[key, id])
            for key, id in shown
            if id
        ],
    }
    return documents.document("ListMultipartUploadsResult", content)


def _describe(bucket: BucketRow, upload: UploadRow) -> dict[str, Any]:
    owner = documents.owner(acls.owner(bucket, upload.attributes))
    initiator = documents.owner(upload.attributes.initiator or bucket.project_id)
    return {"Owner": owner, "Initiator": initiator, **views.storage_elements(upload.attributes)}


def _target(call: Call) -> uploads.Target:
    return uploads.Target(call.bucket, call.key, call.query["uploadId"])


def _copied_range(call: Call, size: int) -> tuple[int, int]:
    if (text := call.headers.get(f"{COPY_SOURCE}-range")) is None:
        return 0, size
    if not (found := re.fullmatch("bytes=([0-9]{1,19})-([0-9]{1,19})", text)) or int(found[1]) > int(found[2]):
        raise AwsError("InvalidArgument", "The copy range must have the form bytes=FIRST-LAST.")
    if int(found[2]) >= size:
        raise AwsError("InvalidRange", f"The copy range exceeds the source's size of {size} bytes.")
    return int(found[1]), int(found[2]) + 1
