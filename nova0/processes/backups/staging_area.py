"""Offers the disks of one restore to the controller."""

from __future__ import annotations

import os
import shutil
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import NamedTuple

from nova0.controller.data_files import staging
from nova0.mesh.transport import buffers
from nova0.processes.backups import disk_files
from nova0.processes.backups.client import Client, Outdated
from nova0.processes.backups.disk_server import DiskServer
from nova0.repository.blob_reader import BlobReader
from nova0.repository.manifest import Blob
from nova0.repository.repository import Damaged, Repository
from nova0.system import atomic_file
from nova0.system.failure import Failure

POLL_INTERVAL_S = 0.2


class StagedDisk(NamedTuple):
    """A disk of the server or volume that has or gets the ID `id`."""

    id: str
    device: str
    blob: Blob
    disk_format: str


@contextmanager
def reserved(state_path: Path, show: Callable[[str], None] | None = None) -> Iterator[None]:
    """Provide the empty directory, and remove it afterwards.

    While another process uses it, wait and report that to `show`. Without `show`, raise Failure instead.
    """
    if state_path.stat().st_uid != os.geteuid():
        raise Failure(f"the controller could not read your files: run this as the owner of {state_path}")
    directory = staging.directory(state_path)
    with ExitStack() as lock:
        while not lock.enter_context(atomic_file.locked(staging.lock_path(state_path))):
            lock.close()
            if show is None:
                raise Failure("another restore is running")
            show("waiting for another restore, or for the test of a backup")
            time.sleep(POLL_INTERVAL_S)
        shutil.rmtree(directory, ignore_errors=True)
        directory.mkdir(mode=0o700)
        try:
            yield
        finally:
            shutil.rmtree(directory)


class Offer:
    """Serves disks from a repository. A controller or a host of an earlier release gets them as files instead."""

    def __init__(self, repository: Repository, state_path: Path, disks: list[StagedDisk]) -> None:
        self._repository = repository
        self._disks = {staging.path(state_path, one.id, one.device): one for one in disks}
        self._servers: list[DiskServer] = []
        self._error: Failure | OSError | None = None
        self._sent_bytes, self._total_bytes = 0, sum(one.blob.data_bytes() for one in disks)

    def start(self, client: Client, stack: ExitStack) -> None:
        try:
            client.ask("recovery.check_space", host=None, transfers=[])
        except Outdated:
            for path in self._disks:
                self._write_file(path)
            return
        buffers.keep()
        pool = stack.enter_context(self._repository.thread_pool())
        stack.callback(self._repository.outages.cancelled.set)
        for path, disk in self._disks.items():
            atomic_file.write(staging.sizes_path(path), f"{disk.blob.size} {disk.blob.data_bytes()}", sync=False)
            self._servers.append(DiskServer(BlobReader(self._repository, disk.blob, pool), path, self._count))
            stack.callback(self._servers[-1].close)

    def poll(self, stage: str) -> str:
        """Write the files that the controller has requested, and return the stage with the transfer's progress."""
        for path in self._disks:
            if not self._error and staging.request_path(path).exists() and path.is_socket():
                try:
                    self._write_file(path)
                except (Failure, OSError) as error:
                    self._error = error
                    for server in self._servers:
                        server.close()
        if self._repository.outages.is_waiting:
            return f"waiting for {self._repository.path}"
        is_sending = 0 < self._sent_bytes < self._total_bytes
        return f"{100 * self._sent_bytes // self._total_bytes} %" if is_sending else stage

    def raise_error(self) -> None:
        """Raise the cause if the repository could not be read. It explains a failure better than the host can."""
        for error in filter(None, (self._error, *(one.error for one in self._servers))):
            raise error

    def _write_file(self, path: Path) -> None:
        _, _, blob, disk_format = self._disks[path]
        disk_files.write(path, blob.size, self._repository.extents(blob), disk_format)

    def _count(self, length: int) -> None:
        self._sent_bytes += length


@contextmanager
def offered(
    client: Client,
    repository: Repository,
    state_path: Path,
    disks: list[StagedDisk],
    show: Callable[[str], None] | None = None,
) -> Iterator[Offer]:
    """Serve the disks for the duration of the context. Raise Damaged at once if blocks are missing."""
    with reserved(state_path, show), ExitStack() as stack:
        if not repository.has_all(one.blob for one in disks):
            raise Damaged(
                f"blocks of these disks are missing or damaged: run `nova0 backup --verify {repository.path}`"
            )
        (offer := Offer(repository, state_path, disks)).start(client, stack)
        yield offer
