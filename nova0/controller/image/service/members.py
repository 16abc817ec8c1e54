"""The projects that an image is shared with. Each member decides whether the image appears in its lists."""

from __future__ import annotations

import peewee

from nova0.controller import errors
from nova0.controller.caller import Caller, service_call
from nova0.controller.db.base_table import now
from nova0.controller.db.image_tables import ImageMemberRow
from nova0.controller.image import access

MAX_MEMBERS = 128


@service_call("image GET /images/{id}/members", needs="reader", resource="image_member")
def of_image(caller: Caller, image_id: str) -> list[ImageMemberRow]:
    def closure() -> list[ImageMemberRow]:
        image = access.get_visible(caller, image_id)
        if image.visibility != "shared":
            raise errors.Forbidden("Only shared images have members.")
        rows = ImageMemberRow.select().where(ImageMemberRow.image_id == image_id).order_by(ImageMemberRow.created_at)
        if not caller.context.can_see(image.owner or ""):
            rows = rows.where(ImageMemberRow.member_id == caller.context.project_id)
        return list(rows)

    return caller.store.read(closure)


@service_call("image GET /images/{id}/members/{id}", needs="reader", resource="image_member")
def get(caller: Caller, image_id: str, member_id: str) -> ImageMemberRow:
    return caller.store.read(lambda: _get(caller, image_id, member_id))


@service_call("image POST /images/{id}/members", needs="member", resource="image_member")
def add(caller: Caller, image_id: str, member_id: str) -> ImageMemberRow:
    def closure() -> ImageMemberRow:
        _check_owned_and_shared(caller, image_id)
        if ImageMemberRow.select().where(ImageMemberRow.image_id == image_id).count() >= MAX_MEMBERS:
            raise errors.ApiError(413, f"The limit of {MAX_MEMBERS} members of an image is reached.", kind="OverQuota")
        try:
            ImageMemberRow.insert(image_id=image_id, member_id=member_id).execute()
        except peewee.IntegrityError:
            raise errors.Conflict(f"Member {member_id} is duplicated for image {image_id}") from None
        return ImageMemberRow.get(image_id=image_id, member_id=member_id)

    return caller.store.write(closure)


@service_call("image PUT /images/{id}/members/{id}", needs="member", resource="image_member")
def set_status(caller: Caller, image_id: str, member_id: str, status: str) -> ImageMemberRow:
    """Set the membership to "pending", "accepted" or "rejected". The image's owner cannot do this for a member."""

    def closure() -> ImageMemberRow:
        row = _get(caller, image_id, member_id)
        if member_id != caller.context.project_id and not caller.context.is_admin:
            raise errors.Forbidden("Only the member project can accept or reject an image.")
        table = ImageMemberRow
        table.update(status=status, updated_at=now()).where(
            table.image_id == image_id, table.member_id == member_id
        ).execute()
        row.status = status
        return row

    return caller.store.write(closure)


@service_call("image DELETE /images/{id}/members/{id}", needs="member", resource="image_member")
def remove(caller: Caller, image_id: str, member_id: str) -> None:
    def closure() -> None:
        _check_owned_and_shared(caller, image_id)
        _get(caller, image_id, member_id)
        table = ImageMemberRow
        table.delete().where(table.image_id == image_id, table.member_id == member_id).execute()

    caller.store.write(closure)


def _check_owned_and_shared(caller: Caller, image_id: str) -> None:
    if access.get_owned(caller, image_id).visibility != "shared":
        raise errors.Forbidden("Only shared images have members.")


def _get(caller: Caller, image_id: str, member_id: str) -> ImageMemberRow:
    """Return a membership. The image's owner sees every member, and a member sees only itself."""
    image = access.get_visible(caller, image_id)
    allowed = caller.context.can_see(image.owner or "") or member_id == caller.context.project_id
    row = ImageMemberRow.get_or_none(image_id=image_id, member_id=member_id)
    if row is None or not allowed:
        raise errors.ApiError(404, f"{member_id} not found in the member list of the image {image_id}.")
    return row
