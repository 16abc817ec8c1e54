"""Verifies the signature of a form, and enforces the conditions of its policy."""

from __future__ import annotations

import base64
import json
import time
from typing import Any

from nova0.controller.api.aws import signing
from nova0.controller.api.aws.message import Message
from nova0.controller.errors import AwsError
from nova0.controller.formats.times import seconds_of
from nova0.controller.identity import signatures
from nova0.controller.numbers import whole
from nova0.controller.s3 import errors, objects

_V4_FIELDS = {"policy", "x-amz-algorithm", "x-amz-credential", "x-amz-date", "x-amz-signature"}
_V2_FIELDS = {"policy", "awsaccesskeyid", "signature"}


def enforce(message: Message, fields: dict[str, str]) -> tuple[int, int]:
    """Authenticate the message if the form is signed, and return the least and the greatest size of its file."""
    least, greatest = 0, objects.MAX_FILE_BYTES
    if not fields.keys() & (_V4_FIELDS | _V2_FIELDS):
        return least, greatest
    _authenticate(message, fields)
    covered = {*_V2_FIELDS, "x-amz-signature"}
    for condition in _conditions(fields["policy"]):
        match condition:
            case [str(operator), str(low), str(high)] if operator.lower() == "content-length-range":
                least, greatest = max(least, _size(low)), min(greatest, _size(high))
            case [str(operator), str(name), str(value)] if name.startswith("$"):
                covered.add(name := name[1:].lower())
                _compare(operator.lower(), name, fields.get(name, ""), value)
            case _:
                raise _invalid("a condition has an unknown form")
    for name in sorted(fields.keys() - covered):
        if not name.startswith("x-ignore-"):
            raise errors.denied(f"the form's policy has no condition for the field {name}")
    return least, greatest


def _authenticate(message: Message, fields: dict[str, str]) -> None:
    is_v4 = "awsaccesskeyid" not in fields
    for name in sorted((_V4_FIELDS if is_v4 else _V2_FIELDS) - fields.keys()):
        raise AwsError("InvalidArgument", f"A signed form needs the field {name} before its file.")
    policy, token = fields["policy"], fields.get("x-amz-security-token", "")
    if not is_v4:
        access, given = fields["awsaccesskeyid"], fields["signature"]
        signing.authenticate(message, access, given, lambda key: [signatures.sign_v2(key, policy, "sha1")], token)
        return
    access, *parts = fields["x-amz-credential"].rsplit("/", 4)
    if fields["x-amz-algorithm"] != signing.V4 or parts[2:] != ["s3", "aws4_request"]:
        raise AwsError("InvalidArgument", "The field x-amz-algorithm or x-amz-credential is invalid.")
    scope, given = "/".join(parts), fields["x-amz-signature"]
    signing.authenticate(message, access, given, lambda key: [signatures.sign_v4(key, scope, policy)], token)


def _conditions(encoded: str) -> list[Any]:
    """Return the conditions of a policy that has not expired, with exact matches converted to the list form."""
    try:
        policy = json.loads(base64.b64decode(encoded), parse_int=str)
        expiration, conditions = policy["expiration"], policy["conditions"]
        expires_at = seconds_of(expiration)
    except (ValueError, KeyError, TypeError, OverflowError, RecursionError):
        raise _invalid("it must be JSON in base64, with an expiration and conditions") from None
    if len(policy) > 2 or "T" not in expiration or not isinstance(conditions, list):
        raise _invalid("it must have only an expiration in ISO 8601 and a list of conditions")
    if expires_at < time.time():
        raise errors.denied("the form's policy has expired")
    found: list[Any] = []
    for one in conditions:
        found += [["eq", f"${name}", value] for name, value in one.items()] if one and isinstance(one, dict) else [one]
    return found


def _compare(operator: str, name: str, actual: str, wanted: str) -> None:
    if operator not in ("eq", "starts-with"):
        raise _invalid(f"the operator {operator} is unknown")
    # A browser uses the last of several content types, so each of them must meet the condition.
    values = [one.strip() for one in actual.split(",")] if name == "content-type" else [actual]
    if not (actual == wanted if operator == "eq" else all(one.startswith(wanted) for one in values)):
        raise errors.denied(f"the form does not meet the condition {json.dumps([operator, f'${name}', wanted])}")


def _size(text: str) -> int:
    if (size := whole(text, most=2**63)) is None:
        raise _invalid("the limits of content-length-range must be non-negative integers")
    return size


def _invalid(reason: str) -> AwsError:
    return AwsError("InvalidPolicyDocument", f"The form's policy is invalid: {reason}.")
