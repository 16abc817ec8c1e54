"""Creates an active image directly in a controller's database."""

from contextlib import nullcontext
from pathlib import Path
from typing import Any

from nova0.controller.db.base_table import new_id
from nova0.controller.db.image_tables import ImageRow
from nova0.controller.db.store import Store
from nova0.controller.image import storage
from nova0.controller.image.catalogue import activate


def register_file(
    store: Store,
    state_dir: Path,
    *,
    name: str,
    path: Path,
    disk_format: str,
    container_format: str = "bare",
    properties: dict[str, Any] | None = None,
    visibility: str = "public",
    owner: str | None = None,
    min_disk_gb: int = 0,
    min_ram_mb: int = 0,
) -> str:
    """Make an active image from a file on this machine; returns its id. Raises as storage.receive does, and OSError."""
    image_id = new_id()

    def done(received: storage.Received) -> None:
        def closure() -> None:
            ImageRow.create(
                id=image_id,
                name=name,
                visibility=visibility,
                owner=owner,
                disk_format=disk_format,
                container_format=container_format,
                min_disk=min_disk_gb,
                min_ram=min_ram_mb,
                properties=properties or {},
            )
            activate(image_id, received)

        store.write(closure)

    with open(path, "rb") as file:
        blocks = iter(lambda: file.read(1024 * 1024), b"")
        length = path.stat().st_size
        storage.receive(state_dir, image_id, blocks, length, saving=nullcontext(disk_format), done=done)
    return image_id
