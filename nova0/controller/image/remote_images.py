"""Records images whose data comes from a parent or a cell. Call these functions inside a transaction."""

from __future__ import annotations

from nova0.controller.db.base_table import now
from nova0.controller.db.image_tables import ImageMemberRow, ImageRow
from nova0.controller.errors import BadRequest, Conflict, Forbidden
from nova0.controller.image.formats import CONTAINER_FORMATS, DISK_FORMATS
from nova0.controller.quota import images as quota
from nova0.objects.image import ImageRef


def save_copy(image: ImageRef, owner: str, project_id: str) -> bool:
    """Create or update the copy of a parent's image, and share it with a project. Return whether it has its data."""
    if image.disk_format not in DISK_FORMATS or image.container_format not in CONTAINER_FORMATS:
        raise BadRequest(f"Image {image.id} has a format that this cloud does not know.")
    details = {
        "name": image.name,
        "min_disk": image.min_disk_gb,
        "min_ram": image.min_ram_mb,
        "properties": image.properties,
    }
    data = {"size": image.size, "sha512": image.sha512, "disk_format": image.disk_format}
    row = ImageRow.one("id", image.id)
    # Hosts cache an image by its ID, so the ID can never get other data, even after a deletion.
    if row and (row.owner != owner or any(getattr(row, name) != value for name, value in data.items())):
        raise Conflict(f"This cloud has another image with the ID {image.id}.")
    if row is None:
        ImageRow.create(id=image.id, owner=owner, container_format=image.container_format, **data, **details)
    elif row.deleted_at is not None:
        ImageRow.change({"id": image.id}, status="queued", deleted_at=None, updated_at=now(), **details)
    elif row.status not in ("queued", "active"):
        raise Conflict(f"Image {image.id} is {row.status} in this cloud.")
    elif any(getattr(row, name) != value for name, value in details.items()):
        ImageRow.change({"id": image.id}, updated_at=now(), **details)
    ImageMemberRow.insert(image_id=image.id, member_id=project_id, status="accepted").on_conflict_ignore().execute()
    return row is not None and row.status == "active"


def prepare_download(image_id: str, source: ImageRef, cell: str) -> bool:
    """Prepare a queued image for the data that a cell offers. Return False if the image already has its data."""
    row = ImageRow.known("id", image_id)
    if row.status == "active":
        return False
    if row.status != "queued":
        raise BadRequest(f"Image {image_id} is {row.status}: it was changed by another request.")
    if source.disk_format not in DISK_FORMATS:
        raise BadRequest(f"Cell {cell} offers an image in the unknown format {source.disk_format}.")
    try:
        quota.bytes_more(row.owner or "", source.size)
    except quota.OverLimit as error:
        raise Forbidden(str(error)) from None
    ImageRow.change({"id": image_id}, disk_format=source.disk_format)
    return True
