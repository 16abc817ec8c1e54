"""Session tokens of the EC2 metadata service (IMDSv2). They are optional, and end when the host process restarts."""

from __future__ import annotations

import hmac
import re
import secrets
import time
from typing import Any

PATH = "latest/api/token"
TTL_HEADER = "X-aws-ec2-metadata-token-ttl-seconds"
MAX_TTL_S = 21_600
Answer = tuple[str, bytes, list[tuple[str, str]]]  # The status, the body and the additional headers.


class Tokens:
    """A token is its expiry time with a MAC that binds it to one server, so nothing is stored."""

    def __init__(self) -> None:
        self._key = secrets.token_bytes(32)

    def intercept(self, server_id: str, environ: dict[str, Any]) -> Answer | None:
        """Answer a request for a token or with an invalid one. Return None for every other request."""
        if environ["PATH_INFO"].strip("/") == PATH and environ["REQUEST_METHOD"] == "PUT":
            return self._issue(server_id, environ)
        if (token := environ.get("HTTP_X_AWS_EC2_METADATA_TOKEN")) is None or self._is_valid(server_id, token):
            return None
        return "401 Unauthorized", b"the token is invalid or has expired\n", []

    def _issue(self, server_id: str, environ: dict[str, Any]) -> Answer:
        if "HTTP_X_FORWARDED_FOR" in environ:  # An open proxy in the guest must not obtain a token for its client.
            return "403 Forbidden", b"a forwarded request cannot get a token\n", []
        ttl = environ.get("HTTP_X_AWS_EC2_METADATA_TOKEN_TTL_SECONDS", "")
        if not re.fullmatch("[0-9]{1,5}", ttl) or not 1 <= int(ttl) <= MAX_TTL_S:
            return "400 Bad Request", f"{TTL_HEADER} must be between 1 and {MAX_TTL_S}\n".encode(), []
        return "200 OK", self._token(server_id, int((time.monotonic() + int(ttl)) * 1000)).encode(), [(TTL_HEADER, ttl)]

    def _is_valid(self, server_id: str, token: str) -> bool:
        found = re.fullmatch(r"([0-9]{1,18})\.[0-9a-f]{64}", token)
        if not found or int(found[1]) < time.monotonic() * 1000:
            return False
        return hmac.compare_digest(token, self._token(server_id, int(found[1])))

    def _token(self, server_id: str, expires_ms: int) -> str:
        return f"{expires_ms}.{hmac.digest(self._key, f'{server_id} {expires_ms}'.encode(), 'sha256').hex()}"
