"""`If-Match: revision_number=N`: a change reaches only what its sender has seen, so that nobody's is lost unseen."""

from __future__ import annotations

from functools import partial
from typing import Any

from nova0.controller import errors
from nova0.controller.api.request import Request
from nova0.controller.network.service.arguments import Precondition
from nova0.controller.numbers import signed

_NAME = "revision_number="


def of(request: Request) -> Precondition:
    """Return the header as a precondition for a service function."""
    return partial(check, request)


def check(request: Request, row: Any) -> None:
    """Inside the closure that writes, before it does. ApiError 412 where `row` has another revision, 400 for a header
    that names none; without the header, or with `*`, every revision will do."""
    header = request.header("If-Match")
    if header is None or header.strip() == "*":
        return
    expected = _number(header)
    if expected != row.revision:
        raise errors.ApiError(
            412,
            f"Constrained to {expected}, but current revision is {row.revision}",
            kind="RevisionNumberConstraintFailed",
        )


def _number(header: str) -> int:
    text = header.strip()
    if len(text) > 1 and text[0] == text[-1] == '"':
        text = text[1:-1]
    number = signed(text.removeprefix(_NAME)) if text.startswith(_NAME) else None
    if number is None:
        raise errors.BadRequest(f"If-Match: {header[:80]!r} must be a single revision_number=NUMBER.", "HTTPBadRequest")
    return number
