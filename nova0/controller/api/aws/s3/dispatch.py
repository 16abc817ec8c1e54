"""Authenticates an S3 request and selects its operation."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable
from typing import Any

from nova0.controller.api.aws import signing
from nova0.controller.api.aws.message import Message, Response, printable
from nova0.controller.api.aws.s3 import buckets, documents, downloads, lists, multipart, objects
from nova0.controller.api.aws.s3.body import UNSIGNED, Body
from nova0.controller.api.aws.s3.call import Call
from nova0.controller.errors import ApiError, AwsError
from nova0.controller.identity import signers
from nova0.controller.s3 import access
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
_SETTINGS = {*buckets.MISSING_SETTINGS, *buckets.EMPTY_SETTINGS}
_SUBRESOURCES = {name for _, name in (*_ON_BUCKET, *_ON_OBJECT)} | _SETTINGS
_AUTHENTICATION = ("AWSAccessKeyId", "Signature", "Expires", "content-type", "content-md5", "x-id", "versionId")
_V4_PARAMETERS = {
    f"x-amz-{one}" for one in ("algorithm", "credential", "date", "expires", "signedheaders", "signature")
}
# A header that begins like a key of this table asks for a missing feature, unless it has one of the listed values.
_RESTRICTED_HEADERS: dict[str, tuple[str, ...]] = {
    "x-amz-bucket-object-lock-enabled": ("false",),
    "x-amz-copy-source-server-side-encryption": (),
    "x-amz-grant-": (),
    "x-amz-if-match-": (),
    "x-amz-object-lock-": (),
    "x-amz-object-ownership": ("bucketownerpreferred", "objectwriter"),
    "x-amz-server-side-encryption-": ("false",),
    "x-amz-server-side-encryption": ("aes256", "false"),
    "x-amz-source-expected-bucket-owner": (),
    "x-amz-storage-class": ("standard",),
    "x-amz-website-redirect-location": (),
    "x-amz-write-offset-bytes": (),
}
_CONTROL_TAGS = re.compile("/v20180820/tags/arn:[^:]*:s3:::([^/]+)")
_CODES = {400: "InvalidRequest", 403: "AccessDenied", 503: "ServiceUnavailable", 507: "InsufficientStorage"}
# The web UI has the same origin. The sandbox gives an uploaded page an opaque origin and disables its scripts.
_BROWSER_GUARDS = {"Content-Security-Policy": "sandbox", "X-Content-Type-Options": "nosniff"}


def serve(services: Services, environ: dict[str, Any], start_response: Callable[..., Any]) -> Iterable[bytes]:
    message = Message(services, environ)

    def start(status: str, headers: list[tuple[str, str]]) -> Any:
        return start_response(status, [*headers, ("x-amz-request-id", message.request_id), *_BROWSER_GUARDS.items()])

    def render_error(error: ApiError) -> Response:
        code = error.kind if isinstance(error, AwsError) else _CODES.get(error.code, "InternalError")
        content = {"Code": code, "Message": printable(error.message), "RequestId": message.request_id}
        return documents.document("Error", content, namespace="", status=error.code)

    return message.respond(start, lambda: _handle(message), render_error)


def _handle(message: Message) -> Response:
    path, bucket = _decoded_path(message), message.environ["nova0.bucket"]
    signature = _authenticate(message, bucket)
    headers = message.headers
    control = _CONTROL_TAGS.fullmatch(path) if "x-amz-account-id" in headers else None
    if control:
        bucket, key = control[1], ""
    elif bucket:
        key = path[1:]
    else:
        bucket, _, key = path[1:].partition("/")
    call = Call(
        caller=message.caller,
        method=message.method,
        bucket=bucket,
        key=key,
        query=dict(message.query),
        headers=headers,
        body=Body(message, signature),
    )
    _check_headers(call)
    if control:
        return buckets.control_tags(call, [value for name, value in message.query if name == "tagKeys"])
    return _operation(call)(call)


def _decoded_path(message: Message) -> str:
    try:
        path: str = message.environ["PATH_INFO"].encode("latin-1").decode()
    except UnicodeError:
        path = "\0"
    if "\0" in path:
        raise AwsError("InvalidURI", "Couldn't parse the specified URI.")
    return path


def _authenticate(message: Message, bucket_in_host: str) -> signing.Signature | None:
    """Verify the signature, if any, and add the x-amz parameters of a presigned URL to the headers."""
    headers, query, signature = message.headers, dict(message.query), None
    if signing.is_v4(message):
        payload = UNSIGNED if "X-Amz-Algorithm" in query else headers.get("x-amz-content-sha256")
        if payload is None:
            raise AwsError("InvalidRequest", "The header x-amz-content-sha256 is required.")
        signature = signing.verify_v4(message, query.get("X-Amz-Content-Sha256", payload))
        if signature.scope.split("/")[2] != "s3":
            raise signing.mismatch()
        # Otherwise, the holder of a presigned PUT could add x-amz-copy-source and copy any object of the signer.
        for name in headers.keys() - {*signature.header_names, "x-amz-content-sha256"}:
            if name.startswith("x-amz-"):
                raise AwsError("AccessDenied", f"The header {name} is not signed.", 403)
    for name, value in query.items():
        if re.fullmatch("x-amz-[a-z0-9_.-]+", name := name.lower()) and name not in _V4_PARAMETERS:
            if not value.isprintable():
                raise AwsError("InvalidArgument", f"{name} contains a control character.")
            headers[name] = value.encode().decode("latin-1")
    if not signature and ("AWSAccessKeyId" in query or headers.get("authorization", "").startswith("AWS ")):
        signing.verify_s3_v2(message, bucket_in_host)
    return signature


def _check_headers(call: Call) -> None:
    for name, value in call.headers.items():
        allowed = next((values for prefix, values in _RESTRICTED_HEADERS.items() if name.startswith(prefix)), None)
        if allowed is not None and value.lower() not in ("", *allowed):
            raise documents.not_implemented(f"this value of the header {name}")
    # The web UI's content security policy trusts scripts of its own origin, so no object may be loaded as one.
    if call.headers.get("sec-fetch-site") == "same-origin" and call.headers.get("sec-fetch-dest", "").endswith(
        ("script", "worker", "worklet")
    ):
        raise access.denied()
    if call.query.get("versionId", "null") != "null":
        raise AwsError("InvalidArgument", "The version ID is invalid, because buckets have no versioning.")
    if call.bucket and (expected := call.headers.get("x-amz-expected-bucket-owner")):
        project_id = call.caller.store.read(lambda: access.find(call.bucket)).project_id
        if expected not in (project_id, signers.account_id(project_id)):
            raise access.denied()


def _operation(call: Call) -> Callable[[Call], Response]:
    name = next((one for one in call.query if one and one in _SUBRESOURCES), "")
    if not name:  # An unknown subresource must not be mistaken for a plain write or delete.
        for one in call.query.keys() - _AUTHENTICATION:
            is_known = call.method in ("GET", "HEAD") and (call.query[one] or not call.key or one.isdigit())
            if not is_known and not one.lower().startswith("x-amz-"):
                raise documents.not_implemented(f"the subresource {one}")
    if not call.bucket and call.method == "GET":
        return buckets.list_all
    if call.bucket and not call.key and name in _SETTINGS:
        return lambda call: buckets.unsupported_setting(call, name)
    if call.bucket and (operation := (_ON_OBJECT if call.key else _ON_BUCKET).get((call.method, name))):
        return operation
    if call.method == "OPTIONS":
        raise AwsError("BadRequest", "nova0 does not support CORS.")
    if call.method == "POST" and not name:
        raise documents.not_implemented("uploads from HTML forms")
    raise AwsError("MethodNotAllowed", "The method is not allowed for this resource.", 405)
