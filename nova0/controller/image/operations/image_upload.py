"""For operations in which a copy that a host has made becomes an image."""

from __future__ import annotations

from abc import abstractmethod
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path

from nova0.controller.conductor.base import Failed, Operation, StateT
from nova0.controller.conductor.state import State
from nova0.controller.db.image_tables import ImageRow
from nova0.controller.db.operation_tables import OperationRow
from nova0.controller.image import catalogue, storage
from nova0.controller.image.copies import Copies
from nova0.controller.image.stores import enabled
from nova0.controller.image.stores.base import ImageStoreFailed
from nova0.controller.quota import images as image_quota
from nova0.disk_image.layout import BadFormat
from nova0.mesh.streams.files import FileOffer, Files
from nova0.mesh.streams.offers import fetch_offered
from nova0.system.threads import offload


class ImageUploadState(State, kw_only=True):
    image_id: str  # A queued image.
    format: str  # The disk format of the copy.
    source: str  # The host that has the copy.
    uploaded: bool = False


class ImageUpload(Operation[StateT]):
    """A mixin for server and volume operations whose data also has the keys of ImageUploadState."""

    @property
    def _upload(self) -> ImageUploadState:
        return ImageUploadState.of(self.data)

    @abstractmethod
    def offered(self, peer: str) -> FileOffer:
        """The copy, for that host to fetch."""

    def make_image(self) -> None:
        """Fetch the copy by a stream that can be resumed, then take it in as any upload: hashed, and looked into.
        Raises Failed; HostSilent and FileIncomplete, after which it may be called again."""
        state_dir, image_id = self.context.state_dir, self._upload.image_id
        try:
            if not self._upload.uploaded:
                self._fetch(storage.fetched(state_dir, image_id))
                self._take_in(storage.fetched(state_dir, image_id))
        except (
            OSError,
            storage.ImageGone,
            storage.UploadBusy,
            storage.StorageFull,
            image_quota.OverLimit,
            BadFormat,
            ImageStoreFailed,
        ) as error:
            self.context.store.read(self._awaiting)
            raise Failed(
                f"image {image_id} cannot be stored on {self.context.bus.host}: {str(error) or 'it is in use'}"
            ) from error
        offload(storage.remove_fetched, state_dir, image_id)

    def _awaiting(self, size: int = 0) -> None:
        """In a transaction. Raises Failed where the image awaits no bytes any more, OverLimit."""
        row = ImageRow.known("id", self._upload.image_id)
        if row.status not in ("queued", "saving"):
            raise Failed(f"image {row.id} is {row.status}: it was changed by another request")
        image_quota.bytes_more(row.owner or "", size)

    def _fetch(self, path: Path) -> None:
        def watch(done: int, size: int) -> None:
            self.raise_if_interrupted()
            self.progress({"percent": 100 * done / max(size, 1)})

        if not path.exists():
            offer = self.offered(self.context.bus.host)
            offer.ticket.check_of(self._upload.source)
            self.context.store.read(lambda: self._awaiting(offer.size))
            storage.check_room(self.context.state_dir, offer.size)
            fetch_offered(Files(self.context.bus), offer, path, watch)

    def _take_in(self, path: Path) -> None:
        state_dir, image_id, size = self.context.state_dir, self._upload.image_id, path.stat().st_size

        def begin() -> None:
            self._awaiting(size)
            ImageRow.change({"id": image_id}, status="saving", disk_format=self._upload.format, container_format="bare")

        @contextmanager
        def saving() -> Iterator[str]:
            self.write(begin)
            yield self._upload.format

        def activate(received: storage.Received) -> None:
            self._awaiting(size)
            catalogue.activate(image_id, received)
            OperationRow.change({"uuid": self.row.uuid}, data=self.data | {"uploaded": True})

        copies = Copies(self.context.store, state_dir, image_id, [enabled.default()], watch=self.raise_if_interrupted)
        with open(path, "rb") as file:
            storage.receive(
                state_dir,
                image_id,
                storage.blocks_of(file),
                size,
                saving=saving(),
                done=lambda got: self.write(partial(activate, got)),
                keep=copies.keep,
            )
