"""Import of an image, from its stage, a URL or another region, or into more stores. A task reports the result."""

from __future__ import annotations

from nova0.controller.api.request import Answer, Request
from nova0.controller.api.resource import route
from nova0.controller.formats import validation as v
from nova0.controller.image import download, glance_download
from nova0.controller.image.service import imports as service
from nova0.controller.image.service.stores import STORE_FIELD

URL = v.secret({"type": "string", "minLength": 1, "maxLength": download.URL_MOST})  # It can contain a password.
_FLAG = {"type": ["boolean", "null"]}
_IMPORT = v.obj(
    {
        "method": v.obj(
            {"name": v.NAME, "uri": v.or_null(URL | {"minLength": 0})}
            | dict.fromkeys(("glance_image_id", "glance_region", "glance_service_interface"), v.or_null(v.TEXT)),
            ["name"],
            extra=True,
        ),
        "stores": {"type": ["array", "null"], "maxItems": 16, "items": v.NAME},
        "all_stores": _FLAG,
        "all_stores_must_succeed": _FLAG,
    },
    ["method"],
    extra=True,  # Glance ignores unknown keys.
)


@route("POST", "/images/<image_id>/import", needs="member", success=202, body=_IMPORT, returns=None)
def start(request: Request, image_id: str) -> Answer:
    body = v.known(request.body, _IMPORT["properties"])
    method = body["method"] = v.known(body["method"], _IMPORT["properties"]["method"]["properties"])
    service.start(
        request,
        image_id,
        method["name"],
        uri=method.get("uri") or "",
        store=request.header(STORE_FIELD),
        store_names=body.get("stores") or (),
        all_stores=bool(body.get("all_stores")),
        all_must_succeed=body.get("all_stores_must_succeed") is not False,
        original_request=body,
        location=glance_download.Location(
            method.get("glance_region") or "",
            method.get("glance_image_id") or "",
            method.get("glance_service_interface") or "public",
        ),
    )
    return Answer(headers={"Content-Type": "text/plain"})  # glanceclient would decode the empty body as JSON
