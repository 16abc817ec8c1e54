"""Import of an image, from its stage or from a URL. The answer is 202; a task tells how it goes."""

from __future__ import annotations

from nova0.controller import errors
from nova0.controller.api import validation as v
from nova0.controller.api.image import views
from nova0.controller.api.image.limited import limited
from nova0.controller.api.request import Answer, Request
from nova0.controller.api.resource import route
from nova0.controller.db.image_tables import ImageRow
from nova0.controller.image import download, imports, storage

URL = {"type": "string", "minLength": 1, "maxLength": download.URL_MOST}
_FLAG = {"type": ["boolean", "null"]}
_IMPORT = v.obj(
    {
        "method": v.obj(
            {"name": v.NAME, "uri": v.or_null(URL)}
            | dict.fromkeys(("glance_image_id", "glance_region", "glance_service_interface"), v.or_null(v.TEXT)),
            ["name"],
        ),
        "stores": {"type": ["array", "null"], "maxItems": 16, "items": {"enum": [storage.STORE]}},
        "all_stores": _FLAG,
        "all_stores_must_succeed": _FLAG,
    },
    ["method"],
)


def methods() -> list[str]:
    return ["glance-direct", "web-download"] if download.is_offered() else ["glance-direct"]


@route("POST", "/images/<image_id>/import", needs="member", success=202, body=_IMPORT)
def start(request: Request, image_id: str) -> Answer:
    name = request.body["method"]["name"]
    if name not in methods():
        remedy = " Its operator names hosts for it in download_hosts." if name == "web-download" else ""
        raise errors.BadRequest(f"method.name: this cloud has no {name}, only {' and '.join(methods())}.{remedy}")
    views.check_store(request)
    url = checked("method.uri", request.body["method"].get("uri") or "") if name == "web-download" else None
    given = {"image_id": image_id, "import_req": request.body, "backend": [storage.STORE]}
    with limited():
        imports.start(
            request.services,
            request.context,
            image_id,
            lambda: awaiting(request, image_id, "queued" if url else "uploading"),
            kind="api_image_import",
            given=given,
            url=url,
        )
    return Answer(headers={"Content-Type": "text/plain"})  # glanceclient would decode the empty body as JSON


def checked(field: str, url: str) -> str:
    """ApiError 400 naming the field."""
    try:
        download.target_of(url)
    except download.DownloadFailed as error:
        raise errors.BadRequest(f"{field} does not pass filtering: {error}.") from None
    return url


def awaiting(request: Request, image_id: str, status: str) -> ImageRow:
    """Inside a store closure: an image of that status that may be imported. ApiError 404, 403, 409."""
    row = views.own(request, image_id)
    if row.status != status:
        needed = "queued" if status == "queued" else "staged (uploading)"
        raise errors.Conflict(f"Image {image_id} is {row.status}; this needs one that is {needed}.")
    if not row.disk_format or not row.container_format:
        raise errors.Conflict("Properties disk_format, container_format must be set prior to an import.")
    return row
