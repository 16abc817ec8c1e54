"""Locations: a queued image is given a URL, and perhaps a hash that its bytes must have.

The bytes are fetched, hashed and looked into as by web-download. With the store http they then stay where they are,
else they are copied.
"""

from __future__ import annotations

import hashlib
from typing import Any

from nova0.controller import errors
from nova0.controller.api import validation as v
from nova0.controller.api.image import image_import, stores, views
from nova0.controller.api.image.limited import limited
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.image import imports
from nova0.controller.image.stores import enabled
from nova0.controller.image.stores.http import HttpStore

_HASH = {
    "os_hash_algo": {"enum": ["sha256", "sha384", "sha512"]},
    "os_hash_value": {"type": "string", "maxLength": 128, "pattern": "[a-fA-F0-9]+"},
}
_ADD = v.obj({"url": image_import.URL, "validation_data": v.or_null(v.obj(_HASH))}, ["url"])


@route("POST", "/images/<image_id>/locations", needs="member", success=202, body=_ADD)
def add(request: Request, image_id: str) -> dict[str, Any]:
    validation = request.body.get("validation_data") or {}
    digest = _digest(validation) if validation else None
    url = image_import.checked("url", request.body["url"])
    name = HttpStore.name if HttpStore.is_enabled() else enabled.default()
    stores.check(request, [name])
    with limited():
        imports.start(
            request.services,
            request.context,
            image_id,
            lambda: image_import.awaiting(request, image_id, "queued"),
            kind="location_import",
            given={"image_id": image_id, "loc_url": url, "validation_data": validation},
            wanted=imports.Wanted([name], url=url, digest=digest),
        )
    return {"url": url, "metadata": {"store": name}, "validation_data": validation}


def _digest(validation: dict[str, str]) -> imports.Digest:
    if set(validation) != set(_HASH):
        raise errors.BadRequest("validation_data: os_hash_algo and os_hash_value must be specified together.")
    digest = imports.Digest(validation["os_hash_algo"], validation["os_hash_value"].lower())
    digits = 2 * hashlib.new(digest.algorithm).digest_size
    if len(digest.value) != digits:
        raise errors.BadRequest(f"validation_data.os_hash_value: a {digest.algorithm} hash must have {digits} digits.")
    return digest


@route("GET", "/images/<image_id>/locations", needs="service")
def index(request: Request, image_id: str) -> list[dict[str, Any]]:
    """Where its bytes are now. Where they came from, its task tells."""
    row = request.store.read(lambda: views.get(request, image_id))
    found = [enabled.get(request.services.state_dir, name) for name in enabled.names() if name in row.stored_in()]
    return [{"url": one.url(row), "metadata": {"store": one.name}} for one in found]
