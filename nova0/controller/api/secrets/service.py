"""Negotiates the microversion of the Key Manager API, and reads the bodies of its DELETE requests."""

from __future__ import annotations

from typing import Any

from nova0.controller.api.http import bodies
from nova0.controller.api.request import Request
from nova0.controller.api.service import Service
from nova0.controller.errors import ApiError
from nova0.controller.formats import validation


class SecretsService(Service):
    def _negotiate(self, environ: dict[str, Any], headers: list[tuple[str, str]]) -> None:
        parts = (part.split() for part in environ.get("HTTP_OPENSTACK_API_VERSION", "").lower().split(","))
        asked = next((" ".join(words[1:]) for words in parts if words[:1] == ["key-manager"]), "1.0")
        version = environ["nova0.secrets_version"] = {"latest": "1.1"}.get(asked, asked)
        if version not in ("1.0", "1.1"):
            raise ApiError(406, "The Key Manager API supports the microversions 1.0 and 1.1.")
        headers += [("OpenStack-API-Version", f"key-manager {version}"), ("Vary", "OpenStack-API-Version")]


def body_of_deletion(request: Request, schema: dict[str, Any]) -> Any:
    """Return the validated body of a DELETE request, whose route must be `raw`."""
    body = bodies.read_json(request.environ)
    validation.check(schema, body)
    return body
