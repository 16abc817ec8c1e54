"""Keeps writers apart, and keeps deletions away from readers. docs/reference/repository-format.md has the rules."""

from __future__ import annotations

import fcntl
import os
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

from nova0.system.failure import Failure


class InUse(Failure):
    """Nothing can be deleted, because a reader holds the repository."""


class Locks:
    """`path` is the writers' lock file, and the readers' is beside it. Without a path, nothing is locked."""

    def __init__(self, path: Path | None, repository: str) -> None:
        self._writers, self._repository = path, repository
        self._readers = path and path.with_name(f"{path.name}.readers")

    @contextmanager
    def writing(self) -> Iterator[None]:
        with ExitStack() as stack:
            try:
                _lock(stack, self._writers, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                message = f"another backup or prune is writing to {self._repository}: wait until it has ended"
                raise Failure(message) from None
            yield

    @contextmanager
    def deleting(self) -> Iterator[None]:
        with ExitStack() as stack:
            try:
                _lock(stack, self._readers, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                raise InUse(f"a restore or a test is reading {self._repository}, so nothing was deleted") from None
            except OSError:  # A full destination must still be pruned, and no reader could create the file either.
                pass
            yield

    @contextmanager
    def reading(self) -> Iterator[None]:
        """Wait for a deletion in progress. A reader of a read-only medium continues without the lock."""
        with ExitStack() as stack:
            with suppress(OSError):
                _lock(stack, self._readers, fcntl.LOCK_SH)
            yield


def _lock(stack: ExitStack, path: Path | None, operation: int) -> None:
    if path:
        descriptor = os.open(path, os.O_RDWR | os.O_CREAT | os.O_NOFOLLOW | os.O_CLOEXEC, 0o600)
        stack.callback(_close, descriptor)
        fcntl.flock(descriptor, operation)


def _close(descriptor: int) -> None:
    with suppress(OSError):  # rclone reports an error for a file that was opened for writing and not written.
        os.close(descriptor)
