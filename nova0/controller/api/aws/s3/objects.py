"""The operations that store, copy, change and delete objects."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing, contextmanager
from email.utils import formatdate
from functools import partial
from typing import Any

from msgspec import structs

from nova0.controller.api.aws.message import Response
from nova0.controller.api.aws.s3 import documents, views
from nova0.controller.api.aws.s3.call import COPY_SOURCE, Call, has_etag, precondition_failed
from nova0.controller.errors import AwsError
from nova0.controller.formats.times import timestamp
from nova0.controller.s3 import access, errors, files, objects
from nova0.controller.s3.tables import ObjectRow

MAX_DELETED_KEYS = 1000
# Each condition of a deletion is an element in DeleteObjects, and a header in DeleteObject.
_CONDITIONS = {
    "ETag": "if-match",
    "Size": "x-amz-if-match-size",
    "LastModifiedTime": "x-amz-if-match-last-modified-time",
}


def put(call: Call) -> Response:
    if COPY_SOURCE in call.headers:
        return _copy(call)
    content, attributes = call.body.content(), call.attributes()
    row = objects.put(call.caller, call.bucket, call.key, content, attributes, call.check_write, call.condition_keys())
    headers = views.checksum_headers(row.attributes, row.checksum) | views.write_headers(call, row)
    return Response(headers=headers | {"ETag": f'"{row.etag}"'})


def _copy(call: Call) -> Response:
    with copy_source(call) as (source, reader):
        attributes, old = call.attributes(), source.attributes
        version_id = call.source()[2]
        if not _replaces(call, "x-amz-metadata-directive"):
            is_encrypted = attributes.encrypted or call.settings.encryption
            is_changed = is_encrypted or attributes.algorithm or version_id or "x-amz-storage-class" in call.headers
            if (source.bucket, source.key) == (call.bucket, call.key) and not is_changed:
                raise AwsError("InvalidRequest", "Copying an object to itself must change its metadata or encryption.")
            attributes = structs.replace(attributes, headers=old.headers)
        if old.tags and not _replaces(call, "x-amz-tagging-directive"):
            objects.get(call.caller, source.bucket, source.key, version_id, "GetObjectTagging")
        if not _replaces(call, "x-amz-tagging-directive"):
            attributes = structs.replace(attributes, tags=old.tags)
        attributes = structs.replace(
            attributes, algorithm=attributes.algorithm or old.algorithm, encrypted=attributes.encrypted or old.encrypted
        )
        content = files.Content(pieces=reader.read(0, source.size), length=source.size)
        row = objects.put(
            call.caller, call.bucket, call.key, content, attributes, call.check_write, call.condition_keys()
        )
    result = {"ETag": f'"{row.etag}"', "LastModified": timestamp(row.modified_at)}
    response = documents.document("CopyObjectResult", {**result, **views.checksum_elements(attributes, row.checksum)})
    response.headers |= views.write_headers(call, row) | views.source_header(source)
    return response


@contextmanager
def copy_source(call: Call) -> Iterator[tuple[ObjectRow, files.Reader]]:
    """Open the object that a copy reads, and apply the conditions on it."""
    bucket, key, version_id = call.source()
    call.check_owner("x-amz-source-expected-bucket-owner", bucket)
    try:
        row, reader = objects.open_for_reading(call.caller, bucket, key, version_id)
    except AwsError as error:
        raise (AwsError("InvalidRequest", error.message) if error.kind == "MethodNotAllowed" else error) from None
    with closing(reader):
        if not call.is_modified(row, f"{COPY_SOURCE}-"):
            raise precondition_failed()
        yield row, reader


def _replaces(call: Call, header: str) -> bool:
    if (directive := call.headers.get(header, "COPY")) not in ("COPY", "REPLACE"):
        raise AwsError("InvalidArgument", f"{header} must be COPY or REPLACE.")
    return directive == "REPLACE"


def delete(call: Call) -> Response:
    def check(row: ObjectRow | None) -> None:
        call.check_write(row)
        _check_conditions({name: call.headers[one] for name, one in _CONDITIONS.items() if one in call.headers}, row)

    marker = objects.delete(call.caller, call.bucket, objects.Deletion(call.key, call.version_id, check))
    if marker:
        return Response(status=204, headers={"x-amz-delete-marker": "true", "x-amz-version-id": marker.version_id})
    return Response(status=204, headers={"x-amz-version-id": call.version_id} if call.version_id else {})


def delete_many(call: Call) -> Response:
    access.check_may_delete_some(call.caller, call.owner)
    tree = call.document("Delete")
    listed = [{child.tag: child.text or "" for child in one} for one in tree.findall("Object")]
    if not 0 < len(listed) <= MAX_DELETED_KEYS or not all(one.get("Key") for one in listed):
        raise errors.malformed(f"it must list 1 to {MAX_DELETED_KEYS} keys")
    for name in {name for one in listed for name in one} - {"Key", "VersionId", *_CONDITIONS}:
        raise errors.not_implemented(f"the condition {name} in DeleteObjects")
    deletions = [
        objects.Deletion(one["Key"], one.get("VersionId") or None, partial(_check_conditions, one)) for one in listed
    ]
    content: dict[str, list[dict[str, Any]]] = {"Deleted": [], "Error": []}
    for deletion, result in zip(deletions, objects.delete_many(call.caller, call.bucket, deletions), strict=True):
        entry = {"Key": deletion.key, "VersionId": deletion.version_id}
        if isinstance(result, AwsError):
            content["Error"].append(entry | {"Code": result.kind, "Message": result.message})
        else:
            marker = {"DeleteMarker": "true", "DeleteMarkerVersionId": result.version_id} if result else {}
            content["Deleted"].append(entry | marker)
    return documents.document("DeleteResult", content | ({"Deleted": []} if tree.findtext("Quiet") == "true" else {}))


def _check_conditions(wanted: dict[str, str], row: ObjectRow | None) -> None:
    if row is None:
        return
    actual = {"Size": str(row.size), "LastModifiedTime": formatdate(row.modified_at, usegmt=True)}
    differs = any(wanted.get(name, value) != value for name, value in actual.items())
    if differs or ("ETag" in wanted and not has_etag(row, wanted["ETag"])):
        raise precondition_failed()


def get_acl(call: Call) -> Response:
    row = objects.get(call.caller, call.bucket, call.key, call.version_id, "GetObjectAcl")
    return documents.acl(call.owner, row.attributes)


def put_acl(call: Call) -> Response:
    target = call.caller, call.bucket, call.key, call.version_id, "PutObjectAcl"
    acl = call.new_acl(objects.get(*target, call.condition_keys()).attributes)
    return Response(headers=views.version_header(call, objects.update(*target, {"s3:x-amz-acl": acl}, acl=acl)))


def get_tags(call: Call) -> Response:
    row = objects.get(call.caller, call.bucket, call.key, call.version_id, "GetObjectTagging")
    response = documents.document("Tagging", {"TagSet": documents.tag_set(row.attributes.tags)})
    response.headers |= views.version_header(call, row)
    return response


def set_tags(call: Call) -> Response:
    tags = documents.read_tags(call.document("Tagging")) if call.method == "PUT" else {}
    action = f"{call.method.title()}ObjectTagging"
    row = objects.update(call.caller, call.bucket, call.key, call.version_id, action, objects.tag_keys(tags), tags=tags)
    return Response(status=200 if call.method == "PUT" else 204, headers=views.version_header(call, row))
