"""Block Storage's version documents: 300 at the root, 200 at /v3."""

from __future__ import annotations

from typing import Any

from nova0.controller.api.request import Answer, Request
from nova0.controller.api.resource import route
from nova0.controller.api.volume.service import MAXIMUM, MINIMUM


@route("GET", "/", needs="public", success=300, returns={"versions": list})
def every_version(request: Request) -> dict[str, Any]:
    return document(request.services.url("/volume"))


@route("GET", "/", needs="public", since=str(MINIMUM), until="3.999", returns={"versions": list})
def this_version(request: Request) -> dict[str, Any]:
    return document(request.services.url("/volume"))


def document(root: str) -> dict[str, Any]:
    """Return the version list of the API at the URL `root`."""
    media = {"base": "application/json", "type": "application/vnd.openstack.volume+json;version=3"}
    version = {
        "id": "v3.0",
        "status": "CURRENT",
        "version": str(MAXIMUM),
        "min_version": str(MINIMUM),
        "updated": "2023-08-31T00:00:00Z",
        "links": [{"rel": "self", "href": f"{root}/v3/"}],
        "media-types": [media],
    }
    return {"versions": [version]}


def of_cell(root: str, path: str) -> Answer | None:
    """Return the version list of a cell's API at the URL `root`, if `path` asks for it."""
    return Answer(document(root), 200 if path else 300) if path in ("", "/v3") else None


EVERY, ONE = vars(every_version)["routes"], vars(this_version)["routes"]  # both are at the root of a mount
