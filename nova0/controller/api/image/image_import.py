"""Import of an image, from its stage or a URL, or into more stores. The answer is 202; a task tells how it goes."""

from __future__ import annotations

from nova0.controller import errors
from nova0.controller.api import validation as v
from nova0.controller.api.image import stores, views
from nova0.controller.api.image.limited import limited
from nova0.controller.api.request import Answer, Request
from nova0.controller.api.resource import route
from nova0.controller.db.image_tables import ImageRow
from nova0.controller.image import download, imports
from nova0.controller.image.stores import enabled

URL = {"type": "string", "minLength": 1, "maxLength": download.URL_MOST}
_FLAG = {"type": ["boolean", "null"]}
_IMPORT = v.obj(
    {
        "method": v.obj(
            {"name": v.NAME, "uri": v.or_null(URL | {"minLength": 0})}
            | dict.fromkeys(("glance_image_id", "glance_region", "glance_service_interface"), v.or_null(v.TEXT)),
            ["name"],
        ),
        "stores": {"type": ["array", "null"], "maxItems": 16, "items": v.NAME},
        "all_stores": _FLAG,
        "all_stores_must_succeed": _FLAG,
    },
    ["method"],
)
_REMEDIES = {
    "web-download": " To enable it, the operator must set download_hosts.",
    "copy-image": " This cloud has only one writable store.",
}


def methods() -> list[str]:
    offered = {"glance-direct": True, "web-download": download.is_offered(), "copy-image": len(enabled.writable()) > 1}
    return [name for name, is_offered in offered.items() if is_offered]


@route("POST", "/images/<image_id>/import", needs="member", success=202, body=_IMPORT)
def start(request: Request, image_id: str) -> Answer:
    body = request.body
    name = body["method"]["name"]
    if name not in methods():
        remedy = _REMEDIES.get(name, "")
        raise errors.BadRequest(
            f"method.name: {name} is not available. This cloud supports only {' and '.join(methods())}.{remedy}"
        )
    names, is_copy = stores.asked(request, body), name == "copy-image"
    url = checked("method.uri", body["method"].get("uri") or "") if name == "web-download" else None

    def image() -> ImageRow:
        return awaiting(request, image_id, "active" if is_copy else "queued" if url else "uploading")

    def lacking() -> ImageRow:
        row = image()
        if has_it := set(names) & set(row.stored_in()):
            raise errors.BadRequest(f"stores: image {image_id} is already in {min(has_it)}.")
        return row

    there = request.store.read(image).stored_in()
    if body.get("all_stores"):
        names = [one for one in names if one not in there]
    wanted = imports.Wanted(names, body.get("all_stores_must_succeed") is not False, url, is_copy=is_copy)
    if wanted.all_must_succeed:
        stores.check(request, names)
    given = {"image_id": image_id, "import_req": body, "backend": names}
    with limited():
        imports.start(
            request.services, request.context, image_id, lacking, kind="api_image_import", given=given, wanted=wanted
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
        needed = "staged (uploading)" if status == "uploading" else status
        raise errors.Conflict(f"Image {image_id} is {row.status}, but must be {needed} for this operation.")
    if imports.is_under_way(image_id):
        raise errors.Conflict(f"Image {image_id} is being copied. Retry when the copy has finished.")
    if not row.disk_format or not row.container_format:
        raise errors.Conflict("Properties disk_format, container_format must be set prior to an import.")
    return row
