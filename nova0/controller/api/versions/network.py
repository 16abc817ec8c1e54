"""Network's version documents: the list at its root."""

from __future__ import annotations

from typing import Any

from nova0.controller.api.request import Request
from nova0.controller.api.resource import route


@route("GET", "/", needs="public", returns={"versions": list})
def every_version(request: Request) -> dict[str, Any]:
    return document(request.services.url("/network"))


def document(root: str) -> dict[str, Any]:
    """Return the version list of the API at the URL `root`."""
    return {"versions": [{"id": "v2.0", "status": "CURRENT", "links": [{"rel": "self", "href": f"{root}/v2.0/"}]}]}
