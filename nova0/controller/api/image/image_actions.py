"""Tags of an image one by one, and its deactivation: kept, but not given out."""

from __future__ import annotations

from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.image.service import images as service


@route("PUT", "/images/<image_id>/tags/<tag>", needs="member", success=204)
def add_tag(request: Request, image_id: str, tag: str) -> None:
    service.add_tag(request, image_id, tag)


@route("DELETE", "/images/<image_id>/tags/<tag>", needs="member", success=204)
def remove_tag(request: Request, image_id: str, tag: str) -> None:
    service.remove_tag(request, image_id, tag)


@route("POST", "/images/<image_id>/actions/deactivate", needs="member", success=204, raw=True)
def deactivate(request: Request, image_id: str) -> None:
    service.deactivate(request, image_id)


@route("POST", "/images/<image_id>/actions/reactivate", needs="member", success=204, raw=True)
def reactivate(request: Request, image_id: str) -> None:
    service.reactivate(request, image_id)
