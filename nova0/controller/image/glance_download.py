"""The source of a `glance-download` import: an image in another region of this cloud's service catalog.

That region's Image service receives the user's token. The operation stores only the token's claims, from which
each attempt issues a token with the same scope, expiry and audit ID. Revoking the original revokes that token too.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, NamedTuple

import msgspec
from oslo_utils import uuidutils

from nova0.controller import errors
from nova0.controller.auth.tokens import Claims, TokenInvalid
from nova0.controller.caller import Caller
from nova0.controller.db.image_tables import ImageRow
from nova0.controller.identity import catalog
from nova0.controller.image import download, fields
from nova0.controller.image.foreign import ForeignImage, NotCopyable
from nova0.controller.services import Services

METHOD = "glance-download"
MAX_RECORD_BYTES = 1 << 20


class Location(NamedTuple):
    region: str
    image_id: str
    interface: str = "public"


class Requester(msgspec.Struct, frozen=True):
    claims: Claims
    is_admin: bool


def url_of(caller: Caller, location: Location | None) -> str:
    """Return the URL of the image's record according to the catalog. Raise BadRequest."""
    if not (location and location.region and location.image_id):
        raise errors.BadRequest(
            f"method: {METHOD} needs glance_region and glance_image_id. The openstack client sends them only with "
            "--remote-service-interface."
        )
    if not uuidutils.is_uuid_like(location.image_id):
        raise errors.BadRequest(f"method.glance_image_id: {location.image_id[:80]} is not a UUID.")
    context, wanted = caller.context, ("image", location.region.lower(), location.interface)
    services = caller.services.configured
    for service in caller.store.read(lambda: catalog.catalog(services, context.user_id, context.project_id)):
        for endpoint in service["endpoints"]:
            if (service["type"], (endpoint["region"] or "").lower(), endpoint["interface"]) == wanted:
                return f"{endpoint['url'].rstrip('/').removesuffix('/v2')}/v2/images/{location.image_id}"
    raise errors.BadRequest(
        f"method.glance_region: the catalog has no {location.interface} image endpoint in region {location.region}. "
        "For a cloud with its own users, use `nova0 image add NAME --from-cloud CLOUD`."
    )


def token_of(services: Services, requester: Requester) -> str:
    """Return an equivalent of the token that started the import. Raise NotCopyable if that is no longer valid."""
    token = services.tokens.sealed(requester.claims)
    try:
        services.tokens.validate(token)
    except TokenInvalid:
        raise NotCopyable("the token that started it has expired or was revoked; import the image again") from None
    return token


def describe(url: str, token: str, requester: Requester, target: ImageRow, watch: Callable[[], None]) -> ForeignImage:
    """Return the source image with the properties that the requester may set. Raise NotCopyable or DownloadFailed."""
    text = bytearray()
    with download.opened(url, watch, token=token) as (pieces, _):
        for piece in pieces:
            text += piece
            if len(text) > MAX_RECORD_BYTES:
                raise NotCopyable(f"the record of the source image is larger than {MAX_RECORD_BYTES >> 20} MiB")
    try:
        source = ForeignImage(msgspec.json.decode(text))
    except (msgspec.DecodeError, ValueError, RecursionError):
        raise NotCopyable("the record of the source image is not valid JSON") from None
    download.check_size(source.size)
    if missing := source.boot_parts.keys() - target.properties.keys():
        raise NotCopyable(
            f"the source image has a {min(missing)}; import that image first, and set the property on this image"
        )
    for name in [name for name in source.properties if fields.is_protected(name) and not requester.is_admin]:
        del source.properties[name]
        source.omitted.append(f"the protected property {name!r}")
    return source


def columns(source: ForeignImage, target: ImageRow) -> dict[str, Any]:
    """Return the attributes that the target takes from the source. The target's own tags and minimums are kept."""
    return {
        "disk_format": source.disk_format,
        "container_format": source.container_format,
        "min_disk": target.min_disk or source.min_disk,
        "min_ram": target.min_ram or source.min_ram,
        "tags": target.tags or list(dict.fromkeys(source.tags)),
    }
