"""The rules for who may see and change an image. Call these functions inside a transaction."""

from __future__ import annotations

from nova0.controller import errors
from nova0.controller.caller import Caller
from nova0.controller.db.image_tables import ImageMemberRow, ImageRow


def get_visible(caller: Caller, image_id: str) -> ImageRow:
    """Return an image that the caller may see, or raise NotFound."""
    row = ImageRow.get_or_none(ImageRow.id == image_id, ImageRow.deleted_at.is_null())
    if row is None or not _may_see(caller, row):
        raise errors.NotFound(f"No image found with ID {image_id}", "ImageNotFound", resource="image")
    return row


def get_owned(caller: Caller, image_id: str) -> ImageRow:
    """Return an image that the caller may change, or raise NotFound or Forbidden."""
    row = get_visible(caller, image_id)
    if not caller.context.can_see(row.owner or ""):
        raise errors.Forbidden(
            "You are not permitted to modify this image: it belongs to another project.", resource="image"
        )
    return row


def _may_see(caller: Caller, row: ImageRow) -> bool:
    if caller.context.can_see(row.owner or "") or row.visibility in ("public", "community"):
        return True
    if row.visibility != "shared":
        return False
    project_id = caller.context.project_id
    return (
        ImageMemberRow.get_or_none(ImageMemberRow.image_id == row.id, ImageMemberRow.member_id == project_id)
        is not None
    )
