"""Turns a cell's response into this cloud's own. No link in it may lead a client, with its token, to another host."""

from __future__ import annotations

import http.client
import re
from typing import Any
from urllib.parse import urlsplit

from nova0.controller.api.http import bodies
from nova0.controller.api.request import Answer
from nova0.controller.cells.parent.client import CellUnreachable, Link, Response
from nova0.controller.errors import ApiError

MAX_VALUES = 1_000_000
_PNG = b"\x89PNG\r\n\x1a\n"
_PASSED_HEADERS = ("ETag", "OpenStack-API-Version", "Retry-After")
_HEADER_VALUE = re.compile(r"[ -~]{1,255}")
_VERSION = re.compile(r"(?<!/nova0)(?<!/cells)/v[123](\.[01])?(/|\Z)")
_PAGE_LINKS = ("first", "next", "prev", "previous")


def answer_of(link: Link, response: Response, root: str, link_keys: tuple[str, ...] = ()) -> Answer:
    """Return a cell's JSON document or PNG image. `root` is the URL of the API's version list in this cloud."""
    headers = {name: response.headers.get(name, "") for name in _PASSED_HEADERS}
    headers = {name: value for name, value in headers.items() if _HEADER_VALUE.fullmatch(value)}
    if "Location" in response.headers:
        headers["Location"] = _relinked(response.headers["Location"], root)
    headers["X-Content-Type-Options"] = "nosniff"
    if response.status not in http.client.responses:
        raise CellUnreachable(link.name)
    if response.body.startswith(_PNG):
        return Answer(response.body, response.status, headers | {"Content-Type": "image/png"})
    if not response.body:
        return Answer(None, response.status, headers)
    document = link.decode(response.body, dict[str, Any])
    try:
        bodies.check_size(document, MAX_VALUES)
    except ApiError:
        raise CellUnreachable(link.name) from None
    for key in _PAGE_LINKS:
        if key in document:
            document[key] = _with_links(document[key], root, (), is_link=True)
    return Answer(_with_links(document, root, link_keys, is_link=False), response.status, headers)


def _with_links(value: Any, root: str, keys: tuple[str, ...], *, is_link: bool) -> Any:
    """Return a document in which all links point to this cloud."""
    if isinstance(value, list):
        return [_with_links(one, root, keys, is_link=is_link) for one in value]
    if isinstance(value, dict):
        return {
            key: _with_links(
                one,
                root,
                () if key == "metadata" else keys,
                is_link=key != "rel" if is_link else key in keys or _holds_links(key, one),
            )
            for key, one in value.items()
        }
    return _relinked(value, root) if is_link and isinstance(value, str) else value


def _holds_links(key: str, value: Any) -> bool:
    return key.endswith("links") and not isinstance(value, str)  # A string is a user's metadata.


def _relinked(url: str, root: str) -> str:
    try:
        parts = urlsplit(re.sub(r"[^!-~]", "", url))
    except ValueError:
        return root
    version = _VERSION.search(parts.path)
    path = parts.path[version.start() :] if version else parts.path.removeprefix("/volume")
    return f"{root}/{path.lstrip('/')}" + (f"?{parts.query}" if parts.query else "")
