"""Image stores: which there are, and an image's removal from one."""

from __future__ import annotations

from typing import Any

from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.image.service import stores as service
from nova0.controller.image.stores import enabled

_STORES_RESPONSE = {"stores": [{"id": object, "description": object}]}


def _view(name: str) -> dict[str, Any]:
    kind = enabled.KINDS[name]
    marks = {"default": name == enabled.default(), "read-only": kind.read_only}
    return {"id": name, "description": kind.description} | {mark: "true" for mark, holds in marks.items() if holds}


@route("GET", "/info/stores", needs="any", returns=_STORES_RESPONSE)
def index(request: Request) -> dict[str, Any]:
    return {"stores": [_view(name) for name in enabled.names()]}


@route("GET", "/info/stores/detail", needs="admin", returns=_STORES_RESPONSE)
def detail(request: Request) -> dict[str, Any]:
    found = service.details(request)
    more = {one.name: {"type": one.name, "weight": 0, "properties": one.properties()} for one in found}
    return {"stores": [_view(name) | more[name] for name in more]}


@route("DELETE", "/stores/<store_id>/<image_id>", needs="member", success=204)
def remove(request: Request, store_id: str, image_id: str) -> None:
    """The bytes go in the background, and from a store that is down when it is back."""
    service.remove_image(request, store_id, image_id)
