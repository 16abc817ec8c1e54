"""Who a shared image is shared with; the project it is offered to decides whether to see it in lists."""

from __future__ import annotations

from typing import Any

from nova0.controller import errors
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.db.image_tables import ImageMemberRow
from nova0.controller.formats import validation as v
from nova0.controller.formats.times import iso_z
from nova0.controller.image.service import members as service

_ADD = v.obj({"member": v.NAME}, ["member"], extra=True)
_DECIDE = v.obj({"status": {"enum": ["pending", "accepted", "rejected"]}, "member": v.NAME}, ["status"], extra=True)
_FIELDS = {
    "image_id": object,
    "member_id": object,
    "status": object,
    "created_at": str,
    "updated_at": str,
    "schema": str,
}
_MEMBERS_RESPONSE = {"members": [_FIELDS], "schema": str}
_SHOW_RESPONSE = _FIELDS


def view(row: ImageMemberRow) -> dict[str, Any]:
    return {
        "image_id": row.image_id,
        "member_id": row.member_id,
        "status": row.status,
        "created_at": iso_z(row.created_at),
        "updated_at": iso_z(row.updated_at),
        "schema": "/v2/schemas/member",
    }


@route("GET", "/images/<image_id>/members", needs="reader", returns=_MEMBERS_RESPONSE)
def index(request: Request, image_id: str) -> dict[str, Any]:
    return {"members": [view(row) for row in service.of_image(request, image_id)], "schema": "/v2/schemas/members"}


@route("GET", "/images/<image_id>/members/<member_id>", needs="reader", returns=_SHOW_RESPONSE)
def show(request: Request, image_id: str, member_id: str) -> dict[str, Any]:
    return view(service.get(request, image_id, member_id))


@route("POST", "/images/<image_id>/members", needs="member", body=_ADD, returns=_SHOW_RESPONSE)
def add(request: Request, image_id: str) -> dict[str, Any]:
    return view(service.add(request, image_id, request.body["member"]))


@route("PUT", "/images/<image_id>/members/<member_id>", needs="member", body=_DECIDE, returns=_SHOW_RESPONSE)
def decide(request: Request, image_id: str, member_id: str) -> dict[str, Any]:
    """The member's word, not the owner's. Clients send its id in the body, too."""
    if request.body.get("member", member_id) != member_id:
        raise errors.BadRequest(f"member must match the member ID in the URL, {member_id}.")
    return view(service.set_status(request, image_id, member_id, request.body["status"]))


@route("DELETE", "/images/<image_id>/members/<member_id>", needs="member", success=204)
def remove(request: Request, image_id: str, member_id: str) -> None:
    service.remove(request, image_id, member_id)
