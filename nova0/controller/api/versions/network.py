"""Network's version documents: the list at its root."""

from __future__ import annotations

from typing import Any

from nova0.controller.api.request import Answer, Request
from nova0.controller.api.resource import route


@route("GET", "/", needs="public", returns={"versions": list})
def every_version(request: Request) -> dict[str, Any]:
    return document(request.services.url("/network"))


def document(root: str) -> dict[str, Any]:
    """Return the version list of the API at the URL `root`."""
    return {"versions": [{"id": "v2.0", "status": "CURRENT", "links": [{"rel": "self", "href": f"{root}/v2.0/"}]}]}


def of_cell(root: str, path: str) -> Answer | None:
    """Return the version list of a cell's API at the URL `root`, if `path` asks for it."""
    return None if path else Answer(document(root))
