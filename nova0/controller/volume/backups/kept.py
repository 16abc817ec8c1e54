"""A backup's three objects in an image store:

    backup-ID            the volume as qcow2; of an incremental one only the blocks that its parent lacks
    backup-ID-index      see `blocks`
    backup-ID-manifest   what it is, as JSON; it has the hash of the index, which has those of the blocks

They are put and removed as an image's bytes are, so no crash leaves any that nobody knows of.
"""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path
from typing import IO, Annotated, Any

import msgspec
from msgspec import Meta
from oslo_config import cfg

from nova0.config import CONF, declare
from nova0.controller.db.image_tables import ImageRemovalRow, ImageRow
from nova0.controller.db.store import Store
from nova0.controller.image import catalogue, storage
from nova0.controller.image.copies import Copies
from nova0.controller.image.stores import enabled
from nova0.controller.image.stores.base import ImageStoreFailed, Watch
from nova0.controller.volume.backups import blocks
from nova0.controller.volume.tables import VolumeBackupRow
from nova0.objects.fields import Uuid
from nova0.system.threads import offload

Sha512 = Annotated[str, Meta(pattern=r"\A[0-9a-f]{128}\Z")]
MOST_MANIFEST_BYTES = 16 << 20

declare(
    [
        cfg.StrOpt(
            "backup_store",
            choices=[name for name, kind in enabled.KINDS.items() if not kind.read_only],
            help="Image store for new volume backups. Default: [image] default_store.",
        )
    ],
    group="volume",
)


class Manifest(msgspec.Struct, frozen=True, kw_only=True):
    """`id`, `parent`: those in the objects' names. `salt` makes its hash a thing that nobody can guess."""

    id: Uuid
    parent: Uuid | None
    salt: str
    index_sha512: Sha512
    file_bytes: Annotated[int, Meta(ge=1)]
    stored_bytes: Annotated[int, Meta(ge=0)]
    volume_id: Uuid
    size_gb: Annotated[int, Meta(ge=1, lt=2**31)]
    key_sha256: str | None  # of its wrapped key; None: it is not encrypted
    name: str | None
    data_at: float
    volume: dict[str, Any]  # as in its row

    def encoded(self) -> bytes:
        return msgspec.json.encode(self, order="sorted")


def default_store() -> str:
    return str(CONF.volume.backup_store or enabled.default())


def manifest_of(row: VolumeBackupRow) -> Manifest:
    return msgspec.convert(row.manifest, Manifest)


def names(stored_as: str) -> tuple[str, str, str]:
    return f"backup-{stored_as}", f"backup-{stored_as}-index", f"backup-{stored_as}-manifest"


def remove_later(store: str, stored_as: str) -> None:
    """In a transaction."""
    for name in names(stored_as):
        catalogue.remove_later(name, [store])


def removals(stored_as: str) -> Any:
    """A condition: the removals that are written down for it."""
    return ImageRemovalRow.image_id.in_(names(stored_as))


def is_being_created(name: str) -> bool:
    """Return whether an object belongs to a backup whose operation has not ended. Call it in a transaction."""
    return name.startswith("backup-") and any(
        name in names(row.id) for row in VolumeBackupRow.where("status = 'creating'", names=("id",))
    )


@dataclass(frozen=True)
class Shelf:
    """An image store, as a place for backups. All raise ImageStoreFailed, StorageFull, OSError."""

    state_dir: Path
    name: str
    watch: Watch = lambda: None

    def check(self) -> None:
        enabled.get(self.state_dir, self.name).check()

    def watch_room(self) -> None:
        """While a file grows on the controller's disk: others take room too, and the store needs what is spare."""
        self.watch()
        storage.check_room(self.state_dir, None)

    def has(self, stored_as: str) -> bool:
        """False also where the image store fails."""
        try:
            return any(self._read(names(stored_as)[2], MOST_MANIFEST_BYTES))
        except ImageStoreFailed:
            return False

    def put(self, store: Store, stored_as: str, files: Sequence[Path], record: Callable[[], None]) -> None:
        """`files`: in the order of `names`. They are removed again unless `record` deletes their `removals`."""
        with ExitStack() as stack:
            for name, file in zip(names(stored_as), files, strict=True):
                stack.enter_context(Copies(store, self.state_dir, name, [self.name], watch=self.watch).put(file))
            record()

    def manifest(self, stored_as: str, sha512: str = "") -> Manifest:
        return msgspec.json.decode(
            b"".join(self._read(names(stored_as)[2], MOST_MANIFEST_BYTES, sha512)), type=Manifest
        )

    def index(self, of: Manifest) -> Iterator[bytes]:
        """It raises after its last piece where it is damaged."""
        return self._read(names(of.id)[1], (of.file_bytes // blocks.BLOCK + 1) * blocks.HASH, of.index_sha512)

    def assemble(self, chain: Sequence[Manifest], target: IO[bytes]) -> None:
        """The file of the first, whose ancestors follow it."""
        storage.check_room(self.state_dir, chain[0].file_bytes)
        sources = (self._read(names(one.id)[0], one.stored_bytes) for one in chain)
        if missing := blocks.assemble(self.index(chain[0]), sources, target, self.watch_room):
            raise ImageStoreFailed(self.name, f"{missing} block(s) of the backup are damaged or missing")

    def _read(self, name: str, most: int, sha512: str = "") -> Iterator[bytes]:
        seen, damaged = hashlib.sha512(), ImageStoreFailed(self.name, f"{name} is damaged")
        with enabled.get(self.state_dir, self.name).opened(ImageRow(id=name), self.watch) as pieces:
            for piece in pieces:
                most -= len(piece)
                if most < 0:
                    raise damaged
                if sha512:
                    offload(seen.update, piece)
                yield piece
        if sha512 and seen.hexdigest() != sha512:
            raise damaged
