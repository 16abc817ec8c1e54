"""Receives copies of the parent's images. Its domain owns them, and shares each with the projects that use it."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from nova0.controller.caller import Caller
from nova0.controller.cells import image_files
from nova0.controller.cells.child.access import require_parent
from nova0.controller.db.image_tables import ImageRow
from nova0.controller.errors import ApiError, BadRequest, NotFound
from nova0.controller.image import catalogue, remote_images, storage
from nova0.objects.cell import ImageProgress
from nova0.objects.image import ImageRef


def offer(caller: Caller, image: ImageRef) -> ImageProgress:
    """Register an image for the caller's project, and return how much of its data this cloud has."""
    domain_id, project_id, state_dir = require_parent(caller), caller.project_id, caller.services.state_dir
    if caller.store.write(lambda: remote_images.save_copy(image, domain_id, project_id)):
        return ImageProgress(is_active=True)
    received = image_files.received_bytes(state_dir, image.id)
    if 2 * image.size - received > storage.room(state_dir):  # The data is copied once while it is verified.
        raise ApiError(507, f"The controller does not have enough free space for image {image.id}.")
    return ImageProgress(is_active=False, received=received)


def receive(caller: Caller, image_id: str, offset: int, pieces: Iterable[bytes]) -> None:
    row = _get(caller, image_id)

    def limited() -> Iterator[bytes]:
        end = offset
        for piece in pieces:
            if (end := end + len(piece)) > (row.size or 0):
                raise BadRequest(f"Image {image_id} has only {row.size} bytes.")
            yield piece

    if row.status == "active":
        raise ApiError(503, f"Another request has completed image {image_id}.")  # The parent checks again.
    image_files.write(caller.services.state_dir, image_id, offset, limited())


def activate(caller: Caller, image_id: str) -> None:
    row = _get(caller, image_id)
    if row.status != "active":
        expected = ImageRef(
            id=row.id, name="", size=row.size or 0, sha512=row.sha512 or "", disk_format=row.disk_format or ""
        )
        image_files.activate(caller.store, caller.services.state_dir, image_id, expected)


def delete(caller: Caller, image_id: str) -> None:
    """Delete a copy. Nothing happens if there is none."""
    domain_id = require_parent(caller)

    def transaction() -> None:
        if ImageRow.where("id = ? AND owner = ? AND deleted_at IS NULL", image_id, domain_id):
            catalogue.delete(image_id)

    caller.store.write(transaction)


def _get(caller: Caller, image_id: str) -> ImageRow:
    condition, domain_id = "id = ? AND owner = ? AND deleted_at IS NULL", require_parent(caller)
    if rows := caller.store.read(lambda: ImageRow.where(condition, image_id, domain_id)):
        return rows[0]
    raise NotFound.of("Image", image_id)
