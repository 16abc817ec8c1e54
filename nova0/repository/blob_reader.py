"""Reads a stored disk or file at any position."""

from __future__ import annotations

import threading
from bisect import bisect_left, bisect_right
from collections import OrderedDict
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor

from nova0.repository.manifest import Blob
from nova0.repository.repository import BLOCK_BYTES, Repository

READ_AHEAD, MAX_CACHED_BLOCKS = 3, 12
_ZEROS = memoryview(bytes(BLOCK_BYTES))


class BlobReader:
    """Keeps the recently used blocks, and reads ahead while the blob is read in order. It is thread-safe."""

    def __init__(self, repository: Repository, blob: Blob, pool: ThreadPoolExecutor) -> None:
        self._repository, self._blocks, self._pool, self.size = repository, blob.blocks, pool, blob.size
        self._numbers = sorted(blob.blocks)
        self._run_ends = [one + 1 for one in self._numbers if one + 1 not in blob.blocks]
        self._cached: OrderedDict[str, Future[bytes]] = OrderedDict()
        self._last = self._in_order = 0
        self._lock = threading.Lock()

    def read(self, offset: int, length: int) -> Iterator[memoryview]:
        """Yield the bytes of a range in pieces. Raise Damaged or OSError."""
        end = offset + length
        while offset < end:
            number, start = divmod(offset, BLOCK_BYTES)
            block = memoryview(self._request(number).result()) if number in self._blocks else _ZEROS
            yield (piece := block[start : start + end - offset])
            offset += len(piece)

    def run_at(self, offset: int) -> tuple[bool, int]:
        """Return whether a position is in a stored block, and the first later position for which that differs."""
        if (number := offset // BLOCK_BYTES) in self._blocks:
            return True, min(self.size, self._run_ends[bisect_right(self._run_ends, number)] * BLOCK_BYTES)
        following = self._numbers[(at := bisect_left(self._numbers, number)) : at + 1]
        return False, min([self.size, *(one * BLOCK_BYTES for one in following)])

    def forget(self) -> None:
        """Free the memory of the cached blocks."""
        with self._lock:
            self._cached.clear()

    def _request(self, number: int) -> Future[bytes]:
        with self._lock:
            at = bisect_left(self._numbers, number)
            if at != self._last:
                self._last, self._in_order = at, self._in_order + 1 if at == self._last + 1 else 0
            for one in self._numbers[at : at + 1 + min(self._in_order, READ_AHEAD)]:
                if (id := self._blocks[one]) not in self._cached:
                    self._cached[id] = self._pool.submit(self._repository.read_block, id)
                self._cached.move_to_end(id)
            while len(self._cached) > MAX_CACHED_BLOCKS:
                self._cached.popitem(last=False)
            return self._cached[self._blocks[number]]
