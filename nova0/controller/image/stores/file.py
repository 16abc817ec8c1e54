"""Images as files in the controller's state_path."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing, contextmanager, nullcontext
from pathlib import Path

from nova0.controller.db.image_tables import ImageRow
from nova0.controller.image import storage
from nova0.controller.image.stores.base import ImageStore, ImageStoreFailed, Watch
from nova0.system.threads import offload


class FileStore(ImageStore):
    name = storage.FILE
    description = "Files on the controller"

    @staticmethod
    def is_enabled() -> bool:
        return True

    def url(self, image: ImageRow) -> str:
        return storage.path(self._state_dir, image.id).absolute().as_uri()

    def properties(self) -> dict[str, str]:
        return {"data_dir": str(storage.folder(self._state_dir))}

    @contextmanager
    def opened(self, image: ImageRow, watch: Watch) -> Iterator[Iterator[bytes]]:
        try:
            file = open(storage.path(self._state_dir, image.id), "rb")  # noqa: SIM115
        except OSError as error:
            raise ImageStoreFailed(self.name, str(error.strerror)) from None
        with closing(file):
            yield storage.blocks_of(file, watch)

    def put(self, image_id: str, file: Path, watch: Watch) -> None:
        with open(file, "rb") as source:
            blocks, size = storage.blocks_of(source, watch), file.stat().st_size
            storage.receive(self._state_dir, image_id, blocks, size, saving=nullcontext(None), done=lambda _: None)

    def remove(self, image_id: str) -> None:
        offload(storage.remove_bytes, self._state_dir, image_id)
