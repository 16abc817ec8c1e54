"""Uploads, stages and downloads the contents of an image as a stream."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from functools import partial

from nova0.controller import errors
from nova0.controller.caller import Caller, service_call
from nova0.controller.db.image_tables import ImageRow
from nova0.controller.db.store import StoreUnavailable
from nova0.controller.errors import ApiError
from nova0.controller.image import access, cache, catalogue, storage
from nova0.controller.image.copies import Copies
from nova0.controller.image.service import stores
from nova0.controller.quota import images as quota
from nova0.disk_image.layout import BadFormat


@service_call("image PUT /images/{id}/file", needs="member", resource="image")
def upload(
    caller: Caller, image_id: str, blocks: Iterable[bytes], length: int | None, store: str | None = None
) -> None:
    """Store the data and activate the image. After a failure, the image is queued again."""
    with stores.unavailable():
        _receive(caller, image_id, blocks, length, stores.choose(store), to_stage=False)


@service_call("image PUT /images/{id}/stage", needs="member", resource="image")
def stage(caller: Caller, image_id: str, blocks: Iterable[bytes], length: int | None, store: str | None = None) -> None:
    """Keep the data for a later import. `store` is only validated, because the import chooses the stores."""
    with stores.unavailable():
        _receive(caller, image_id, blocks, length, stores.choose(store), to_stage=True)


@service_call("image GET /images/{id}/file", needs="reader", resource="image")
def get_downloadable(caller: Caller, image_id: str) -> ImageRow | None:
    """Return the image if the caller may download it, or None if it has no data yet."""
    row = caller.store.read(lambda: access.get_visible(caller, image_id))
    if row.status == "deactivated" and not caller.context.is_admin:
        raise errors.Forbidden("The requested image has been deactivated. Image data download is forbidden.")
    return row if row.status in ("active", "deactivated") else None


def read(caller: Caller, row: ImageRow, start: int, stop: int) -> Iterator[bytes]:
    """Open a byte range of an image that `get_downloadable` returned. `stop` is exclusive."""
    try:
        with stores.unavailable():
            file = cache.file_of(caller.services.state_dir, row)
        return storage.send(caller.services.state_dir, file.name, start, stop)
    except storage.StorageFull:
        raise ApiError(
            507,
            f"The controller does not have enough free space to fetch image {row.id} from its store.",
            resource="image",
        ) from None
    except FileNotFoundError:
        raise ApiError(404, f"The data of image {row.id} is missing on this controller.", resource="image") from None


def _receive(
    caller: Caller, image_id: str, blocks: Iterable[bytes], length: int | None, names: list[str], to_stage: bool
) -> None:
    def done(received: storage.Received) -> None:
        if not caller.store.write(lambda: _record(image_id, received, to_stage)):
            raise storage.ImageGone

    state_dir = caller.services.state_dir
    owner = caller.store.read(lambda: _get_uploadable(caller, image_id, to_stage)).owner or ""
    uploads: quota.Uploads = caller.services.uploads
    keep: storage.Keep = partial(storage.renamed, storage.staged(state_dir, image_id))
    if not to_stage:
        stores.check(caller, names)
        keep = Copies(caller.store, state_dir, image_id, names, counted=partial(uploads.held, owner)).keep
    try:
        storage.receive(
            state_dir,
            image_id,
            uploads.watched(
                owner,
                blocks,
                lambda: caller.store.read(lambda: quota.room(owner)),
                length,
                lambda size: caller.store.read(lambda: quota.size_remedy(owner, size)),
            ),
            length,
            saving=_saving(caller, image_id, to_stage),
            done=done,
            keep=keep,
        )
    except storage.UploadBusy:
        raise errors.Conflict(f"Image {image_id} is being uploaded by another request.") from None
    except storage.ImageGone:
        raise ApiError(410, f"Image {image_id} was deleted during the upload.") from None
    except storage.StorageFull as error:
        raise ApiError(413 if error.too_large else 507, str(error)) from None
    except BadFormat as error:
        raise errors.BadRequest(f"Image {image_id} was refused: {error}.") from None


def _get_uploadable(caller: Caller, image_id: str, to_stage: bool) -> ImageRow:
    """Return an image that can accept data.

    The status `saving` is accepted because it remains after a controller crash. A lock excludes concurrent uploads.
    """
    row = access.get_owned(caller, image_id)
    if row.status not in ("queued", "saving"):
        raise errors.Conflict(f"Image status transition from {row.status} to saving is not allowed")
    if not to_stage and not (row.disk_format and row.container_format):
        raise errors.BadRequest("Properties disk_format, container_format must be set prior to saving data.")
    return row


@contextmanager
def _saving(caller: Caller, image_id: str, to_stage: bool) -> Iterator[str | None]:
    """Set the status `saving`, which freezes the disk format, and queue the image again after any failure.

    Yield the format to verify, or None for staged data, which the import verifies.
    """

    def begin() -> str:
        row = _get_uploadable(caller, image_id, to_stage)
        catalogue.turn(image_id, "queued", "saving")
        return row.disk_format or ""

    declared = caller.store.write(begin)
    try:
        yield None if to_stage else declared
    except BaseException:
        with suppress(StoreUnavailable):  # In that case, `catalogue.sweep` queues the image later.
            caller.store.write(lambda: catalogue.turn(image_id, "saving", "queued"))
        raise


def _record(image_id: str, received: storage.Received, to_stage: bool) -> bool:
    row = ImageRow.one("id", image_id)
    quota.bytes_more((row.owner if row else None) or "", received.size)
    return (catalogue.stage if to_stage else catalogue.activate)(image_id, received)
