"""Image records, their attributes, tags and activation. `image_data` transfers their contents."""

from __future__ import annotations

import uuid
from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

from nova0.controller import errors
from nova0.controller.caller import Caller, service_call
from nova0.controller.db.base_table import now
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.db.image_tables import ImageMemberRow, ImageRow
from nova0.controller.hooks import Hook
from nova0.controller.image import access, catalogue, fields, storage
from nova0.controller.quota import images as quota
from nova0.system.threads import offload

VOLUMES_READING: Hook[[str], list[str]] = Hook("volumes_reading_image")


class Change(NamedTuple):
    operation: str  # "add", "replace" or "remove"
    name: str  # A built-in attribute or a custom property.
    value: Any = None


@service_call("image GET /images", needs="reader", resource="image")
def visible(
    caller: Caller, *, visibility: str | None = None, member_status: str = "accepted", hidden: bool = False
) -> Any:
    """Select the images that the caller may list. `visibility` and `member_status` also accept "all".

    Other projects' community images are included only if `visibility` requests them or the caller is an administrator.
    """
    context, table = caller.context, ImageRow
    selected = table.select().where(table.deleted_at.is_null(), table.hidden == hidden)
    if visibility not in (None, "all"):
        selected = selected.where(table.visibility == visibility)
    if context.is_admin:
        return selected
    member = ImageMemberRow.select(ImageMemberRow.image_id).where(ImageMemberRow.member_id == context.project_id)
    if member_status != "all":
        member = member.where(ImageMemberRow.status == member_status)
    seen = (table.owner == context.project_id) | (table.visibility == "public")
    seen = seen | ((table.visibility == "shared") & table.id.in_(member))
    if visibility in ("community", "all"):
        seen = seen | (table.visibility == "community")
    return selected.where(seen)


@service_call("image GET /images/{id}", needs="reader", resource="image")
def get(caller: Caller, image_id: str) -> ImageRow:
    return caller.store.read(lambda: access.get_visible(caller, image_id))


@service_call("image POST /images", needs="member", resource="image")
def create(caller: Caller, wanted: Mapping[str, Any], image_id: str | None = None) -> ImageRow:
    """Create a queued image. `wanted` holds built-in attributes and custom properties, which are validated in order."""
    owner = caller.context.project_id if caller.context.is_admin and wanted.get("owner") else caller.project_id
    image_id = image_id or str(uuid.uuid4())
    _check_id(image_id)
    given = {name: value for name, value in wanted.items() if name not in fields.CHECKS}
    if len(given) > fields.MAX_PROPERTIES_PER_CALL:
        raise errors.ApiError(
            413, f"One request can set at most {fields.MAX_PROPERTIES_PER_CALL} properties of an image."
        )

    def closure() -> ImageRow:
        if ImageRow.get_or_none(ImageRow.id == image_id) is not None:
            raise errors.Conflict(f"Image ID {image_id} already exists!")
        row = ImageRow(id=image_id, owner=owner, properties={}, tags=[])
        quota.properties(owner or "", {}, given)  # This runs before the slower validation of each property.
        for name, value in wanted.items():
            fields.set_field(caller, row, name, value)
        fields.check_protected(caller.context, {}, row.properties)
        quota.one_more(row.owner or "")
        quota.properties(row.owner or "", {}, row.properties)
        row.save(force_insert=True)
        return row

    return caller.store.write(closure)


@service_call("image PATCH /images/{id}", needs="member", resource="image")
def update(caller: Caller, image_id: str, changes: Sequence[Change]) -> ImageRow:
    """Apply all the changes in order, or none of them."""

    def closure() -> ImageRow:
        if not changes:  # Some clients send an empty patch to read the image.
            return access.get_visible(caller, image_id)
        row = access.get_owned(caller, image_id)
        before = dict(row.properties)
        for operation, name, value in changes:
            _apply(caller, row, operation, name, value)
        fields.check_protected(caller.context, before, row.properties)
        quota.properties(row.owner or "", before, row.properties)
        row.updated_at = now()
        row.save()
        return row

    return caller.store.write(closure)


@service_call("image DELETE /images/{id}", needs="member", resource="image")
def delete(caller: Caller, image_id: str) -> None:
    def closure() -> None:
        row = access.get_owned(caller, image_id)
        if row.protected:
            raise errors.Forbidden(f"Image {image_id} is protected and cannot be deleted.")
        boots = (InstanceRow.kernel_id == image_id) | (InstanceRow.ramdisk_id == image_id)
        shelved = InstanceRow.shelved_image_id.is_null(False) | InstanceRow.task_state.startswith("shelving")
        shelved |= InstanceRow.vm_state.startswith("shelved")
        if InstanceRow.select().where(boots, shelved, InstanceRow.deleted_at.is_null()).exists():
            raise errors.Conflict(
                f"Image {image_id} is in use by a shelved server: unshelve or delete the server first.", "ImageInUse"
            )
        if VOLUMES_READING.one(image_id):
            raise errors.Conflict(
                f"Image {image_id} is being written to a volume. Retry when that has finished.", "ImageInUse"
            )
        catalogue.delete(image_id)

    caller.store.write(closure)
    offload(storage.remove, caller.services.state_dir, image_id)


@service_call("image PUT /images/{id}/tags/{id}", needs="member", resource="image")
def add_tag(caller: Caller, image_id: str, tag: str) -> None:
    def closure() -> None:
        row = access.get_owned(caller, image_id)
        fields.set_field(caller, row, "tags", [*row.tags, tag])
        row.updated_at = now()
        row.save()

    caller.store.write(closure)


@service_call("image DELETE /images/{id}/tags/{id}", needs="member", resource="image")
def remove_tag(caller: Caller, image_id: str, tag: str) -> None:
    def closure() -> None:
        row = access.get_owned(caller, image_id)
        if tag not in row.tags:
            raise errors.ApiError(404, f"Tag {tag} is not on image {image_id}.", resource="image_tag")
        row.tags, row.updated_at = [one for one in row.tags if one != tag], now()
        row.save()

    caller.store.write(closure)


@service_call("image POST /images/{id}/actions/deactivate", needs="member", resource="image")
def deactivate(caller: Caller, image_id: str) -> None:
    _change_status(caller, image_id, "active", "deactivated")


@service_call("image POST /images/{id}/actions/reactivate", needs="member", resource="image")
def reactivate(caller: Caller, image_id: str) -> None:
    _change_status(caller, image_id, "deactivated", "active")


def _change_status(caller: Caller, image_id: str, before: str, after: str) -> None:
    def closure() -> None:
        row = access.get_owned(caller, image_id)
        if row.status not in (before, after):
            raise errors.Forbidden(f"Image status transition from {row.status} to {after} is not allowed")
        row.status, row.updated_at = after, now()
        row.save()

    caller.store.write(closure)


def _check_id(image_id: Any) -> None:
    try:
        if str(uuid.UUID(image_id)) != image_id:
            raise ValueError
    except (ValueError, AttributeError, TypeError):
        raise errors.BadRequest(f"id: {str(image_id)[:80]} is not a UUID such as {uuid.uuid4()}.") from None


def _apply(caller: Caller, row: ImageRow, operation: str, name: str, value: Any) -> None:
    own = name in row.properties
    if operation == "remove":
        if name in fields.BASE or name.startswith("os_glance"):
            raise errors.Forbidden(f"Attribute '{name}' is reserved: it can't be removed.")
        if not own:
            raise errors.Conflict(f"Property {name} does not exist.")
        row.properties = {key: kept for key, kept in row.properties.items() if key != name}
        return
    if operation == "replace" and not own and name not in fields.BASE:
        raise errors.Conflict(f"Property {name} does not exist.")
    fields.set_field(caller, row, name, value)
