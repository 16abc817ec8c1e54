"""Image stores: which there are, which a request asks for, and an image's removal from one."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from nova0.controller import errors
from nova0.controller.api.image import views
from nova0.controller.api.keywords import shown
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.image import catalogue
from nova0.controller.image.stores import enabled
from nova0.controller.image.stores.base import ImageStoreFailed

HEADER = "X-Image-Meta-Store"


def asked(request: Request, body: dict[str, Any] | None = None) -> list[str]:
    """Where bytes shall go, by an import's body, else by the header, else by default. ApiError 400."""
    named, header = (body or {}).get("stores"), request.header(HEADER)
    if (body or {}).get("all_stores"):
        if named or header:
            raise errors.BadRequest(f"all_stores cannot be combined with stores or {HEADER}.")
        return enabled.writable()
    for field, name in [*(("stores", name) for name in named or ()), *([(HEADER, header)] if header else [])]:
        if name not in enabled.writable():
            there = " and ".join(enabled.writable())
            raise errors.BadRequest(f"{field}: {shown(name)} is not a writable store. Writable stores: {there}.")
    return sorted(set(named or [header or enabled.default()]))


def check(request: Request, names: list[str]) -> None:
    """ApiError 503 before any bytes are taken for a store that is down."""
    with unavailable():
        for name in names:
            enabled.get(request.services.state_dir, name).check()


@contextmanager
def unavailable() -> Iterator[None]:
    try:
        yield
    except ImageStoreFailed as error:
        raise errors.ApiError(503, f"{error} Nothing was changed.") from None


def _view(name: str) -> dict[str, Any]:
    kind = enabled.KINDS[name]
    marks = {"default": name == enabled.default(), "read-only": kind.read_only}
    return {"id": name, "description": kind.description} | {mark: "true" for mark, holds in marks.items() if holds}


@route("GET", "/info/stores", needs="any")
def index(request: Request) -> dict[str, Any]:
    return {"stores": [_view(name) for name in enabled.names()]}


@route("GET", "/info/stores/detail", needs="admin")
def detail(request: Request) -> dict[str, Any]:
    found = [enabled.get(request.services.state_dir, name) for name in enabled.names()]
    more = {one.name: {"type": one.name, "weight": 0, "properties": one.properties()} for one in found}
    return {"stores": [_view(name) | more[name] for name in more]}


@route("DELETE", "/stores/<store_id>/<image_id>", needs="member", success=204)
def remove(request: Request, store_id: str, image_id: str) -> None:
    """The bytes go in the background, and from a store that is down when it is back."""

    def closure() -> None:
        row = views.own(request, image_id)
        if store_id not in row.stored_in():
            raise errors.NotFound(f"Image {image_id} is not in store {store_id}.")
        if row.stored_in() == [store_id]:
            raise errors.Forbidden(f"Store {store_id} has the only copy of image {image_id}: delete the image instead.")
        if row.protected:
            raise errors.Forbidden(f"Image {image_id} is protected and cannot be deleted.")
        catalogue.list_stores(image_id, set(row.stored_in()) - {store_id})
        catalogue.remove_later(image_id, [store_id])

    request.store.write(closure)
