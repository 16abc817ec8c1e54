"""How many images a project may have, how large, with how many properties: shown, and set by an administrator."""

from __future__ import annotations

from typing import Any

from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.formats import validation as v
from nova0.controller.image.service import quotas
from nova0.controller.quota import images

_LIMIT = {"type": ["integer", "null"], "minimum": -1, "maximum": 2**31 - 1}
_SET = v.obj({name: _LIMIT for name in images.RESOURCES})


@route("GET", "/image-quotas/<project_id>", needs="reader")
def show(request: Request, project_id: str) -> dict[str, Any]:
    return quotas.get(request, project_id)._asdict()


@route("PUT", "/image-quotas/<project_id>", needs="admin", body=_SET)
def update(request: Request, project_id: str) -> dict[str, Any]:
    """-1: no limit; null: the configured default again."""
    return quotas.update(request, project_id, request.body)._asdict()
