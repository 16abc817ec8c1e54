"""Locations: a queued image is given a URL, and perhaps a hash that its bytes must have.

The bytes are copied, as by web-download: hosts get every image from the controller, and what was looked into must not
change afterwards.
"""

from __future__ import annotations

import hashlib
from typing import Any

from nova0.controller import errors
from nova0.controller.api import validation as v
from nova0.controller.api.image import image_import, views
from nova0.controller.api.image.limited import limited
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.image import imports, storage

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
    with limited():
        imports.start(
            request.services,
            request.context,
            image_id,
            lambda: image_import.awaiting(request, image_id, "queued"),
            kind="location_import",
            given={"image_id": image_id, "loc_url": url, "validation_data": validation},
            url=url,
            digest=digest,
        )
    return {"url": url, "metadata": {"store": storage.STORE}, "validation_data": validation}


def _digest(validation: dict[str, str]) -> imports.Digest:
    if set(validation) != set(_HASH):
        raise errors.BadRequest("validation_data: os_hash_algo and os_hash_value are given together.")
    digest = imports.Digest(validation["os_hash_algo"], validation["os_hash_value"].lower())
    digits = 2 * hashlib.new(digest.algorithm).digest_size
    if len(digest.value) != digits:
        raise errors.BadRequest(f"validation_data.os_hash_value: one of {digest.algorithm} has {digits} digits.")
    return digest


@route("GET", "/images/<image_id>/locations", needs="service")
def index(request: Request, image_id: str) -> list[dict[str, Any]]:
    """Where its bytes are now. Where they came from, its task tells."""
    row = request.store.read(lambda: views.get(request, image_id))
    if "stores" not in views.view(row):
        return []
    url = storage.path(request.services.state_dir, row.id).absolute().as_uri()
    return [{"url": url, "metadata": {"store": storage.STORE}}]
