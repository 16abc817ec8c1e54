"""Restores the files of a shared directory."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import suppress

from nova0.mesh.errors import MeshError
from nova0.objects.share import Share
from nova0.objects.share_files import MAX_BATCH_BYTES, MAX_BATCH_FILES, Entry, Part, SharedDirectory
from nova0.processes.backups.client import Client
from nova0.repository import share_index
from nova0.repository.blob_reader import BlobReader
from nova0.repository.manifest import Manifest, ShareBackup
from nova0.repository.repository import Repository
from nova0.system.failure import Failure
from nova0.system.progress import counted


def saved_copy(manifest: Manifest, current: SharedDirectory) -> ShareBackup | None:
    """Return the backup of a share, or of an earlier share of its project that had the same name."""
    same_name = (
        one
        for one in manifest.shares.values()
        if (one.project_id, one.share.name) == (current.project_id, current.share.name)
    )
    return manifest.shares.get(current.share.id) or next(same_name, None)


def restore(
    client: Client, repository: Repository, saved: ShareBackup, share: Share, show: Callable[[str], None], replace: bool
) -> list[str]:
    """Write the files into `share`, and return notes. After an error, the directory has its earlier files."""
    entries = share_index.load(repository, saved).entries
    total = min(saved.data.data_bytes(), sum(one.size for one in entries if one.kind == "file"))
    client.ask("share_files.begin_restore", share=share, size=total)
    try:
        refused = sent = 0
        with repository.thread_pool() as pool:
            for parts in _batches(_parts(entries[1:], BlobReader(repository, saved.data, pool))):
                show(f"{100 * sent // max(total, 1)} %")
                refused += client.ask("share_files.write", int, share=share, parts=parts)
                sent += sum(len(one.data) for one in parts)
    except BaseException:
        with suppress(Failure, MeshError):  # The next restore also deletes these files.
            client.ask("share_files.end_restore", share=share, top=None, replace=False)
        raise
    aside = client.ask("share_files.end_restore", str, share=share, top=entries[0], replace=replace)
    privileged = sum(one.kind == "file" and bool(one.mode & 0o6000) for one in entries)
    notes = [f"its earlier files are in {share.source}/{aside} on {share.host}: delete them later"] * bool(aside)
    notes += [f"{counted(privileged, 'file')} lost the setuid or setgid bit"] * bool(privileged)
    return notes + [f"the file system has refused {counted(refused, 'extended attribute')}"] * bool(refused)


def _parts(entries: list[Entry], reader: BlobReader) -> Iterator[Part]:
    """Yield the directories, the files in the order of their blocks, the links, and the directories' attributes."""
    directories = [one for one in entries if one.kind == "directory"]
    yield from map(Part, directories)
    for entry in sorted((one for one in entries if one.kind == "file"), key=lambda one: one.offset):
        start = 0
        while start < entry.size:
            is_stored, end = reader.run_at(position := entry.offset + start)
            length = min(entry.size - start, end - position, MAX_BATCH_BYTES // 2 if is_stored else entry.size)
            yield Part(entry, start, length, b"".join(reader.read(position, length)) if is_stored else b"")
            start += length
        yield from () if entry.size else (Part(entry),)
    yield from (Part(one) for one in entries if one.kind in ("symlink", "hardlink"))
    yield from (Part(one, start=1) for one in reversed(directories))


def _batches(parts: Iterator[Part]) -> Iterator[list[Part]]:
    batch, size = list[Part](), 0
    for part in parts:
        batch.append(part)
        size += len(part.data) + len(part.entry.path) + len(part.entry.target)
        size += sum(len(name) + len(value) for name, value in (part.entry.attributes or {}).items())
        if size >= MAX_BATCH_BYTES or len(batch) == MAX_BATCH_FILES:
            yield batch
            batch, size = [], 0
    yield from [batch] if batch else ()
