"""Changes an image's properties as Compute metadata, to which the `metadata_items` quota also applies."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from nova0.controller.caller import Caller, service_call
from nova0.controller.db.base_table import now
from nova0.controller.db.image_tables import ImageRow
from nova0.controller.errors import BadRequest, NotFound
from nova0.controller.image import access, boot_image, fields
from nova0.controller.quota import check
from nova0.controller.quota import images as image_quota

Properties = dict[str, Any]


@service_call("compute GET /images/{id}", needs="reader", resource="image")
def get_image(caller: Caller, image_id: str) -> ImageRow:
    row = caller.store.read(lambda: boot_image.find(image_id, caller.context))
    if row is None:
        raise NotFound("Image not found.", "ImageNotFound")
    return row


@service_call("compute POST /images/{id}/metadata", needs="member", resource="image")
def merge(caller: Caller, image_id: str, metadata: dict[str, str]) -> ImageRow:
    return _write(caller, image_id, metadata)


@service_call("compute PUT /images/{id}/metadata", needs="member", resource="image")
def replace(caller: Caller, image_id: str, metadata: dict[str, str]) -> ImageRow:
    return _write(caller, image_id, metadata, kept=lambda current: {})


@service_call("compute DELETE /images/{id}/metadata/{id}", needs="member", resource="image")
def delete_item(caller: Caller, image_id: str, key: str) -> None:
    def without(current: Properties) -> Properties:
        if key not in current:
            raise NotFound("Metadata item was not found", resource="metadata_item")
        return {name: value for name, value in current.items() if name != key}

    _write(caller, image_id, {}, kept=without)


def _write(
    caller: Caller, image_id: str, new: dict[str, str], kept: Callable[[Properties], Properties] = dict
) -> ImageRow:
    """Set the properties to those that `kept` selects from the current ones, plus `new`."""
    get_image(caller, image_id)

    def closure() -> ImageRow:
        row = access.get_owned(caller, image_id)
        before = dict(row.properties)
        row.properties = kept(before)
        for name, value in new.items():
            if name in fields.CHECKS:
                raise BadRequest(f"metadata: {name} is an image attribute. Use the Image API to change it.")
            fields.set_field(caller, row, name, value)
        fields.check_protected(caller.context, before, row.properties)
        if len(row.properties) > len(before):
            check.metadata_items(caller.project_id, len(row.properties))
        image_quota.properties(row.owner or "", before, row.properties)
        row.updated_at = now()
        row.save()
        return row

    return caller.store.write(closure)
