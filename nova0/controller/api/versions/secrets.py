"""The version documents of the Key Manager API. Microversion 1.1 only adds to 1.0, so both get the same resources."""

from __future__ import annotations

from typing import Any

from nova0.controller.api.request import Answer, Request
from nova0.controller.api.resource import route


@route("GET", "/", needs="public", success=300, returns={"versions": (dict, list)})
def every_version(request: Request) -> dict[str, Any]:
    versions = [_version(request.prefix)]
    return {"versions": {"values": versions} if request.environ["nova0.secrets_version"] == "1.0" else versions}


@route("GET", "/", needs="public", returns={"version": dict})
def this_version(request: Request) -> dict[str, Any]:
    return {"version": _version(request.services.url("/key-manager"))}


def of_cell(root: str, path: str) -> Answer | None:
    """Return a version document of a cell's API at the URL `root`, if `path` asks for one."""
    version = _version(root)
    return {"": Answer({"versions": {"values": [version]}}, 300), "/v1": Answer({"version": version})}.get(path)


def _version(root: str) -> dict[str, Any]:
    links = [{"rel": "self", "href": f"{root}/v1/"}]
    return {"id": "v1", "status": "CURRENT", "min_version": "1.0", "max_version": "1.1", "links": links}


EVERY, ONE = vars(every_version)["routes"], vars(this_version)["routes"]
