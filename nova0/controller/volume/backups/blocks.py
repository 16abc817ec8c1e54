"""A file as blocks that are known by their hashes: which of them another file lacks, and putting it together again.

An index is the SHA-256 of each block, in order. Nothing here reads what the blocks mean. Sets of hashes are in a
temporary SQLite file, so that memory does not grow with a volume.
"""

from __future__ import annotations

import hashlib
import sqlite3
from collections.abc import Callable, Iterable, Iterator
from contextlib import closing
from typing import IO

from nova0.system.threads import let_others, offload

BLOCK = 64 * 1024  # a cluster of qcow2: it is the same block wherever in the file it comes to lie
HASH = 32
AT_ONCE = 16  # blocks handed to a thread
HASHES_AT_ONCE = 1024


def write_index(whole: Iterable[bytes], index: IO[bytes], parent: Iterable[bytes], new: IO[bytes] | None) -> None:
    """Also write into `new` the blocks that the index `parent` does not have."""
    with closing(_places(parent)) as known:
        for some in _hashed(whole):
            offload(index.write, b"".join(digest for digest, _ in some))
            if new is not None:
                offload(new.writelines, [block for digest, block in some if not _first_place(known, digest)])


def assemble(
    index: Iterable[bytes], sources: Iterable[Iterable[bytes]], target: IO[bytes], watch: Callable[[], None]
) -> int:
    """Write the file of that index of whatever blocks these have. Returns how many none of them had. `watch` is called
    before each write."""

    def put(found: list[tuple[int]], block: bytes) -> None:
        for (number,) in found:
            target.seek(number * BLOCK)
            target.write(block)

    with closing(_places(index)) as wanted:
        for source in sources:
            for some in _hashed(source):
                for digest, block in some:
                    found = wanted.execute("SELECT number FROM place WHERE hash = ?", (digest,))
                    while numbers := found.fetchmany(AT_ONCE):
                        watch()
                        offload(put, numbers, block)
                    wanted.execute("DELETE FROM place WHERE hash = ?", (digest,))
        return int(wanted.execute("SELECT count(*) FROM place").fetchone()[0])


def _places(index: Iterable[bytes]) -> sqlite3.Connection:
    table, count = sqlite3.connect(""), 0
    try:
        table.execute("PRAGMA journal_mode = OFF")
        table.execute("CREATE TABLE place (hash BLOB, number INTEGER, PRIMARY KEY (hash, number)) WITHOUT ROWID")
        for piece in _cut(index, HASH * HASHES_AT_ONCE):
            rows = [(piece[at : at + HASH], count + at // HASH) for at in range(0, len(piece), HASH)]
            table.executemany("INSERT INTO place VALUES (?, ?)", rows)
            count += len(rows)
            let_others()
    except BaseException:
        table.close()
        raise
    return table


def _first_place(table: sqlite3.Connection, digest: bytes) -> tuple[int] | None:
    found: tuple[int] | None = table.execute("SELECT number FROM place WHERE hash = ? LIMIT 1", (digest,)).fetchone()
    return found


def _hashed(pieces: Iterable[bytes]) -> Iterator[list[tuple[bytes, bytes]]]:
    def of(piece: bytes) -> list[tuple[bytes, bytes]]:
        blocks = [piece[at : at + BLOCK] for at in range(0, len(piece), BLOCK)]
        return [(hashlib.sha256(block).digest(), block) for block in blocks]

    for piece in _cut(pieces, BLOCK * AT_ONCE):
        yield offload(of, piece)


def _cut(pieces: Iterable[bytes], size: int) -> Iterator[bytes]:
    """The same bytes in pieces of that size; the last may be shorter."""
    held = bytearray()
    for piece in pieces:
        held += piece
        while len(held) >= size:
            yield bytes(held[:size])
            del held[:size]
    if held:
        yield bytes(held)
