"""Formats errors as Barbican does."""

from __future__ import annotations

from typing import Any

from nova0.controller.api.error_bodies import identity_shape
from nova0.controller.errors import ApiError


def shape(error: ApiError) -> dict[str, Any]:
    body = {"code": error.code, "description": error.message, "title": error.title}
    return body | identity_shape(error) if error.code == 401 else body
