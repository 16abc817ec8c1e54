"""Makes the data files of another machine match those that the database refers to."""

from __future__ import annotations

from collections.abc import Callable, Collection
from contextlib import suppress
from functools import partial

from nova0.controller.data_files import references
from nova0.controller.db.sql.connection import DATABASE
from nova0.controller.db.store import Store
from nova0.controller.specs import registry
from nova0.mesh.errors import MeshError
from nova0.replica.directory import Directory
from nova0.rpcapi.replication import ControllerAPI, DataFilesAPI


class Synchronization:
    """One comparison with the controller `host`. `error` explains why a file could not be copied."""

    def __init__(self, store: Store, local: Directory, host: str, remote: ControllerAPI) -> None:
        self._store, self._local, self._host, self._remote = store, local, host, remote
        self.outgoing: list[str] = []
        self.has_downloaded, self.error = False, ""

    def compare(self, uncommitted: Collection[str]) -> None:
        """Download what is missing or older here, and list in `outgoing` what the other controller lacks.

        `uncommitted` has further files that it needs. Raises MeshError or StoreUnavailable."""
        for shard in registry.shards():
            # A file exists before its row is committed, so a copy that is listed first is never taken for garbage.
            theirs = self._remote.list_files(shard)
            ours, wanted = self._local.list(shard), self._store.read(partial(references.files, DATABASE, shard))
            if garbage := [name for name in theirs if name not in ours and name not in wanted]:
                self._remote.remove_files(garbage)
            wanted.update(name for name in uncommitted if name in ours)
            if any(name in ours and name not in theirs for name in wanted):  # It may have been uploaded meanwhile.
                theirs = self._remote.list_files(shard)
            for name in wanted:
                here, there = ours.get(name, -1), theirs.get(name, -1)
                if there > here:
                    self._attempt(self._download, name, there)
                elif here != there:
                    self.outgoing.append(name)

    def send(self) -> None:
        for name in self.outgoing:
            self._attempt(send, self._local, self._host, self._remote, name)

    def _download(self, name: str, modified: int) -> None:
        self._local.receive(name, self._remote.offer_file(name), modified, self._host)
        self.has_downloaded = True

    def _attempt(self, transfer: Callable[..., None], *arguments: object) -> None:
        try:
            with suppress(FileNotFoundError):  # The file has just been deleted.
                transfer(*arguments)
        except (MeshError, OSError) as error:
            self.error = f"a file could not be copied: {error}"


def send(local: Directory, host: str, remote: DataFilesAPI, name: str, path: str = "") -> None:
    """Copy one file, from `path` if that is given, and return when the copy is durable. Raises MeshError or OSError."""
    path = path or name
    remote.receive_file(name, local.offer(path, host), int((local.root / path).stat().st_mtime))
