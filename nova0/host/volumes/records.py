"""What this host remembers of each volume: the highest generation that it has seen, and that it was deleted."""

from __future__ import annotations

import contextlib
import time
from pathlib import Path
from typing import Literal

import msgspec
from gevent.lock import RLock

from nova0.objects.errors import VolumeError
from nova0.objects.volume import Volume
from nova0.system import atomic_file
from nova0.system.threads import let_others, offload

FOLDER = "volume-records"  # below state_path
RESERVE = 256 * 1024  # bytes
TOMBSTONE_S = 30 * 86400  # far longer than any call is on its way


class Record(msgspec.Struct, frozen=True, kw_only=True):
    """`volume` has the size that it really has. deleting: a tombstone whose bytes may still be there."""

    volume: Volume
    state: Literal["creating", "whole", "deleting", "deleted"]

    @property
    def is_tombstone(self) -> bool:
        return self.state in ("deleting", "deleted")


def write_with_reserve(path: Path, body: bytes) -> None:
    """Also on a disk that volumes have filled, where one must be detached and deleted to make room: each folder keeps
    some bytes for that. Raises OSError."""
    reserve = path.with_name(".reserve")
    try:
        atomic_file.write(path, body)
    except OSError as error:
        if not atomic_file.is_full(error) or not reserve.exists():
            raise
        reserve.unlink(missing_ok=True)
        atomic_file.sync_folder(path.parent)  # its blocks are free when that is in the journal
        atomic_file.write(path, body)
    for size in (RESERVE, RESERVE // 4, RESERVE // 16):
        if not reserve.exists() or reserve.stat().st_size < size:
            with contextlib.suppress(OSError):
                atomic_file.write(reserve, bytes(size), sync=False)


class Records:
    """`lasting`: they are synced. Whoever reads a record to write the next holds `lock`."""

    def __init__(self, state_dir: Path, lasting: bool = True) -> None:
        self._folder, self._lasting = state_dir / FOLDER, lasting
        self._known: dict[str, Record] = {}
        self.damaged: dict[str, Path] = {}
        self.lock = RLock()

    def open(self) -> None:
        for path in self._folder.iterdir() if self._folder.exists() else ():
            if path.suffix != ".json":
                continue
            try:
                record = msgspec.json.decode(path.read_bytes(), type=Record)
                self._known[record.volume.id] = record
            except (OSError, msgspec.DecodeError):
                self.damaged[path.stem] = path
        self.drop_old_tombstones()

    def drop_old_tombstones(self) -> None:
        """Forget the volumes that were deleted more than TOMBSTONE_S ago. A failure is left to the next call."""
        for id in [id for id, record in self._known.items() if record.state == "deleted"]:
            let_others()
            with self.lock, contextlib.suppress(OSError):
                is_deleted = (record := self._known.get(id)) is not None and record.state == "deleted"
                if is_deleted and time.time() - (self._folder / f"{id}.json").stat().st_mtime > TOMBSTONE_S:
                    self.forget(id)

    def all(self) -> list[Record]:
        return list(self._known.values())

    def get(self, volume_id: str) -> Record | None:
        """Raises VolumeError where it can't be read: no order for that volume can be told from a late one."""
        if volume_id in self.damaged:
            raise VolumeError(f"{self.damaged[volume_id]} can't be read: restore it from a backup, and restart nova0")
        return self._known.get(volume_id)

    def pools(self) -> dict[str, str]:
        """Name -> entry of `volume_backends`, of each that volumes were made in: they are found without the option."""
        return {path.stem: path.read_text() for path in self._folder.glob("*.pool")}

    def note_pool(self, backend: str, entry: str) -> None:
        path = self._folder / f"{backend}.pool"
        if not path.exists() or path.read_text() != entry:
            offload(atomic_file.write, path, entry, sync=self._lasting)

    def forget_pool(self, backend: str) -> None:
        for record in self.all():
            if record.volume.backend == backend:
                self.forget(record.volume.id)
        (self._folder / f"{backend}.pool").unlink(missing_ok=True)

    def forget(self, volume_id: str) -> None:
        (self._folder / f"{volume_id}.json").unlink(missing_ok=True)
        self._known.pop(volume_id, None)

    def put(self, record: Record) -> None:
        """Raises OSError."""
        if record != self._known.get(record.volume.id):
            path, body = self._folder / f"{record.volume.id}.json", msgspec.json.encode(record)
            if self._lasting:
                offload(write_with_reserve, path, body)
            else:
                atomic_file.write(path, body, sync=False)
            self._known[record.volume.id] = record
