"""Formats the errors that several APIs share, and finds the format of each API.

Nothing of a traceback, a path of this machine or a query may enter a body.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from nova0.controller.errors import ApiError
from nova0.controller.specs import registry

Shape = Callable[[ApiError], dict[str, Any]]


_COMPUTE_KEYS = {
    400: "badRequest",
    401: "unauthorized",
    403: "forbidden",
    404: "itemNotFound",
    405: "badMethod",
    409: "conflictingRequest",
    413: "overLimit",
    415: "badMediaType",
    429: "overLimit",
    501: "notImplemented",
    503: "serviceUnavailable",
}


def compute_shape(error: ApiError) -> dict[str, Any]:
    if error.code == 401:  # answered by the token check in front of every service, in Keystone's words
        return identity_shape(error)
    return {_COMPUTE_KEYS.get(error.code, "computeFault"): {"code": error.code, "message": error.message}}


def identity_shape(error: ApiError) -> dict[str, Any]:
    return {"error": {"code": error.code, "title": error.title, "message": error.message}}


def mesh_shape(error: ApiError) -> dict[str, Any]:
    """The method's own error: its kind and data, `field` among them where an argument does not fit."""
    body = identity_shape(error)
    known = {"kind": error.kind, "field": error.data.get("field"), "data": error.data}
    body["error"] |= {name: value for name, value in known.items() if value}
    return body


def shape_of(api: str) -> Shape:
    """Return the function that formats the errors of an API."""
    return registry.resolve(registry.apis()[api].error_body)
