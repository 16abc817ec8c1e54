"""Translates errors of the network service for the Compute API's proxy calls."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

from nova0.controller.errors import ApiError


@contextmanager
def compute_statuses() -> Iterator[None]:
    """Report an exceeded quota as 403 and any other conflict as 400, as Nova does."""
    try:
        yield
    except ApiError as error:
        if error.code != 409:
            raise
        raise ApiError(403 if error.kind == "OverQuota" else 400, error.message, resource=error.resource) from None
