"""Schemas of values that volumes and snapshots share."""

from __future__ import annotations

from typing import Any

from nova0.controller.api.request import Request
from nova0.controller.errors import BadRequest
from nova0.controller.formats import validation as v

TEXT = v.or_null(v.TEXT)
SIZE = {"type": ["integer", "string"], "minimum": 1, "maximum": 2**31 - 1, "pattern": "[1-9][0-9]{0,8}", "maxLength": 9}
TRUTH = {"enum": [*v.BOOLEAN["enum"], "t", "y", "f", "n"]}
BOOLEAN = {"enum": [*TRUTH["enum"], None]}
METADATA = v.mapping(v.TEXT)
NAMES = {"name": TEXT, "description": TEXT, "display_name": TEXT, "display_description": TEXT}
NOTHING = v.obj({}) | {"type": ["object", "null", "string"], "maxLength": 0}  # the body of some actions


def names(given: dict[str, Any]) -> dict[str, Any]:
    """The name and description that are given, also in the words of the first API."""
    found = {key: given[one] for key in ("name", "description") for one in (f"display_{key}", key) if one in given}
    return {key: text and text.strip() for key, text in found.items()}


def flag(request: Request, name: str) -> bool:
    """Of the query. One that is given without a value is true."""
    text = (request.query.get(name, "false") or "true").lower()
    if text not in ("true", "t", "1", "yes", "y", "on", "false", "f", "0", "no", "n", "off"):
        raise BadRequest(f"Invalid input received: Value '{text}' for '{name}' is not a boolean.")
    return text in ("true", "t", "1", "yes", "y", "on")
