"""The version document of the DNS API. Its minor versions only announce features."""

from __future__ import annotations

from typing import Any

from nova0.controller.api.request import Request
from nova0.controller.api.resource import route

VERSIONS = ("v2", "v2.0", "v2.1", "v2.2", "v2.3", "v2.4")


@route("GET", "/", needs="public", returns={"versions": list})
def every_version(request: Request) -> dict[str, Any]:
    links = [{"rel": "self", "href": request.services.url("/dns/v2")}]
    return {
        "versions": [
            {"id": one, "status": "CURRENT" if one == VERSIONS[-1] else "SUPPORTED", "links": links} for one in VERSIONS
        ]
    }
