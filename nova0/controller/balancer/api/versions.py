"""The version list of the Load Balancer API."""

from __future__ import annotations

from typing import Any

from nova0.controller.api.request import Answer, Request
from nova0.controller.api.resource import route

LATEST = 29


@route("GET", "/", needs="public", returns={"versions": list})
def every_version(request: Request) -> dict[str, Any]:
    return document(request.services.url("/load-balancer"))


def document(root: str) -> dict[str, Any]:
    """Return the versions in ascending order, because Kubernetes takes the last one as the current one."""
    links = [{"rel": "self", "href": f"{root}/v2"}]
    statuses = enumerate([*["SUPPORTED"] * LATEST, "CURRENT"])
    return {"versions": [{"id": f"v2.{minor}", "status": status, "links": links} for minor, status in statuses]}


def of_cell(root: str, path: str) -> Answer | None:
    """Return the version list of a cell's API at the URL `root`, if `path` asks for it."""
    return None if path else Answer(document(root))
