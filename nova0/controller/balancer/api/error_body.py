"""Formats errors as Octavia does."""

from __future__ import annotations

from typing import Any

from nova0.controller.api.error_bodies import identity_shape
from nova0.controller.errors import ApiError


def shape(error: ApiError) -> dict[str, Any]:
    if error.code == 401:
        return identity_shape(error)
    return {"faultcode": "Client" if error.code < 500 else "Server", "faultstring": error.message, "debuginfo": None}
