"""Formats errors as Designate does."""

from __future__ import annotations

from typing import Any

from nova0.controller.api.error_bodies import identity_shape
from nova0.controller.errors import ApiError


def shape(error: ApiError) -> dict[str, Any]:
    """Designate's error types are in lower case. The other errors with status 400 come from validation."""
    usual = {400: "bad_request" if error.kind == "BadRequest" else "invalid_object", 415: "unsupported_content_type"}
    kind = error.kind if error.kind.islower() else usual.get(error.code, error.title.lower().replace(" ", "_"))
    body = {"code": error.code, "type": kind, "message": error.message}
    return body | identity_shape(error) if error.code == 401 else body
