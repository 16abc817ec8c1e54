"""Placement's version document."""

from __future__ import annotations

from typing import Any

from nova0.controller.api.placement.service import RANGE, route
from nova0.controller.api.request import Request


@route("GET", "/", needs="public", returns={"versions": list})
def every_version(request: Request) -> dict[str, Any]:
    return {"versions": [{"id": "v1.0", "status": "CURRENT", "links": [{"rel": "self", "href": ""}]} | RANGE]}
