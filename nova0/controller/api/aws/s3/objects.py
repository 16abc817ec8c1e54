"""The operations that store, copy, change and delete objects."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing, contextmanager
from urllib.parse import unquote

from msgspec import structs

from nova0.controller.api.aws.message import Response
from nova0.controller.api.aws.s3 import documents
from nova0.controller.api.aws.s3.call import Call, precondition_failed
from nova0.controller.api.aws.s3.downloads import checksum_elements, checksum_headers, encryption_header
from nova0.controller.errors import AwsError
from nova0.controller.formats.times import timestamp
from nova0.controller.s3 import access, buckets, files, objects
from nova0.controller.s3.tables import ObjectRow

COPY_SOURCE = "x-amz-copy-source"
MAX_DELETED_KEYS = 1000


def put(call: Call) -> Response:
    if COPY_SOURCE in call.headers:
        return _copy(call)
    row = objects.put(call.caller, call.bucket, call.key, call.body.content(), call.attributes(), call.check_write)
    headers = checksum_headers(row.attributes, row.checksum) | encryption_header(row.attributes)
    return Response(headers=headers | {"ETag": f'"{row.etag}"'})


def _copy(call: Call) -> Response:
    with copy_source(call) as (source, reader):
        attributes, old = call.attributes(), source.attributes
        if not _replaces(call, "x-amz-metadata-directive"):
            is_changed = attributes.encrypted or attributes.algorithm
            if (source.bucket, source.key) == (call.bucket, call.key) and not is_changed:
                raise AwsError("InvalidRequest", "Copying an object to itself must change its metadata or encryption.")
            attributes = structs.replace(attributes, headers=old.headers)
        if old.tags and not _replaces(call, "x-amz-tagging-directive"):
            buckets.get(call.caller, source.bucket)  # The tags of a public object are not public.
        if not _replaces(call, "x-amz-tagging-directive"):
            attributes = structs.replace(attributes, tags=old.tags)
        attributes = structs.replace(
            attributes, algorithm=attributes.algorithm or old.algorithm, encrypted=attributes.encrypted or old.encrypted
        )
        content = files.Content(pieces=reader.read(0, source.size), length=source.size)
        row = objects.put(call.caller, call.bucket, call.key, content, attributes, call.check_write)
    result = {"ETag": f'"{row.etag}"', "LastModified": timestamp(row.modified_at)}
    response = documents.document("CopyObjectResult", {**result, **checksum_elements(attributes, row.checksum)})
    response.headers |= encryption_header(attributes)
    return response


@contextmanager
def copy_source(call: Call) -> Iterator[tuple[ObjectRow, files.Reader]]:
    """Open the object that a copy reads, and apply the conditions on it."""
    path, _, query = call.headers[COPY_SOURCE].partition("?")
    bucket, _, key = unquote(path.encode("latin-1")).removeprefix("/").partition("/")
    if not key or "\0" in bucket + key or query not in ("", "versionId=null"):
        raise AwsError("InvalidArgument", "The copy source must have the form BUCKET/KEY.")
    row, reader = objects.open_for_reading(call.caller, bucket, key)
    with closing(reader):
        if not call.is_modified(row, f"{COPY_SOURCE}-"):
            raise precondition_failed()
        yield row, reader


def _replaces(call: Call, header: str) -> bool:
    if (directive := call.headers.get(header, "COPY")) not in ("COPY", "REPLACE"):
        raise AwsError("InvalidArgument", f"{header} must be COPY or REPLACE.")
    return directive == "REPLACE"


def delete(call: Call) -> Response:
    objects.delete(call.caller, call.bucket, [call.key], call.check_write)
    return Response(status=204)


def delete_many(call: Call) -> Response:
    buckets.get(call.caller, call.bucket, access.DELETE)
    tree = call.document("Delete")
    listed = [{child.tag: child.text or "" for child in one} for one in tree.findall("Object")]
    if not 0 < len(listed) <= MAX_DELETED_KEYS or not all(one.get("Key") for one in listed):
        raise documents.malformed(f"it must list 1 to {MAX_DELETED_KEYS} keys")
    for name in {name for one in listed for name in one} - {"Key", "VersionId"}:
        raise documents.not_implemented(f"the condition {name} in DeleteObjects")
    deleted = [one for one in listed if one.get("VersionId", "null") in ("", "null")]
    objects.delete(call.caller, call.bucket, [one["Key"] for one in deleted])
    failure = {"Code": "NoSuchVersion", "Message": "The specified version does not exist."}
    content = {
        "Deleted": None if tree.findtext("Quiet") == "true" else deleted,
        "Error": [one | failure for one in listed if one.get("VersionId", "null") not in ("", "null")],
    }
    return documents.document("DeleteResult", content)


def get_acl(call: Call) -> Response:
    project_id = buckets.get(call.caller, call.bucket).project_id
    return documents.acl(project_id, objects.get(call.caller, call.bucket, call.key).attributes.public)


def put_acl(call: Call) -> Response:
    project_id = buckets.get(call.caller, call.bucket, access.WRITE).project_id
    objects.update(call.caller, call.bucket, call.key, public=call.new_acl(project_id))
    return Response()


def get_tags(call: Call) -> Response:
    tags = objects.get(call.caller, call.bucket, call.key).attributes.tags
    return documents.document("Tagging", {"TagSet": documents.tag_set(tags)})


def set_tags(call: Call) -> Response:
    tags = documents.read_tags(call.document("Tagging")) if call.method == "PUT" else {}
    objects.update(call.caller, call.bucket, call.key, tags=tags)
    return Response(status=200 if call.method == "PUT" else 204)
