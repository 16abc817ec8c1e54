"""Lists the files of a saved share. Their data is packed into one blob, to which each backup appends the changes."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator

import msgspec

from nova0.objects.fields import Count
from nova0.objects.share_files import Entry
from nova0.repository.manifest import Blob, ShareBackup
from nova0.repository.repository import BLOCK_BYTES, Damaged, Repository

MAX_ENTRIES, MAX_INDEX_BYTES = 2_000_000, 1 << 30


class ShareIndex(msgspec.Struct):
    """The first entry is the share's own directory, and each directory comes before its contents."""

    entries: list[Entry] = []
    filled: dict[Count, Count] = {}  # Each block had this many bytes of files when it was written.

    def used_bytes(self) -> Counter[int]:
        """Return the bytes that the present files have in each block."""
        used = Counter[int]()
        for entry in self.entries:
            used.update(dict(spans(entry)))
        return used


def spans(entry: Entry) -> Iterator[tuple[int, int]]:
    """Yield the number of each block that has data of a file, with the bytes of that data."""
    end = entry.offset + entry.size
    for number in (
        range(entry.offset // BLOCK_BYTES, -(-end // BLOCK_BYTES)) if entry.kind == "file" and entry.size else ()
    ):
        yield number, min(end, (number + 1) * BLOCK_BYTES) - max(entry.offset, number * BLOCK_BYTES)


def compact(index: ShareIndex, blocks: dict[int, str]) -> Blob:
    """Return the blocks that the files use, with consecutive numbers. This changes the positions in the index."""
    used = index.used_bytes()
    numbers = {old: new for new, old in enumerate(sorted(used))}
    for entry in index.entries:
        block, start = divmod(entry.offset, BLOCK_BYTES)
        entry.offset = numbers[block] * BLOCK_BYTES + start if entry.kind == "file" and entry.size else 0
    index.filled = {new: index.filled.get(old, used[old]) for old, new in numbers.items()}
    return Blob(len(numbers) * BLOCK_BYTES, {new: blocks[old] for old, new in numbers.items() if old in blocks})


def load(repository: Repository, share: ShareBackup, data: bytes | None = None) -> ShareIndex:
    """Read a share's index, unless the caller has its bytes. Raise Damaged."""
    try:
        index = msgspec.msgpack.decode(data or repository.read_blob(share.index, MAX_INDEX_BYTES), type=ShareIndex)
    except msgspec.DecodeError as error:
        raise Damaged(f"the list of the files of share {share.share.name} is damaged: {error}") from None
    is_inside = all(one.offset + one.size <= share.data.size for one in index.entries if one.kind == "file")
    if not index.entries or index.entries[0].path or index.entries[0].kind != "directory" or not is_inside:
        raise Damaged(f"the list of the files of share {share.share.name} does not match its data")
    return index
