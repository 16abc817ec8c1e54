"""Whether a request was signed with an EC2 key: AWS's signature versions 2 and 4, and those of S3.

Source: the AWS General Reference, "Signing AWS API requests". The request comes as another service has received it.
"""

from __future__ import annotations

import base64
import datetime
import hashlib
import hmac
import re
import time
from functools import lru_cache
from urllib.parse import quote

import msgspec

FRESH_S = 15 * 60  # between the time that a request names and ours
_V4 = "AWS4-HMAC-SHA256"
V2_DIGESTS = {"HmacSHA256": "sha256", "HmacSHA1": "sha1"}


class Signed(msgspec.Struct, kw_only=True):
    """A request to an EC2 API. `body_hash`: the SHA-256 of its body, in hex."""

    access: str
    signature: str
    host: str = ""
    verb: str = "GET"
    path: str = "/"
    params: dict[str, str] = {}
    headers: dict[str, str] = {}
    body_hash: str = ""


def is_ec2(request: Signed, secret: str) -> bool:
    """False also for one that is stale, names no time, or can't be read."""
    try:
        expected = _v2(request, secret) if request.params.get("SignatureVersion") == "2" else _v4(request, secret)
    except (KeyError, ValueError):
        return False
    return hmac.compare_digest(expected.encode(), request.signature.encode())


def is_s3(encoded: str, signature: str, secret: str) -> bool:
    """`encoded`: the string to sign, in URL-safe base64. Its age is for the S3 server to judge."""
    try:
        text = base64.urlsafe_b64decode(encoded).decode()
        if text.startswith(_V4 + "\n"):
            _, _, scope, _ = text.split("\n")
            if scope.split("/")[2:] != ["s3", "aws4_request"]:
                return False
            expected = sign_v4(secret, scope, text)
        else:
            expected = sign_v2(secret, text, "sha1")
    except ValueError:
        return False
    return hmac.compare_digest(expected.encode(), signature.encode())


def _v2(request: Signed, secret: str) -> str:
    params = request.params
    if "Timestamp" in params:
        _check_age(params["Timestamp"])
    elif seconds(params["Expires"]) < time.time():
        raise ValueError("expired")
    text = "\n".join((request.verb, request.host.lower(), request.path, canonical_query(params, without="Signature")))
    return sign_v2(secret, text, V2_DIGESTS[params["SignatureMethod"]])


def _v4(request: Signed, secret: str) -> str:
    headers = {name.lower(): " ".join(value.split()) for name, value in request.headers.items()}
    if headers.get("authorization", "").startswith(_V4):
        named = dict(re.findall(r"\b(Credential|SignedHeaders)=([^, ]+)", headers["authorization"]))
        moment, query = (
            headers["x-amz-date"],
            {} if request.verb == "POST" else request.params,
        )  # then they are its body
    else:
        named = {name.removeprefix("X-Amz-"): value for name, value in request.params.items()}
        moment, query = named["Date"], request.params
    _check_age(moment)
    scope, names = named["Credential"].partition("/")[2], named["SignedHeaders"]
    if len(set(names.split(";"))) != len(names.split(";")):
        raise ValueError("a header is listed twice")
    signed_headers = "".join(f"{name}:{headers[name]}\n" for name in names.split(";"))
    canonical = (
        request.verb,
        request.path,
        canonical_query(query, "X-Amz-Signature"),
        signed_headers,
        names,
        request.body_hash,
    )
    digest = hashlib.sha256("\n".join(canonical).encode()).hexdigest()
    return sign_v4(secret, scope, "\n".join((_V4, moment, scope, digest)))


def sign_v4(secret: str, scope: str, text: str) -> str:
    """`scope`: day/region/service/aws4_request."""
    return hmac.digest(_signing_key(secret, scope), text.encode(), "sha256").hex()


@lru_cache(64)
def _signing_key(secret: str, scope: str) -> bytes:
    key = f"AWS4{secret}".encode()
    for part in scope.split("/", 3):
        key = hmac.digest(key, part.encode(), "sha256")
    return key


def sign_v2(secret: str, text: str, digest: str) -> str:
    return base64.b64encode(hmac.digest(secret.encode(), text.encode(), digest)).decode()


def canonical_query(params: dict[str, str], without: str) -> str:
    pairs = (pair for pair in sorted(params.items()) if pair[0] != without)
    return "&".join(f"{quote(name, safe='')}={quote(value, safe='')}" for name, value in pairs)


def seconds(moment: str) -> float:
    read = datetime.datetime.fromisoformat(moment)
    return (read if read.tzinfo else read.replace(tzinfo=datetime.UTC)).timestamp()


def _check_age(moment: str) -> None:
    if abs(seconds(moment) - time.time()) > FRESH_S:
        raise ValueError("stale")
