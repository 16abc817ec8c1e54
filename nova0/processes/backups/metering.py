"""Counts the blocks that a test downloads, and keeps those on the local disk that it will need again."""

from __future__ import annotations

import threading
from collections import Counter
from contextlib import suppress
from pathlib import Path
from typing import Any

from nova0.repository.storage import Storage
from nova0.system import atomic_file, free_space

MIN_FREE_BYTES = 2 << 30  # The copies that the test boots need the space more.


class MeteredStorage:
    """Wraps a storage. `uses` has the number of times that each block file will be read."""

    def __init__(self, storage: Storage, scratch: Path) -> None:
        self._storage, self._scratch, self._lock = storage, scratch, threading.Lock()
        self._kept: set[str] = set()
        self.uses = Counter[str]()
        self.downloaded = 0

    def __getattr__(self, name: str) -> Any:
        return getattr(self._storage, name)

    def __str__(self) -> str:
        return str(self._storage)

    def read(self, name: str, max_bytes: int) -> bytes | None:
        if not name.startswith("blocks/"):
            return self._storage.read(name, max_bytes)
        copy = self._scratch / name.rpartition("/")[2]
        with self._lock:
            self.uses[name] -= 1
            if name in self._kept:
                data = copy.read_bytes()
                if self.uses[name] <= 0:
                    self._kept.remove(name)
                    copy.unlink()
                return data
        found = self._storage.read(name, max_bytes)
        with self._lock, suppress(OSError):
            self.downloaded += len(found or b"")
            if found and self.uses[name] > 0:
                free_space.require("a block", (copy, MIN_FREE_BYTES))
                atomic_file.write(copy, found, sync=False)
                self._kept.add(name)
        return found

    def forget(self) -> None:
        """Read everything from the destination again."""
        self._kept.clear()
        self.uses.clear()
