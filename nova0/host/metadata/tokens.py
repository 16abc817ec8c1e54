"""Session tokens of the EC2 metadata service (IMDSv2). They end when the host process restarts."""

from __future__ import annotations

import hmac
import re
import secrets
import socket
import time
from typing import Any

from nova0.objects.instance import Instance

PATH = "latest/api/token"
TTL_HEADER = "X-aws-ec2-metadata-token-ttl-seconds"
MAX_TTL_S = 21_600
SOCKET = "nova0.socket"  # This key of the WSGI environment has the guest's connection.
_FORWARDED = "HTTP_X_FORWARDED_FOR"
Answer = tuple[str, bytes, list[tuple[str, str]]]  # The status, the body and the additional headers.


class Tokens:
    """A token is its expiry time with a MAC that binds it to one server, so nothing is stored."""

    def __init__(self) -> None:
        self._key = secrets.token_bytes(32)

    def intercept(self, instance: Instance, environ: dict[str, Any]) -> Answer | None:
        """Answer a request for a token, or one that the server's options forbid. Return None for any other request."""
        options, path = instance.metadata_options, environ["PATH_INFO"].strip("/")
        if not options.is_enabled:
            return "403 Forbidden", b"the metadata service is disabled for this instance\n", []
        if path == PATH and environ["REQUEST_METHOD"] == "PUT":
            _limit_hops(environ[SOCKET], options.hop_limit)
            return self._issue(instance.uuid, environ)
        if (token := environ.get("HTTP_X_AWS_EC2_METADATA_TOKEN")) is not None:
            is_valid = self._is_valid(instance.uuid, token)
            return None if is_valid else ("401 Unauthorized", b"the token is invalid or has expired\n", [])
        if not options.requires_token:
            return None
        # cloud-init sends no token to OpenStack. Its header, like a token, cannot come from a forged URL.
        is_cloud_init = environ.get("HTTP_USER_AGENT", "").startswith("Cloud-Init/") and _FORWARDED not in environ
        if is_cloud_init and not instance.config_drive and "security-credentials" not in path:
            _limit_hops(environ[SOCKET], options.hop_limit)
            return None
        return "401 Unauthorized", b"this instance requires a token (IMDSv2)\n", []

    def _issue(self, server_id: str, environ: dict[str, Any]) -> Answer:
        if _FORWARDED in environ:  # An open proxy in the guest must not obtain a token for its client.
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


def _limit_hops(connection: socket.socket, hops: int) -> None:
    """Keep the response from passing routers in the guest, such as the bridge of its containers."""
    connection.setsockopt(socket.IPPROTO_IP, socket.IP_TTL, hops)
    if connection.family == socket.AF_INET6:
        connection.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_UNICAST_HOPS, hops)
