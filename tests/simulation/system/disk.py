"""Remembers what a computer has not synchronized, and loses some of it in a power cut, as ext4 and XFS do.

Changes of names go through a journal, so they survive in their order. A file's data is independent of the journal and
of other files. All changes happen at once in the real files, and a power cut undoes them.
"""

import itertools
import os
import re
import shutil
import stat
from collections import Counter
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from posix import close, fstat, ftruncate, link, lstat, pread, pwrite, unlink
from posix import open as open_descriptor

WRITEBACK_INTERVAL_S = 15  # A change is durable after one to two intervals.
PAGE_BYTES = 4096
MAX_SAVED_BYTES = 16 << 20  # A larger file can lose only what is appended to it.
EXTRA_LINKS = Counter()  # It counts the links of this module to each inode, which `os.stat` must not report.
_numbers = itertools.count()


def status(path):
    """Return the real status of a name, or None if it does not exist."""
    try:
        return lstat(path)
    except OSError:
        return None


class Link:
    """A second name of a file, which keeps the file reachable when nova0 renames or removes it."""

    def __init__(self, directory, path, inode):
        self.path, self.inode = f"{directory}/{next(_numbers)}", inode
        link(path, self.path, follow_symlinks=False)
        EXTRA_LINKS[inode] += 1

    def remove(self):
        unlink(self.path)
        EXTRA_LINKS[self.inode] -= 1
        if not EXTRA_LINKS[self.inode]:
            del EXTRA_LINKS[self.inode]

    @contextmanager
    def opened(self, flags):
        descriptor = open_descriptor(self.path, flags | os.O_NOATIME)
        try:
            yield descriptor
        finally:
            close(descriptor)


@dataclass
class Change:
    """An entry of the journal. `subjects` has the paths and inodes that it changes, `parents` their directories."""

    at: float
    text: str
    undo: object
    subjects: set
    parents: set
    removed: Link | None = None


@dataclass
class Written:
    """A file that may differ from the disk, which has its first `start` bytes followed by `saved`."""

    at: float
    path: str
    link: Link
    is_appended: bool = False
    is_database: bool = False
    start: int = 0
    saved: bytes = b""
    descriptors: set = field(default_factory=set)

    def save(self):
        size = lstat(self.link.path).st_size
        self.start, self.saved = size, b""
        if not self.is_appended and 0 < size <= MAX_SAVED_BYTES:
            with self.link.opened(os.O_RDONLY) as descriptor:
                self.start, self.saved = 0, pread(descriptor, size, 0)

    def is_open(self):
        for descriptor in self.descriptors:
            with suppress(OSError):
                if fstat(descriptor).st_ino == self.link.inode:
                    return True
        return False

    def lose(self, surviving):
        """Keep this fraction of the pages, and return whether that has changed the file."""
        with self.link.opened(os.O_RDWR) as descriptor:
            size, end = fstat(descriptor).st_size, self.start + len(self.saved)
            if size < self.start or (size == end and pread(descriptor, len(self.saved), self.start) == self.saved):
                return False
            cut = self.start + (0 if self.is_database else int((size - self.start) * surviving))
            cut = max(self.start, cut - cut % PAGE_BYTES)
            pwrite(descriptor, self.saved[cut - self.start :], cut)
            ftruncate(descriptor, max(cut, end))
        for suffix in ("-wal", "-shm") if self.is_database else ():
            remove(self.path + suffix)
        return True


def remove(path):
    if found := status(path):
        shutil.rmtree(path) if stat.S_ISDIR(found.st_mode) else unlink(path)


class Disk:
    def __init__(self, kernel, directory):
        self._kernel, self._directory = kernel, directory
        self._journal, self._written, self._timer = [], {}, None
        directory.mkdir(parents=True)

    def link(self, path, inode):
        return Link(self._directory, path, inode)

    def record(self, text, undo, paths, inode, removed=None):
        """Add a change of these names to the journal. The disk takes over the link `removed`."""
        parents = {lstat(os.path.dirname(path)).st_ino for path in paths}
        self._journal.append(Change(self._kernel.now, text, undo, {inode, *paths}, parents, removed))
        self._start_timer()

    def watch(self, path, inode, descriptor, is_appended):
        """Remember the contents of a file that has just been opened for writing."""
        if not (file := self._written.get(inode)):
            file = self._written[inode] = Written(self._kernel.now, path, self.link(path, inode), is_appended)
            file.save()
            self._start_timer()
        file.descriptors.add(descriptor)

    def watch_database(self, path, inode, serialize):
        """Remember the contents of a database before a commit that SQLite does not synchronize."""
        if not (inode in self._written and self._written[inode].is_database):
            self.settle({inode})
            self._written[inode] = Written(self._kernel.now, path, self.link(path, inode), False, True, 0, serialize())
            self._start_timer()

    def sync(self, inode):
        """Make a file or a directory durable, with the journal up to the last change that concerns it."""
        self._commit(lambda change: inode in change.subjects or inode in change.parents)
        if file := self._written.get(inode):
            self._write_back(file)

    def settle(self, subjects):
        """Make these paths and inodes durable and forget them, because their next change may not be recorded here."""
        self._commit(lambda change: not change.subjects.isdisjoint(subjects))
        for subject in subjects:
            if file := self._written.pop(subject, None):
                file.link.remove()

    def sync_until(self, moment):
        self._commit(lambda change: change.at <= moment)
        for file in [one for one in self._written.values() if one.at <= moment]:
            self._write_back(file)

    def lose(self):
        """Undo a part of what is not durable. No process of the computer may run."""
        kernel, journal = self._kernel, self._journal
        rate, damaged = kernel.rng.choice((0.5, 1)), []
        for file in self._written.values():
            is_lost, surviving = kernel.rng.random() < rate, kernel.rng.choice((0, kernel.rng.random()))
            if is_lost and file.lose(surviving):
                damaged.append(file)
        for change in reversed(journal[0 if rate == 1 else kernel.rng.randint(0, len(journal)) :]):
            with suppress(FileNotFoundError, FileExistsError):  # SQLite and sockets change names without the journal.
                change.undo()
                self._count("names", change.text)
        for file in damaged:
            if lstat(file.link.path).st_nlink > EXTRA_LINKS[file.link.inode]:
                self._count("data", f"data of the file that was opened as {file.path}")
        self.settle({*self._written, *(subject for change in journal for subject in change.subjects)})

    def _count(self, kind, text):
        self._kernel.counts[f"lost writes: {kind}"] += 1
        text = re.sub("token-[0-9a-f]{32}", "token", text)  # This name is a hash of the real paths of the run.
        self._kernel.note(f"the power cut has lost the {text}")

    def _commit(self, is_needed):
        journal = self._journal
        count = next((index for index in range(len(journal), 0, -1) if is_needed(journal[index - 1])), 0)
        for change in journal[:count]:
            if change.removed:
                change.removed.remove()
        del journal[:count]

    def _write_back(self, file):
        if file.is_open():
            file.at = self._kernel.now
            file.save()
        else:
            self._written.pop(file.link.inode).link.remove()

    def _start_timer(self):
        self._timer = self._timer or self._kernel.after(WRITEBACK_INTERVAL_S, self._on_timer)

    def _on_timer(self):
        self._timer = None
        self.sync_until(self._kernel.now - WRITEBACK_INTERVAL_S)
        if self._journal or self._written:
            self._start_timer()
