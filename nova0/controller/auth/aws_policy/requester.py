"""Describes the sender of a request in the terms of AWS policies."""

from __future__ import annotations

import hashlib
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any

from nova0.controller.context import RequestContext

GUEST = "nova0.guest"  # This key of the WSGI environment has the ID of the server whose host relayed the request.
MAX_VALUE_CHARS = 2048  # This limit on the values of one condition key bounds the time for matching patterns.
_HEADERS = {"aws:referer": "HTTP_REFERER", "aws:useragent": "HTTP_USER_AGENT"}


@dataclass(frozen=True, kw_only=True)
class RoleSession:
    """The temporary keys of an instance. They never have more rights than any of `sponsors`."""

    server_id: str
    arn: str
    role_arn: str
    user_id: str
    policies: list[str]
    sponsors: list[RequestContext]  # These users created the role and attached it.


@dataclass(frozen=True)
class Requester:
    """The WSGI environment of a request, and the role whose keys signed it."""

    environ: Mapping[str, Any] = field(default_factory=dict, repr=False)
    session: RoleSession | None = None

    def keys(self) -> dict[str, str]:
        """Return the condition keys that describe the connection."""
        keys = {key: self.environ[name][:MAX_VALUE_CHARS] for key, name in _HEADERS.items() if name in self.environ}
        if GUEST in self.environ:  # The request has left the guest's host only through the encrypted mesh.
            return keys | {"aws:securetransport": "true"}
        if address := self.environ.get("REMOTE_ADDR"):
            keys["aws:sourceip"] = address.removeprefix("::ffff:")
        return keys | {"aws:securetransport": str(self.environ.get("wsgi.url_scheme") == "https").lower()}


def account_id(project_id: str) -> str:
    """Return the 12-digit AWS account ID of a project."""
    return f"{int.from_bytes(hashlib.sha256(project_id.encode()).digest()[:8]) % (9 * 10**11) + 10**11}"


def user_arn(project_id: str, name: str) -> str:
    return f"arn:aws:iam::{account_id(project_id)}:user/{name}"
