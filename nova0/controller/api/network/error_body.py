"""Formats errors as Neutron does."""

from __future__ import annotations

from typing import Any

from nova0.controller.api.error_bodies import identity_shape
from nova0.controller.errors import ApiError


def shape(error: ApiError) -> dict[str, Any]:
    if error.code == 401:
        return identity_shape(error)
    kind = error.kind or {404: "HTTPNotFound", 405: "HTTPMethodNotAllowed", 500: "HTTPInternalServerError"}.get(
        error.code, "HTTP" + error.title.replace(" ", "")
    )
    return {"NeutronError": {"type": kind, "message": error.message, "detail": ""}}
