"""Images: made, listed, shown, deleted. Their bytes have a file of their own (image_data.py)."""

from __future__ import annotations

from typing import Any

from nova0.controller import errors
from nova0.controller.api.image import search, views
from nova0.controller.api.request import Answer, Request
from nova0.controller.api.resource import route
from nova0.controller.image import fields
from nova0.controller.image.service import images as service
from nova0.controller.image.service import imports
from nova0.controller.image.stores import enabled


@route("POST", "/images", needs="member", success=201, takes=fields.CREATE)
def create(request: Request) -> Answer:
    body = request.body
    if not isinstance(body, dict):
        raise errors.BadRequest("The body must be a JSON object: the image's attributes.")
    wanted = dict(body)
    image_id = wanted.pop("id", None)
    row = service.create(request, wanted, image_id)
    headers = {
        "Location": f"{request.prefix}/images/{row.id}",
        "OpenStack-image-import-methods": ",".join(imports.methods()),
        "OpenStack-image-store-ids": ",".join(enabled.names()),
    }
    return Answer(views.view(row), headers=headers)


@route("GET", "/images", needs="reader", query_open=True, returns={"images": object})
def index(request: Request) -> dict[str, Any]:
    return search.page(request)


@route("GET", "/images/<image_id>", needs="reader")
def show(request: Request, image_id: str) -> dict[str, Any]:
    shown = views.view(service.get(request, image_id))
    # Terraform providers from before 2021 take `stores` for a user's property and try to delete it at every run.
    # They expect a Glance without multi-store support, which omits it. Other clients have always got it from nova0.
    if shown.get("stores") == "file" and "Terraform Plugin SDK/1." in (request.header("User-Agent") or ""):
        del shown["stores"]
    return shown


@route("DELETE", "/images/<image_id>", needs="member", success=204)
def delete(request: Request, image_id: str) -> None:
    service.delete(request, image_id)
