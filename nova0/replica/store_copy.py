"""The copy of an SQLite database on a warm standby. All functions block.

There are two database files. The next copy is assembled in the spare one, so a complete copy exists at every moment.
"""

from __future__ import annotations

import hashlib
import os
from functools import partial
from pathlib import Path

import msgspec

from nova0.objects.redundancy import Inheritance
from nova0.rpcapi.replication import BLOCK_BYTES
from nova0.system import atomic_file
from nova0.system.clock import Moment

DIRECTORY = "standby"
HASH_BYTES = 16


class Record(msgspec.Struct, frozen=True, kw_only=True):
    """Describes the current copy. A newer copy must have the database ID `accepts`, and at least `min_mark`."""

    controller: str
    accepts: str
    min_mark: int = 0
    file: int = 0
    store_id: str = ""
    mark: int = -1
    taken: Moment | None = None
    keys: Inheritance | None = None


def block_hashes(path: Path) -> bytes:
    with path.open("rb") as file:
        blocks = iter(partial(file.read, BLOCK_BYTES), b"")
        return b"".join(hashlib.sha256(block).digest()[:HASH_BYTES] for block in blocks)


class Files:
    def __init__(self, state_dir: Path) -> None:
        self.root = state_dir / DIRECTORY
        self.alerts = self.root / "alerts.json"  # It exists once the standby has lost its controller.

    def read(self) -> Record | None:
        """Return None if this machine is not a standby. Raises msgspec.DecodeError if the record is damaged."""
        try:
            return msgspec.json.decode((self.root / "copy.json").read_bytes(), type=Record)
        except FileNotFoundError:
            return None

    def write(self, record: Record) -> None:
        atomic_file.write(self.root / "copy.json", msgspec.json.encode(record))

    def forget(self) -> None:
        atomic_file.remove(self.root / "copy.json")

    def current(self, record: Record) -> Path:
        return self.root / f"store.{record.file}"

    def spare(self, record: Record) -> Path:
        path = self.root / f"store.{1 - record.file}"
        path.touch(0o600)
        return path

    def write_blocks(self, record: Record, blocks: dict[int, bytes]) -> None:
        with self.spare(record).open("r+b") as file:
            for number, block in blocks.items():
                file.seek(number * BLOCK_BYTES)
                file.write(block)

    def finish(self, record: Record, size: int, digest: bytes) -> bool:
        """Make the spare file durable, and return whether it has this size and digest."""
        with (path := self.spare(record)).open("r+b") as file:
            file.truncate(min(size, path.stat().st_size))
            os.fsync(file.fileno())
        return hashlib.sha256(block_hashes(path)).digest() == digest
