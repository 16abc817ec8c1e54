"""Lists of what nova0 can't make yet, which clients read unasked: they are truly empty. `api/unimplemented.py` refuses
the rest by name."""

from __future__ import annotations

from typing import Any

from nova0.controller.api.request import Request
from nova0.controller.api.volume.service import route


@route("GET", "/consistencygroups")
@route("GET", "/consistencygroups/detail")
@route("GET", "/cgsnapshots")
@route("GET", "/cgsnapshots/detail")
@route("GET", "/group_types", since="3.11")
@route("GET", "/groups", since="3.13")
@route("GET", "/groups/detail", since="3.13")
@route("GET", "/group_snapshots", since="3.14")
@route("GET", "/group_snapshots/detail", since="3.14")
@route("GET", "/clusters", needs="admin", since="3.7")
@route("GET", "/clusters/detail", needs="admin", since="3.7")
def index(request: Request) -> dict[str, Any]:
    return {request.path.split("/")[1]: []}
