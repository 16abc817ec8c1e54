"""Authenticates an S3 request and selects its operation."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable
from functools import partial
from typing import Any

from nova0.controller.api.aws import signing
from nova0.controller.api.aws.message import Message, Response, printable
from nova0.controller.api.aws.s3 import (
    buckets,
    cors,
    documents,
    downloads,
    forms,
    lists,
    multipart,
    objects,
    request_headers,
    settings,
)
from nova0.controller.api.aws.s3.body import UNSIGNED, Body
from nova0.controller.api.aws.s3.call import Call
from nova0.controller.auth.aws_policy.requester import GUEST
from nova0.controller.db.activity.subjects import Subject
from nova0.controller.errors import ApiError, AwsError
from nova0.controller.s3 import checksums, errors
from nova0.controller.s3.tables import BucketRow
from nova0.controller.services import Services

# Each operation is identified by its method and by the query parameter that names a subresource.
Operations = dict[tuple[str, str], Callable[[Call], Response]]
_ON_BUCKET: Operations = {
    ("PUT", ""): buckets.create,
    ("HEAD", ""): buckets.head,
    ("DELETE", ""): buckets.delete,
    ("GET", ""): lists.list_objects,
    ("GET", "versions"): lists.list_versions,
    ("GET", "uploads"): multipart.list_uploads,
    ("GET", "location"): buckets.get_location,
    ("GET", "acl"): buckets.get_acl,
    ("PUT", "acl"): buckets.put_acl,
    ("GET", "tagging"): buckets.get_tags,
    ("PUT", "tagging"): buckets.set_tags,
    ("DELETE", "tagging"): buckets.set_tags,
    ("POST", "delete"): objects.delete_many,
    ("GET", "policy"): settings.get_policy,
    ("PUT", "policy"): settings.put_policy,
    ("DELETE", "policy"): settings.delete_policy,
    ("GET", "policyStatus"): settings.get_policy_status,
    **{("GET", name): partial(settings.get, name) for name in settings.STORED},
    **{("PUT", name): partial(settings.put, name) for name in settings.STORED},
    **{("DELETE", name): partial(settings.delete, name) for name, kind in settings.STORED.items() if kind.missing},
    **{(verb, name): partial(settings.absent, name) for name in settings.ABSENT for verb in ("GET", "PUT", "DELETE")},
}
_ON_OBJECT: Operations = {
    ("GET", ""): downloads.get,
    ("HEAD", ""): downloads.get,
    ("PUT", ""): objects.put,
    ("DELETE", ""): objects.delete,
    ("GET", "attributes"): downloads.get_attributes,
    ("GET", "acl"): objects.get_acl,
    ("PUT", "acl"): objects.put_acl,
    ("GET", "tagging"): objects.get_tags,
    ("PUT", "tagging"): objects.set_tags,
    ("DELETE", "tagging"): objects.set_tags,
    ("POST", "uploads"): multipart.create,
    ("PUT", "uploadId"): multipart.put_part,
    ("GET", "uploadId"): multipart.list_parts,
    ("POST", "uploadId"): multipart.complete,
    ("DELETE", "uploadId"): multipart.abort,
}
_SUBRESOURCES = {name for _, name in (*_ON_BUCKET, *_ON_OBJECT) if name}
_UNSUPPORTED = (
    "default-storage-class",
    "metadataConfiguration",
    "metadataTable",
    "session",
)  # These must not list objects.
_OTHER_PARAMETERS = ("AWSAccessKeyId", "Signature", "Content-Length", "x-id", "versionId")
_RECORDED_METHODS = {"PUT": "update", "DELETE": "delete"}  # The activity log has buckets, but not their objects.
_CHECKSUM = "x-amz-checksum-"
_UNSIGNED_IN_V2 = {"encryption", "ownershipControls", "policyStatus", "publicAccessBlock"}
_CONTROL_TAGS = re.compile("/v20180820/tags/arn:[^:]*:s3:::([^/]+)")
_CODES = {400: "InvalidRequest", 403: "AccessDenied", 503: "ServiceUnavailable", 507: "InsufficientStorage"}
# The web UI has the same origin. The sandbox gives an uploaded page an opaque origin and disables its scripts.
_BROWSER_GUARDS = {"Content-Security-Policy": "sandbox", "X-Content-Type-Options": "nosniff"}


def serve(services: Services, environ: dict[str, Any], start_response: Callable[..., Any]) -> Iterable[bytes]:
    message = Message(services, environ)
    common = {"x-amz-request-id": message.request_id} | _BROWSER_GUARDS

    def start(status: str, headers: list[tuple[str, str]]) -> Any:
        return start_response(status, [*headers, *common.items()])

    def render_error(error: ApiError) -> Response:
        code = error.kind if isinstance(error, AwsError) else _CODES.get(error.code, "InternalError")
        content = {"Code": code, "Message": printable(error.message), "RequestId": message.request_id}
        response = documents.document("Error", content, namespace="", status=error.code)
        response.headers |= error.headers
        return response

    return message.respond(start, lambda: _handle(message, common), render_error)


def _handle(message: Message, common: dict[str, str]) -> Response:
    """Serve a request. The CORS headers are added to `common`, because an error response needs them too."""
    path, bucket = _decoded_path(message), message.environ["nova0.bucket"]
    headers = message.headers
    control = _CONTROL_TAGS.fullmatch(path) if "x-amz-account-id" in headers else None
    if control:
        bucket, key = control[1], ""
    elif bucket:
        key = path[1:]
    else:
        bucket, _, key = path[1:].partition("/")
    found = message.services.store.read_short(lambda: BucketRow.one("name", bucket))
    if found and not control and GUEST not in message.environ:  # An isolated guest must not read foreign rules.
        common |= cors.response_headers(message, found.settings.cors)
    if message.method == "OPTIONS":
        return cors.preflight(message, common)
    signature = _authenticate(message, message.environ["nova0.bucket"])
    call = Call(
        caller=message.caller,
        method=message.method,
        bucket=bucket,
        key=key,
        query=dict(message.query),
        headers=headers,
        body=Body(message.environ, headers, signature),
        found=found,
    )
    _check_headers(call)
    if not key and (verb := _RECORDED_METHODS.get("PUT" if control and call.method == "POST" else call.method)):
        setting = min(call.query.keys() & _SUBRESOURCES, default="tagging" if control else "")
        verb = "create" if verb == "update" and not setting else verb
        message.record(".".join(filter(None, ["bucket", setting, verb])), Subject("bucket", bucket, bucket))
    if control:
        return buckets.control_tags(call, [value for name, value in message.query if name == "tagKeys"])
    return _operation(message, call)(call)


def _decoded_path(message: Message) -> str:
    try:
        path: str = message.environ["PATH_INFO"].encode("latin-1").decode()
    except UnicodeError:
        path = "\0"
    if "\0" in path:
        raise AwsError("InvalidURI", "Couldn't parse the specified URI.")
    return path


def _authenticate(message: Message, bucket_in_host: str) -> signing.Signature | None:
    """Verify the signature, if any, and add the headers that a presigned URL has as parameters."""
    headers, query, signature = message.headers, dict(message.query), None
    sent, in_url = set(headers), _headers_in_url(message)
    headers |= in_url  # The signature can name them as headers.
    if signing.is_v4(message):
        payload = UNSIGNED if "X-Amz-Algorithm" in query else headers.get("x-amz-content-sha256")
        if payload is None:
            raise AwsError("InvalidRequest", "The header x-amz-content-sha256 is required.")
        signature = signing.verify_v4(message, query.get("X-Amz-Content-Sha256", payload))
        if signature.scope.split("/")[2] != "s3":
            raise signing.mismatch()
        # Otherwise, the holder of a presigned PUT could add x-amz-copy-source and copy any object of the signer.
        for name in sent - {*signature.header_names, "x-amz-content-sha256"}:
            if name.startswith("x-amz-"):
                raise AwsError("AccessDenied", f"The header {name} is not signed.", 403)
    if not signature and ("AWSAccessKeyId" in query or headers.get("authorization", "").startswith("AWS ")):
        signing.verify_s3_v2(message, bucket_in_host)
        if "AWSAccessKeyId" in query and query.keys() & _UNSIGNED_IN_V2:
            raise errors.denied("a presigned URL for this setting needs signature version 4")
    for name, value in in_url.items():
        # The JavaScript SDK adds the checksum of no bytes when it signs a URL without knowing the body.
        algorithm = name.removeprefix(_CHECKSUM).upper()
        if algorithm in checksums.ALGORITHMS and value == checksums.Checksum(algorithm).value():
            del headers[name]
    return signature


def _headers_in_url(message: Message) -> dict[str, str]:
    """Return the headers among the parameters. A content type or a checksum that was really sent has priority."""
    found, query = {}, dict(message.query)
    if "AWSAccessKeyId" in query:
        query.pop("Expires", None)  # It belongs to the signature.
    for name, value in request_headers.among(query).items():
        is_sent = name in message.headers and name.startswith(("content-type", _CHECKSUM))
        if not is_sent and (name.startswith("x-amz-") or message.method in ("PUT", "POST", "DELETE")):
            found[name] = value
    return found


def _check_headers(call: Call) -> None:
    request_headers.check(call.headers)
    # The web UI's content security policy trusts scripts of its own origin, so no object may be loaded as one.
    if call.headers.get("sec-fetch-site") == "same-origin" and call.headers.get("sec-fetch-dest", "").endswith(
        ("script", "worker", "worklet")
    ):
        raise errors.denied()
    call.check_owner("x-amz-expected-bucket-owner", call.bucket)


def _operation(message: Message, call: Call) -> Callable[[Call], Response]:
    name, *others = sorted(call.query.keys() & _SUBRESOURCES) or [""]
    if others:
        raise AwsError("InvalidArgument", f"The parameters {name} and {others[0]} conflict.")
    if call.version_id not in (None, "null") and (call.method, name) in (("PUT", ""), ("POST", "uploads")):
        raise AwsError("InvalidArgument", "This operation does not accept a version ID.")
    if not name:  # An unknown subresource must not be mistaken for a plain write or delete.
        for one in call.query:
            is_known = call.method in ("GET", "HEAD") and (call.query[one] or not call.key or one.isdigit())
            is_known = is_known or one in _OTHER_PARAMETERS or request_headers.is_header(one.lower())
            if not is_known or one in _UNSUPPORTED:
                raise errors.not_implemented(f"the subresource {one}")
    if not call.bucket and call.method == "GET":
        return buckets.list_all
    if call.bucket and (operation := (_ON_OBJECT if call.key else _ON_BUCKET).get((call.method, name))):
        return operation
    if call.bucket and call.method == "POST" and not (call.key or name):
        return partial(forms.post, message)
    raise AwsError("MethodNotAllowed", "The method is not allowed for this resource.", 405)
