"""Images through compute, to 2.35 (their properties to 2.38): read, described and deleted, for old clients."""

from __future__ import annotations

from typing import Any

from nova0.controller.api import paging
from nova0.controller.api.compute.server_metadata import ALL, ONE
from nova0.controller.api.compute.views import times
from nova0.controller.api.compute.views.links import pair
from nova0.controller.api.image import search
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.db.image_tables import ImageRow
from nova0.controller.errors import BadRequest, NotFound
from nova0.controller.formats import validation as v
from nova0.controller.image import boot_image
from nova0.controller.image.service import images
from nova0.controller.image.service import metadata as service
from nova0.controller.numbers import whole
from nova0.system import cooperative

_FILTERS = ("name", "status", "server", "type", "changes-since", "minRam", "minDisk")
_QUERY: dict[str, Any] = paging.SORTED_QUERY | {name: v.TEXT for name in _FILTERS}
_STATUS = {"active": ("ACTIVE", 100), "queued": ("SAVING", 0), "saving": ("SAVING", 50), "importing": ("SAVING", 50),
           "uploading": ("SAVING", 50), "deleted": ("DELETED", 0), "killed": ("ERROR", 0)}  # fmt: skip


@route("GET", "/images", needs="reader", until="2.35", query=_QUERY, returns={"images": object})
def brief_list(request: Request) -> dict[str, Any]:
    return _list(request, _brief)


@route("GET", "/images/detail", needs="reader", until="2.35", query=_QUERY, returns={"images": object})
def full_list(request: Request) -> dict[str, Any]:
    return _list(request, _full)


@route("GET", "/images/<image_id>", needs="reader", until="2.35", returns={"image": dict})
def show(request: Request, image_id: str) -> dict[str, Any]:
    return {"image": _full(request, service.get_image(request, image_id))}


@route("GET", "/images/<image_id>/metadata", needs="reader", until="2.38", returns={"metadata": dict})
def metadata(request: Request, image_id: str) -> dict[str, Any]:
    return {"metadata": _texts(service.get_image(request, image_id))}


@route("GET", "/images/<image_id>/metadata/<key>", needs="reader", until="2.38", returns={"meta": dict})
def metadata_item(request: Request, image_id: str, key: str) -> dict[str, Any]:
    texts = _texts(service.get_image(request, image_id))
    if key not in texts:
        raise NotFound("Metadata item was not found")
    return {"meta": {key: texts[key]}}


@route("DELETE", "/images/<image_id>", needs="member", until="2.35", success=204)
def delete(request: Request, image_id: str) -> None:
    service.get_image(request, image_id)
    images.delete(request, image_id)


@route("POST", "/images/<image_id>/metadata", needs="member", until="2.38", body=ALL, returns={"metadata": dict})
def merge(request: Request, image_id: str) -> dict[str, Any]:
    return {"metadata": _texts(service.merge(request, image_id, request.body["metadata"]))}


@route("PUT", "/images/<image_id>/metadata", needs="member", until="2.38", body=ALL, returns={"metadata": dict})
def replace(request: Request, image_id: str) -> dict[str, Any]:
    return {"metadata": _texts(service.replace(request, image_id, request.body["metadata"]))}


@route("PUT", "/images/<image_id>/metadata/<key>", needs="member", until="2.38", body=ONE, returns={"meta": object})
def put(request: Request, image_id: str, key: str) -> dict[str, Any]:
    meta = request.body["meta"]
    if key not in meta:
        raise BadRequest("Request body and URI mismatch")
    service.merge(request, image_id, meta)
    return {"meta": meta}


@route("DELETE", "/images/<image_id>/metadata/<key>", needs="member", until="2.38", success=204)
def delete_item(request: Request, image_id: str, key: str) -> None:
    service.delete_item(request, image_id, key)


def _list(request: Request, view: Any) -> dict[str, Any]:
    query = request.query
    conditions = [_condition(name, text) for name in _FILTERS if (text := query.get(name))]
    keys = paging.sort_keys(query, [("created_at", "desc"), ("id", "desc")], ["created_at", "id", "name", "status"])
    limit = paging.limit_of(query)
    page, more = search.rows(request, boot_image.visible(request.context), conditions, keys, limit)
    last = page[-1].id if page else ""
    return {"images": cooperative.each(lambda row: view(request, row), page)} | paging.compute_links(
        request, "images", page, limit, more, last
    )


def _condition(name: str, text: str) -> Any:
    """Raises BadRequest."""
    properties = ImageRow.properties
    if name == "name":
        return ImageRow.name == text
    if name == "status":
        if text.upper() == "UNKNOWN":
            return ImageRow.status.not_in(list(_STATUS))
        return ImageRow.status.in_([status for status, (shown, _) in _STATUS.items() if shown == text.upper()])
    if name == "server":
        return properties.has("instance_uuid", text.rsplit("/", 1)[-1])
    if name == "type":
        typed = properties.has("image_type", text)
        return typed | ~properties.has("image_type") if text == "base" else typed
    if name == "changes-since":
        return ImageRow.updated_at >= _time(text)
    number = whole(text)
    if number is None:
        raise BadRequest(f"Invalid {name} filter [{text}]")
    return {"minRam": ImageRow.min_ram, "minDisk": ImageRow.min_disk}[name] >= number


def _time(text: str) -> float:
    try:
        return times.parse(text)
    except ValueError:
        raise BadRequest(f"Invalid changes-since filter [{text}]") from None


def _status(row: ImageRow) -> tuple[str, int]:
    return _STATUS.get(row.status, ("UNKNOWN", 0))


def _texts(row: ImageRow) -> dict[str, str]:
    return {key: str(value) for key, value in row.properties.items() if value is not None}


def _brief(request: Request, row: ImageRow) -> dict[str, Any]:
    alternate = {
        "rel": "alternate",
        "type": "application/vnd.openstack.image",
        "href": request.services.url(f"/image/v2/images/{row.id}"),
    }
    return {"id": row.id, "name": row.name, "links": [*pair(request, "images", row.id), alternate]}


def _full(request: Request, row: ImageRow) -> dict[str, Any]:
    status, progress = _status(row)
    view = _brief(request, row) | {
        "status": status,
        "progress": progress,
        "minRam": row.min_ram,
        "minDisk": row.min_disk,
        "created": times.seconds_z(row.created_at),
        "updated": times.seconds_z(row.updated_at),
        "metadata": _texts(row),
        "OS-EXT-IMG-SIZE:size": row.size or 0,
    }
    if row.properties.get("instance_uuid"):
        server = row.properties["instance_uuid"]
        view["server"] = {"id": server, "links": pair(request, "servers", server)}
    return view
