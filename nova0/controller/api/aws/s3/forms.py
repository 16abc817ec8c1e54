"""Stores the file of an HTML form. The fields of the form take the place of PutObject's headers."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from dataclasses import replace
from urllib.parse import urlencode

from nova0.controller.api.aws.message import Message, Response
from nova0.controller.api.aws.s3 import documents, form_policy, request_headers, views
from nova0.controller.api.aws.s3.body import Body
from nova0.controller.api.aws.s3.call import Call
from nova0.controller.api.aws.s3.form_data import MAX_FIELD_BYTES, Form
from nova0.controller.errors import AwsError
from nova0.controller.s3 import files, objects
from nova0.controller.s3.spec import MAX_KEY_BYTES
from nova0.controller.s3.tables import ObjectRow


def post(message: Message, call: Call) -> Response:
    body = call.body.content()
    form = Form(call.headers.get("content-type", ""), iter(body.pieces))
    if len(form.filename) > MAX_KEY_BYTES:
        raise AwsError("KeyTooLongError", f"A file name can have at most {MAX_KEY_BYTES} bytes.")
    fields = {name: value.replace("${filename}", form.filename) for name, value in form.fields.items()}
    if sum(map(len, fields.values())) > MAX_FIELD_BYTES:
        raise AwsError("MaxPostPreDataLengthExceededError", "The fields are too long after inserting the file name.")
    if not fields.get("key"):
        raise AwsError("InvalidArgument", "The form needs the field key before its file.")
    least, greatest = form_policy.enforce(message, fields | {"bucket": call.bucket})
    headers = _headers(fields)
    call = replace(call, caller=message.caller, key=fields["key"], headers=headers, body=Body({}, headers, None))
    content = files.Content(
        pieces=_within(form.file(), least, greatest),
        length=max(0, body.length - 3 * MAX_FIELD_BYTES),
        verify=call.body.verify_file,
    )
    row = objects.put(call.caller, call.bucket, call.key, content, call.attributes(), keys=call.condition_keys())
    response = _response(call, fields, row)
    response.headers = {"Location": views.location(call), "ETag": f'"{row.etag}"'} | response.headers
    response.headers |= views.write_headers(call, row) | views.checksum_headers(row.attributes, row.checksum)
    return response


def _headers(fields: dict[str, str]) -> dict[str, str]:
    given = {"x-amz-acl" if name == "acl" else name: value for name, value in fields.items() if value}
    if tagging := fields.get("tagging"):
        given["x-amz-tagging"] = urlencode(documents.read_tags(documents.parse(tagging.encode(), "Tagging")))
    headers = request_headers.among(given)
    request_headers.check(headers)
    headers.pop("x-amz-copy-source", None)  # A form copies nothing, so it must not meet a policy's condition on this.
    return headers


def _within(pieces: Iterable[bytes], least: int, greatest: int) -> Iterator[bytes]:
    size = 0
    for piece in pieces:
        if (size := size + len(piece)) > greatest:
            raise AwsError("EntityTooLarge", f"The file can have at most {greatest} bytes.")
        yield piece
    if size < least:
        raise AwsError("EntityTooSmall", f"The file must have at least {least} bytes.")


def _response(call: Call, fields: dict[str, str], row: ObjectRow) -> Response:
    result = {"Bucket": row.bucket, "Key": row.key, "ETag": f'"{row.etag}"'}
    target = fields.get("success_action_redirect") or fields.get("redirect", "")
    if re.fullmatch("https?://[!-~]+", target):  # Like S3, this ignores a URL that it cannot use.
        url, mark, fragment = target.partition("#")
        query = urlencode({name.lower(): value for name, value in result.items()})
        return Response(status=303, headers={"Location": f"{url}{'&' if '?' in url else '?'}{query}{mark}{fragment}"})
    if (status := fields.get("success_action_status")) == "201":
        return documents.document("PostResponse", {"Location": views.location(call)} | result, namespace="", status=201)
    return Response(status=200 if status == "200" else 204)
