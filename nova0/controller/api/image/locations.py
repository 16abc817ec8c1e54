"""Locations: a queued image is given a URL, and perhaps a hash that its bytes must have.

The bytes are fetched, hashed and looked into as by web-download. With the store http they then stay where they are,
else they are copied.
"""

from __future__ import annotations

from typing import Any

from nova0.controller import errors
from nova0.controller.api.image import image_import
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.formats import validation as v
from nova0.controller.image import imports
from nova0.controller.image.service import imports as service
from nova0.controller.image.service import stores

_HASH = {
    "os_hash_algo": {"enum": ["sha256", "sha384", "sha512"]},
    "os_hash_value": {"type": "string", "maxLength": 128, "pattern": "[a-fA-F0-9]+"},
}
_ADD = v.obj({"url": image_import.URL, "validation_data": v.or_null(v.obj(_HASH))}, ["url"])
_ADD_RESPONSE = {"url": object, "metadata": {"store": object}, "validation_data": object}


@route("POST", "/images/<image_id>/locations", needs="member", success=202, body=_ADD, returns=_ADD_RESPONSE)
def add(request: Request, image_id: str) -> dict[str, Any]:
    validation = request.body.get("validation_data") or {}
    url = request.body["url"]
    name = service.add_location(request, image_id, url, _digest(validation) if validation else None)
    return {"url": url, "metadata": {"store": name}, "validation_data": validation}


def _digest(validation: dict[str, str]) -> imports.Digest:
    if set(validation) != set(_HASH):
        raise errors.BadRequest("validation_data: os_hash_algo and os_hash_value must be specified together.")
    return imports.Digest(validation["os_hash_algo"], validation["os_hash_value"])


@route("GET", "/images/<image_id>/locations", needs="service", returns=[{"url": object, "metadata": {"store": object}}])
def index(request: Request, image_id: str) -> list[dict[str, Any]]:
    """Where its bytes are now. Where they came from, its task tells."""
    return [{"url": url, "metadata": {"store": name}} for name, url in stores.locations(request, image_id).items()]
