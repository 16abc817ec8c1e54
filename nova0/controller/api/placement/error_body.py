"""Formats errors as Placement does."""

from __future__ import annotations

from typing import Any

from nova0.controller.api.error_bodies import identity_shape
from nova0.controller.errors import ApiError


def shape(error: ApiError) -> dict[str, Any]:
    """`data`: the request's id, and what its microversion adds."""
    if error.code == 401:
        return identity_shape(error)
    return {"errors": [{"status": error.code, "title": error.title, "detail": error.message} | error.data]}
