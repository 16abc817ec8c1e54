"""Image's version documents: 300 at the root, 200 at /versions."""

from __future__ import annotations

from typing import Any

from nova0.controller.api.request import Request
from nova0.controller.api.resource import route

# Not 2.14 and 2.16, which are the cache's.
NAMES = tuple(f"v2.{minor}" for minor in (17, 15, *range(13, -1, -1)))
_VERSIONS_RESPONSE = {"versions": [{"id": object, "status": str, "links": list}]}


@route("GET", "/", needs="public", success=300, returns=_VERSIONS_RESPONSE)
@route("GET", "/versions", needs="public", success=200, returns=_VERSIONS_RESPONSE)
def every_version(request: Request) -> dict[str, Any]:
    link = request.services.url("/image/v2/")
    return {
        "versions": [
            {
                "id": name,
                "status": "CURRENT" if name == NAMES[0] else "SUPPORTED",
                "links": [{"rel": "self", "href": link}],
            }
            for name in NAMES
        ]
    }
