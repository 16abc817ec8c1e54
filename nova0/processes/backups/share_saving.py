"""Saves the files of a shared directory, and reads only those that have changed since the last backup."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterator
from contextlib import suppress
from itertools import islice
from pathlib import Path

import msgspec

from nova0.objects.backup import MANIFESTS, MARKER, Extent
from nova0.objects.share_files import MAX_BATCH_FILES, Entry, Page, Part, SharedDirectory, shown
from nova0.processes.backups.client import Client
from nova0.repository import share_index
from nova0.repository.manifest import ShareBackup
from nova0.repository.marker import MAX_MARKER_BYTES, Marker
from nova0.repository.repository import BLOCK_BYTES, Damaged, Repository
from nova0.repository.share_index import MAX_ENTRIES, ShareIndex
from nova0.system import atomic_file
from nova0.system.failure import Failure
from nova0.system.progress import counted

MAX_RESTARTS = 3  # A large file that keeps being replaced is read this many times.
MAX_MARKERS = 100  # At most this many files are read to find out whether they belong to a repository.


class ShareSaver:
    """Saves one share. `cache` is a local copy of the last index, which spares the backup its download."""

    def __init__(
        self, client: Client, repository: Repository, wanted: SharedDirectory, cache: Path, show: Callable[[str], None]
    ) -> None:
        self._client, self._repository, self._wanted, self._cache, self._show = client, repository, wanted, cache, show
        self._entries: list[Entry] = []
        self._unread: deque[int] = deque()  # These are positions in `_entries`.
        self._end = self.read_bytes = 0
        self._mount_point = ""
        self._repositories: list[bytes] = []  # These are the paths of markers.
        self._special, self._changed, self._unreadable = list[bytes](), list[bytes](), list[Entry]()

    def save(self, previous: ShareBackup | None) -> ShareBackup:
        """Raise Failure, MeshError or OSError."""
        self._list()
        self._leave_out_repositories()
        if previous and len(self._entries) == 1 and previous.data.size and previous.mount_point != self._mount_point:
            raise Failure(f"it is empty, and {previous.mount_point} is no longer mounted: mount that file system")
        before = self._previous_index(previous)
        self._select_changed(before, previous)
        self._end = previous.data.size if previous else 0
        blocks = self._repository.write(0, self._read_changed()).blocks | (previous.data.blocks if previous else {})
        index = ShareIndex(self._saved_entries(), before.filled)
        data = share_index.compact(index, blocks)
        blob = self._repository.write_blob(encoded := msgspec.msgpack.encode(index))
        with suppress(OSError):
            atomic_file.write(self._cache, encoded, sync=False)
        wanted = self._wanted
        return ShareBackup(
            share=wanted.share, project_id=wanted.project_id, mount_point=self._mount_point, index=blob, data=data
        )

    def notes(self) -> list[str]:
        """Describe the files that were left out, or that may be inconsistent."""
        kinds = (
            (self._special, "is left out, because it is a device, a socket or a FIFO"),
            (self._changed, "changed while it was read, so its copy may be inconsistent"),
        )
        return [f"{shown(paths[0])} {what}{_others(paths)}" for paths, what in kinds if paths]

    def warnings(self) -> list[str]:
        """Describe the repositories of this cloud that the share contains."""
        return [
            f"{shown(path)} and the backups beside it are left out. The share's servers can reach them: move them"
            for path in self._repositories
        ]

    def failure(self) -> str:
        """Describe the files that could not be read, or return ""."""
        if not (entries := self._unreadable):
            return ""
        reason = entries[0].target.decode(errors="replace")[:200]
        return f"{shown(entries[0].path)} cannot be read ({reason}){_others(entries)}; all other files were saved"

    def _list(self) -> None:
        after = None
        while True:
            self._show(f"{len(self._entries)} files listed")
            page: Page = self._client.ask("share_files.entries", Page, share=self._wanted.share, after=after)
            if not page.entries:
                break
            self._entries += page.entries
            after, self._mount_point = page.entries[-1].path, page.mount_point
            if len(self._entries) > MAX_ENTRIES:
                raise Failure(f"it has more than {MAX_ENTRIES} files, which is the limit for a share")
        if not self._entries or self._entries[0].path or self._entries[0].kind != "directory":
            raise Failure(f"{self._wanted.share.host} has sent an invalid list of files")

    def _leave_out_repositories(self) -> None:
        """Omit the backups of this cloud, because each run would otherwise save all earlier ones again."""
        markers = (one for one in self._entries if one.path.rpartition(b"/")[2] == MARKER.encode())
        for path in [one.path for one in markers if one.kind == "file" and one.size <= MAX_MARKER_BYTES][:MAX_MARKERS]:
            with suppress(ValueError, RecursionError, msgspec.DecodeError):
                marker = msgspec.json.decode(self._ask([path], 0)[0].data, type=Marker)
                self._repositories += [path] * (marker.cluster == self._repository.marker.cluster)
        tops = (path.removesuffix(MARKER.encode()) for path in self._repositories)
        omitted = tuple(top + f"{name}/".encode() for top in tops for name in (MARKER, MANIFESTS, "blocks"))
        self._entries = [one for one in self._entries if not (one.path + b"/").startswith(omitted)]

    def _previous_index(self, previous: ShareBackup | None) -> ShareIndex:
        if previous is None:
            return ShareIndex()
        cached = None
        with suppress(OSError):
            cached = self._cache.read_bytes()
            starts = range(0, len(cached), BLOCK_BYTES)
            ids = [self._repository.block_id(cached[start : start + BLOCK_BYTES]) for start in starts]
            cached = cached if dict(enumerate(ids)) == previous.index.blocks else None
        with suppress(Damaged):
            return share_index.load(self._repository, previous, cached)
        return ShareIndex()

    def _select_changed(self, before: ShareIndex, previous: ShareBackup | None) -> None:
        """Reuse the data of unchanged files, unless its block is missing or consists mostly of deleted files."""
        used, stored = before.used_bytes(), previous.data.blocks if previous else {}
        unusable = {number for number, id in stored.items() if id not in self._repository.index}
        unusable |= {number for number, count in before.filled.items() if 2 * used[number] < count}
        known, first_names = {one.path: one for one in before.entries if one.kind == "file"}, dict[bytes, bytes]()
        for position, entry in enumerate(self._entries):
            if entry.kind != "file":
                continue
            if entry.link_group and (first := first_names.setdefault(entry.link_group, entry.path)) != entry.path:
                entry.kind, entry.target = "hardlink", first
            elif (old := known.get(entry.path)) and entry.ctime_ns and old.version() == entry.version():
                entry.offset = old.offset
                if not unusable.isdisjoint(number for number, _ in share_index.spans(old)):
                    self._unread.append(position)
            elif entry.size:
                self._unread.append(position)

    def _read_changed(self) -> Iterator[Extent]:
        while self._unread:
            self._show(f"{counted(len(self._unread), 'file')} left, {self.read_bytes / 1e6:.0f} MB read")
            for part in self._ask([self._entries[one].path for one in islice(self._unread, MAX_BATCH_FILES)], 0):
                yield from self._append(self._unread.popleft(), part)

    def _append(self, position: int, part: Part) -> Iterator[Extent]:
        """Yield the data of the file that begins with `part`, and record it with the attributes that it had then."""
        restarts = 0
        while True:
            entry = self._entries[position] = part.entry
            if entry.size >= BLOCK_BYTES:  # The unchanged blocks of a large file are then stored only once.
                self._end += -self._end % BLOCK_BYTES
            entry.offset, self._end, has_changed = self._end, self._end + entry.size, False
            while (part.entry.kind, part.entry.inode) == ("file", entry.inode):
                has_changed |= part.entry.version() != entry.version() and part.entry.mtime_ns != entry.mtime_ns
                length = min(part.length, entry.size - part.start)
                self.read_bytes += len(data := part.data[:length])
                yield Extent(entry.offset + part.start, length, data)
                if part.is_last or part.start + length >= entry.size:
                    if has_changed:
                        entry.size, entry.ctime_ns = part.start + length, 0
                        self._changed.append(entry.path)
                    return
                self._show(f"{shown(entry.path)} {100 * part.start // entry.size} %")
                [part] = self._ask([entry.path], part.start + length)
            if part.entry.kind != "file" or (restarts := restarts + 1) == MAX_RESTARTS:
                reason = b"it keeps being replaced" if part.entry.kind == "file" else part.entry.target
                self._entries[position] = Entry(entry.path, "unreadable", target=reason)
                return
            [part] = self._ask([entry.path], 0)

    def _ask(self, paths: list[bytes], start: int) -> list[Part]:
        parts: list[Part] = self._client.ask(
            "share_files.read", list[Part], share=self._wanted.share, paths=paths, start=start
        )
        is_valid = all(
            one.entry.kind == "unreadable" or (one.start == start and (one.length or one.is_last)) for one in parts
        )
        if not parts or [one.entry.path for one in parts] != paths[: len(parts)] or not is_valid:
            raise Failure(f"{self._wanted.share.host} has sent invalid data for {shown(paths[0])}")
        return parts

    def _saved_entries(self) -> list[Entry]:
        files = {one.path for one in self._entries if one.kind == "file"}
        for one in self._entries:
            if one.kind == "hardlink" and one.target not in files:
                one.kind, one.target = "unreadable", b"another name of the file has disappeared or cannot be read"
            one.link_group = b""
        self._special = [one.path for one in self._entries if one.kind == "special"]
        self._unreadable = [one for one in self._entries if one.kind == "unreadable" and one.target]
        return [one for one in self._entries if one.kind not in ("special", "unreadable")]


def _others(files: list[bytes] | list[Entry]) -> str:
    return f", like {counted(len(files) - 1, 'other file')}" if len(files) > 1 else ""


def omissions(directories: list[SharedDirectory]) -> list[str]:
    """Return a line for each server that writes to shares which the backups do not save."""
    by_server: dict[str, list[str]] = {}
    for one in (one for one in directories if not one.is_backed_up):
        for user in (user for user in one.users if user.writes):
            by_server.setdefault(user.name, []).append(one.share.name)
    return [
        f"not in the backup: the files that server {server} writes to share {', '.join(names)}: "
        f"`nova0 share set {names[0]} --backup` includes them"
        for server, names in sorted(by_server.items())
    ]
