"""Images: made, listed, shown, deleted. Their bytes have a file of their own (image_data.py)."""

from __future__ import annotations

import uuid
from typing import Any

from nova0.controller import errors
from nova0.controller.api.image import fields, image_import, search, views
from nova0.controller.api.image.limited import limited
from nova0.controller.api.request import Answer, Request
from nova0.controller.api.resource import route
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.db.image_tables import ImageRow
from nova0.controller.image import catalogue, storage
from nova0.controller.image.stores import enabled
from nova0.controller.quota import images
from nova0.controller.volume import work
from nova0.system.threads import offload


@route("POST", "/images", needs="member", success=201, takes=fields.CREATE)
def create(request: Request) -> Answer:
    body = request.body
    if not isinstance(body, dict):
        raise errors.BadRequest("The body must be a JSON object: the image's attributes.")
    wanted = dict(body)
    owner = request.context.project_id if request.context.is_admin and wanted.get("owner") else request.project_id
    image_id = wanted.pop("id", None) or str(uuid.uuid4())
    _check_id(image_id)
    given = {name: value for name, value in wanted.items() if name not in fields.CHECKS}
    if len(given) > fields.PROPERTIES_AT_ONCE:
        raise errors.ApiError(413, f"One request can set at most {fields.PROPERTIES_AT_ONCE} properties of an image.")

    def closure() -> dict[str, Any]:
        if ImageRow.get_or_none(ImageRow.id == image_id) is not None:
            raise errors.Conflict(f"Image ID {image_id} already exists!")
        row = ImageRow(id=image_id, owner=owner, properties={}, tags=[])
        with limited():  # before each is looked at
            images.properties(owner or "", {}, given)
        for name, value in wanted.items():
            fields.set_field(request, row, name, value)
        fields.check_protected(request.context, {}, row.properties)
        with limited():
            images.one_more(row.owner or "")
            images.properties(row.owner or "", {}, row.properties)
        row.save(force_insert=True)
        return views.view(row)

    made = request.store.write(closure)
    headers = {
        "Location": f"{request.prefix}/images/{image_id}",
        "OpenStack-image-import-methods": ",".join(image_import.methods()),
        "OpenStack-image-store-ids": ",".join(enabled.names()),
    }
    return Answer(made, headers=headers)


def _check_id(image_id: Any) -> None:
    try:
        if str(uuid.UUID(image_id)) != image_id:
            raise ValueError
    except (ValueError, AttributeError, TypeError):
        raise errors.BadRequest(f"id: {str(image_id)[:80]} is not a UUID such as {uuid.uuid4()}.") from None


@route("GET", "/images", needs="reader", query_open=True)
def index(request: Request) -> dict[str, Any]:
    return search.page(request)


@route("GET", "/images/<image_id>", needs="reader")
def show(request: Request, image_id: str) -> dict[str, Any]:
    shown = request.store.read(lambda: views.view(views.get(request, image_id)))
    # Terraform providers from before 2021 take `stores` for a user's property and try to delete it at every run.
    # They expect a Glance without multi-store support, which omits it. Other clients have always got it from nova0.
    if shown.get("stores") == "file" and "Terraform Plugin SDK/1." in (request.header("User-Agent") or ""):
        del shown["stores"]
    return shown


@route("DELETE", "/images/<image_id>", needs="member", success=204)
def delete(request: Request, image_id: str) -> None:
    def closure() -> None:
        row = views.own(request, image_id)
        if row.protected:
            raise errors.Forbidden(f"Image {image_id} is protected and cannot be deleted.")
        boots = (InstanceRow.kernel_id == image_id) | (InstanceRow.ramdisk_id == image_id)
        shelved = InstanceRow.shelved_image_id.is_null(False) | InstanceRow.task_state.startswith("shelving")
        shelved |= InstanceRow.vm_state.startswith("shelved")
        if InstanceRow.select().where(boots, shelved, InstanceRow.deleted_at.is_null()).exists():
            raise errors.Conflict(
                f"Image {image_id} is in use by a shelved server: unshelve or delete the server first."
            )
        if work.using_image(image_id):
            raise errors.Conflict(f"Image {image_id} is being written to a volume. Retry when that has finished.")
        catalogue.delete(image_id)

    request.store.write(closure)
    offload(storage.remove, request.services.state_dir, image_id)
