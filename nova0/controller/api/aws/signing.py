"""Verifies signature versions 4 and 2, in headers and in presigned URLs.

The errors have the codes of S3. The Query API translates them.
"""

from __future__ import annotations

import hashlib
import hmac
import re
import time
from collections.abc import Callable
from datetime import datetime
from email.utils import parsedate_to_datetime
from typing import NamedTuple
from urllib.parse import quote

from nova0.controller.api.aws.message import Message
from nova0.controller.auth.aws_policy.requester import GUEST
from nova0.controller.errors import ApiError, AwsError
from nova0.controller.identity import signatures, signers
from nova0.controller.numbers import whole

V4 = "AWS4-HMAC-SHA256"
MAX_EXPIRES_S = 7 * 86_400
_MOMENT = re.compile("[0-9]{8}T[0-9]{6}Z")
_BLANKS = re.compile("[ \t]+")
# Version 2 signs these query parameters of an S3 request, and those that begin with "response-".
_SUBRESOURCES = frozenset(
    [
        "accelerate",
        "acl",
        "analytics",
        "cors",
        "delete",
        "inventory",
        "lifecycle",
        "location",
        "logging",
        "metrics",
        "notification",
        "object-lock",
        "partNumber",
        "policy",
        "replication",
        "requestPayment",
        "restore",
        "select",
        "select-type",
        "tagging",
        "torrent",
        "uploadId",
        "uploads",
        "versionId",
        "versioning",
        "versions",
        "website",
    ]
)


class Signature(NamedTuple):
    """A verified version 4 signature, with the values that the signatures of a streamed body are derived from."""

    value: str
    secret: str
    moment: str
    scope: str  # DAY/REGION/SERVICE/aws4_request
    header_names: list[str]

    def following(self, kind: str, *digests: str) -> Signature:
        """Return the signature of the next chunk or of the trailer."""
        text = "\n".join((f"{V4}-{kind}", self.moment, self.scope, self.value, *digests))
        return self._replace(value=signatures.sign_v4(self.secret, self.scope, text))


def is_v4(message: Message) -> bool:
    return message.headers.get("authorization", "").startswith(V4) or ("X-Amz-Algorithm", V4) in message.query


def verify_v4(message: Message, payload_hash: str) -> Signature:
    """Authenticate the message. `payload_hash` is the last line of the canonical request."""
    headers, query = message.headers, dict(message.query)
    try:
        if "X-Amz-Algorithm" in query:
            fields = {name.removeprefix("X-Amz-"): value for name, value in query.items()}
        else:
            fields = dict(re.findall(r"\b(Credential|SignedHeaders|Signature)=([^, ]+)", headers["authorization"]))
            fields["Date"] = headers.get("x-amz-date") or f"{parsedate_to_datetime(headers['date']):%Y%m%dT%H%M%SZ}"
        access, day, region, service, _ = fields["Credential"].rsplit("/", 4)
        names, moment, given = fields["SignedHeaders"].split(";"), fields["Date"], fields["Signature"]
        signed_at = datetime.fromisoformat(moment).timestamp() if _MOMENT.fullmatch(moment) else None
        if signed_at is None or "host" not in names or len(set(names)) < len(names) or day != moment[:8]:
            raise ValueError
    except (KeyError, ValueError):
        raise AwsError("AuthorizationHeaderMalformed", "The signature's fields are incomplete or invalid.") from None
    if "Expires" in fields:
        _check_age(max(signed_at, time.time()))
        _check_expiry(signed_at + (whole(fields["Expires"], most=MAX_EXPIRES_S) or -MAX_EXPIRES_S))
    else:
        _check_age(signed_at)
    pairs = sorted((quote(name, ""), quote(value, "")) for name, value in message.query if name != "X-Amz-Signature")
    canonical = (
        message.method,
        _path(message),
        "&".join(map("=".join, pairs)),
        "".join(name + ":" + _BLANKS.sub(" ", headers.get(name, "")) + "\n" for name in names),
        ";".join(names),
        payload_hash,
    )
    scope = f"{day}/{region}/{service}/aws4_request"
    digest = hashlib.sha256("\n".join(canonical).encode("latin-1", "replace")).hexdigest()
    text = "\n".join((V4, moment, scope, digest))
    secret = authenticate(message, access, given, lambda secret: [signatures.sign_v4(secret, scope, text)])
    return Signature(given, secret, moment, scope, names)


def verify_query_v2(message: Message, parameters: dict[str, str]) -> None:
    """Authenticate a Query API request, whose signature is among its parameters."""
    try:
        access, given = parameters["AWSAccessKeyId"], parameters["Signature"]
        digest = signatures.V2_DIGESTS[parameters["SignatureMethod"]]
        if parameters["SignatureVersion"] != "2":
            raise ValueError
        if "Timestamp" in parameters:
            _check_age(signatures.seconds(parameters["Timestamp"]))
        else:
            _check_expiry(signatures.seconds(parameters["Expires"]))
    except (KeyError, ValueError):
        raise AwsError("AuthorizationHeaderMalformed", "Sign the request with signature version 4 or 2.") from None
    host, query = message.headers.get("host", "").lower(), signatures.canonical_query(parameters, "Signature")
    text = "\n".join((message.method, host, _path(message), query))
    token = parameters.get("SecurityToken", "")
    authenticate(message, access, given, lambda secret: [signatures.sign_v2(secret, text, digest)], token)


def verify_s3_v2(message: Message, bucket_in_host: str) -> None:
    """Authenticate an S3 request with signature version 2."""
    headers, query = message.headers, dict(message.query)
    try:
        if "AWSAccessKeyId" in query:
            access, given, date = query["AWSAccessKeyId"], query["Signature"], query["Expires"]
            _check_expiry(int(date))
        else:
            access, given = headers["authorization"].removeprefix("AWS ").rsplit(":", 1)
            _check_age(parsedate_to_datetime(headers.get("x-amz-date") or headers["date"]).timestamp())
            date = "" if "x-amz-date" in headers else headers["date"]
    except (KeyError, ValueError, OverflowError):
        raise AwsError("AccessDenied", "The signature's fields are incomplete or invalid.", 403) from None
    lines = [message.method, headers.get("content-md5", ""), headers.get("content-type", ""), date]
    lines += [f"{name}:{headers[name]}" for name in sorted(headers) if name.startswith("x-amz-")]
    names = sorted(name for name in query if name in _SUBRESOURCES or name.startswith("response-"))
    suffix = "?" + "&".join(f"{name}={query[name]}" if query[name] else name for name in names) if names else ""
    path = (f"/{bucket_in_host}" if bucket_in_host else "") + _path(message)
    paths = [path, f"{path}/"] if path.count("/") == 1 else [path]  # Clients differ on the slash after a bucket.
    texts = ["\n".join([*lines, one + suffix]) for one in paths]
    authenticate(message, access, given, lambda secret: [signatures.sign_v2(secret, one, "sha1") for one in texts])


def matches(given: str, expected: str) -> bool:
    return hmac.compare_digest(given.encode(), expected.encode())


def mismatch() -> AwsError:
    return AwsError("SignatureDoesNotMatch", "The signature does not match the request. Check your secret key.", 403)


def authenticate(message: Message, access: str, given: str, sign: Callable[[str], list[str]], token: str = "") -> str:
    """Verify the signature `given`, and return the secret. `token` is a session token that came in the body."""
    signer = signers.find(message.services, access)
    if signer is None and access.startswith(signers.TEMPORARY_PREFIX):
        signer = _temporary_signer(message, access, token)
    if signer is None:
        raise AwsError("InvalidAccessKeyId", "The access key does not exist, or its user has no access.", 403)
    if not any(matches(given, expected) for expected in sign(signer.secret)):
        raise mismatch()
    if message.environ.get(GUEST) not in (None, signer.session and signer.session.server_id):
        raise ApiError(403, "The metadata address accepts only the keys of this instance's own profile.")
    message.authenticated(signer.identity, signer.session)
    return signer.secret


def _temporary_signer(message: Message, access: str, token: str) -> signers.Signer:
    from nova0.controller.iam import sessions  # A cloud without instance profiles never loads IAM.

    given = message.headers | {name.lower(): value for name, value in message.query}
    if signer := sessions.signer(message.services, access, token or given.get("x-amz-security-token", "")):
        return signer
    raise AwsError(
        "InvalidAccessKeyId",
        "The temporary keys lack their session token, have expired, or were revoked. They need their instance, its "
        "role, and the users who created and attached the role.",
        403,
    )


def _path(message: Message) -> str:
    return quote(message.environ["PATH_INFO"].encode("latin-1"))


def _check_age(signed_at: float) -> None:
    if abs(signed_at - time.time()) > signatures.FRESH_S:
        raise AwsError("RequestTimeTooSkewed", "The request's time is more than 15 minutes from the server's.", 403)


def _check_expiry(expires_at: float) -> None:
    if expires_at < time.time():
        raise AwsError("AccessDenied", "Request has expired", 403)
