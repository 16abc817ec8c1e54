"""Chooses and checks image stores, and removes an image from one of them."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import contextmanager

from nova0.controller import errors
from nova0.controller.caller import Caller, service_call
from nova0.controller.formats.keywords import shown
from nova0.controller.image import access, catalogue
from nova0.controller.image.stores import enabled
from nova0.controller.image.stores.base import ImageStore, ImageStoreFailed

STORE_FIELD = "X-Image-Meta-Store"  # The name that clients and error messages use for the `store` argument.


@service_call("image GET /info/stores/detail", needs="admin", resource="image_store")
def details(caller: Caller) -> list[ImageStore]:
    return [enabled.get(caller.services.state_dir, name) for name in enabled.names()]


@service_call("image GET /images/{id}/locations", needs="service", resource="image")
def locations(caller: Caller, image_id: str) -> dict[str, str]:
    """Return the URL of the image's data in each store that has a copy."""
    row = caller.store.read(lambda: access.get_visible(caller, image_id))
    found = [enabled.get(caller.services.state_dir, name) for name in enabled.names() if name in row.stored_in()]
    return {one.name: one.url(row) for one in found}


@service_call("image DELETE /stores/{id}/{id}", needs="member", resource="image")
def remove_image(caller: Caller, store_id: str, image_id: str) -> None:
    """Remove one copy of an image. The data is deleted in the background, once the store is reachable."""

    def closure() -> None:
        row = access.get_owned(caller, image_id)
        if store_id not in row.stored_in():
            raise errors.NotFound(f"Image {image_id} is not in store {store_id}.")
        if row.stored_in() == [store_id]:
            raise errors.Forbidden(f"Store {store_id} has the only copy of image {image_id}: delete the image instead.")
        if row.protected:
            raise errors.Forbidden(f"Image {image_id} is protected and cannot be deleted.")
        catalogue.list_stores(image_id, set(row.stored_in()) - {store_id})
        catalogue.remove_later(image_id, [store_id])

    caller.store.write(closure)


def choose(store: str | None, names: Sequence[str] = (), *, all_stores: bool = False) -> list[str]:
    """Return the target stores: all, `names`, `store` or the default. Raise BadRequest if one is not writable."""
    if all_stores:
        if names or store:
            raise errors.BadRequest(f"all_stores cannot be combined with stores or {STORE_FIELD}.")
        return enabled.writable()
    for field, name in [*(("stores", name) for name in names), *([(STORE_FIELD, store)] if store else [])]:
        if name not in enabled.writable():
            there = " and ".join(enabled.writable())
            raise errors.BadRequest(f"{field}: {shown(name)} is not a writable store. Writable stores: {there}.")
    return sorted(set(names or [store or enabled.default()]))


def check(caller: Caller, names: list[str]) -> None:
    """Raise ApiError 503 if one of the stores is down, so that no data is accepted for it."""
    with unavailable():
        for name in names:
            enabled.get(caller.services.state_dir, name).check()


@contextmanager
def unavailable() -> Iterator[None]:
    """Convert the failure of a store to ApiError 503."""
    try:
        yield
    except ImageStoreFailed as error:
        raise errors.ApiError(503, f"{error} Nothing was changed.", resource="image_store") from None
