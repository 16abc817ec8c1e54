"""The image a boot asks for, as the copy the server keeps. Runs inside a transaction of the store."""

from __future__ import annotations

from typing import Any

from nova0.controller.context import RequestContext
from nova0.controller.db.image_tables import ImageMemberRow, ImageRow
from nova0.controller.errors import BadRequest
from nova0.controller.image import catalogue
from nova0.objects.image import ImageRef

_GIVEN_ON = ("kernel_id", "ramdisk_id")


def ref(image_id: str, context: RequestContext) -> ImageRef:
    """An active image the caller may use, with its kernel and ramdisk. Raises BadRequest in Nova's words."""
    row = find(image_id, context)
    if row is None:
        raise BadRequest(f"Can not find requested image: {image_id}")
    if row.status != "active":
        raise BadRequest(f"Image {image_id} is not active.")
    for name in _GIVEN_ON:
        part = row.properties.get(name)
        if part and part != "nokernel" and find(str(part), context) is None:
            raise BadRequest(f"Can not find requested image: {part}")
    return catalogue.ref_of(row)


def disk_bytes(image_id: str) -> int:
    """How large a disk the image needs: what a guest sees of it, or its bytes where that is not known."""
    row = ImageRow.one("id", image_id)
    return (row.virtual_size or row.size or 0) if row else 0


def find(image_id: str, context: RequestContext) -> ImageRow | None:
    """An image that exists and is shown to the caller: its own, public, community or shared with its project."""
    row = ImageRow.one("id", image_id)
    if row is None or row.deleted_at is not None:
        return None
    if context.can_see(row.owner or "") or row.visibility in ("public", "community"):
        return row
    if row.visibility == "shared":
        member = ImageMemberRow.get_or_none(
            ImageMemberRow.image_id == row.id, ImageMemberRow.member_id == context.project_id
        )
        return row if member is not None else None
    return None


def visible(context: RequestContext) -> Any:
    """A select of all images a list shows the caller."""
    mine = ImageRow.owner == context.project_id
    query = ImageRow.select().where(ImageRow.deleted_at.is_null(), ~ImageRow.hidden)
    if not context.is_admin:
        accepted = ImageMemberRow.select(ImageMemberRow.image_id).where(
            ImageMemberRow.member_id == context.project_id, ImageMemberRow.status == "accepted"
        )
        shared = (ImageRow.visibility == "shared") & ImageRow.id.in_(accepted)
        query = query.where(mine | (ImageRow.visibility == "public") | shared)
    return query
