"""Refuses the AWS services that nova0 lacks, in the client's protocol, so that its SDK shows the message."""

from __future__ import annotations

import json

from nova0.controller.api.aws.message import Message, Response
from nova0.controller.errors import AwsError

_REST_XML = ("cloudfront", "route53")
_CBOR = "rpc-v2-cbor"


def unsupported(message: Message, service: str) -> AwsError:
    action = f"the action {target(message)} of " if target(message) else ""
    return AwsError(
        "InvalidAction", f"nova0 does not support {action}the service {service}. It has EC2, S3, and IAM roles."
    )


def target(message: Message) -> str:
    """Return the action of a request in the JSON protocol, or "" for another protocol."""
    return message.headers.get("x-amz-target", "").rpartition(".")[2]


def uses_xml(message: Message, service: str) -> bool:
    is_form = message.headers.get("content-type", "").startswith("application/x-www-form-urlencoded")
    return is_form or service in _REST_XML or "&Action=" in f"&{message.environ.get('QUERY_STRING', '')}"


def error_response(message: Message, code: str, text: str, status: int) -> Response:
    """Return an error for the protocols JSON, REST-JSON and CBOR."""
    content, headers = {"__type": code, "message": text}, {"x-amzn-RequestId": message.request_id}
    if message.headers.get("smithy-protocol") == _CBOR:
        # This is a map of two pairs of strings, each with a 16-bit length (RFC 8949, section 3).
        strings = (one.encode() for pair in content.items() for one in pair)
        body = b"\xa2" + b"".join(b"\x79" + len(one).to_bytes(2) + one for one in strings)
        return Response(body, status, headers | {"Content-Type": "application/cbor", "smithy-protocol": _CBOR})
    return Response(
        json.dumps(content).encode(), status, headers | {"Content-Type": "application/json", "x-amzn-ErrorType": code}
    )
