"""Makes the data files of another machine match those that the database refers to."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from nova0.controller.data_files import references
from nova0.controller.db.sql.connection import DATABASE
from nova0.controller.db.store import Store
from nova0.mesh.errors import MeshError
from nova0.mesh.streams.files import FileOffer
from nova0.objects.redundancy import SHARDS
from nova0.replica.directory import Directory
from nova0.rpcapi.replication import DataFilesAPI


class Synchronization:
    """One comparison with the machine `host`. `missing` counts the files that it lacks, and `error` explains a failure.

    With `offer_file`, files that are missing or older here are downloaded from that machine."""

    def __init__(
        self,
        store: Store,
        local: Directory,
        host: str,
        remote: DataFilesAPI,
        offer_file: Callable[[str], FileOffer] | None = None,
    ) -> None:
        self._store, self._local, self._host, self._remote, self._offer_file = store, local, host, remote, offer_file
        self.missing, self.error = 0, ""

    def run(self) -> None:
        """Raise MeshError or StoreUnavailable if the files cannot be compared."""
        outgoing = []
        for shard in SHARDS:
            # A file exists before its row is committed, so a copy that is listed first is never taken for garbage.
            theirs = self._remote.list_files(shard)
            ours, wanted = self._local.list(shard), self._store.read(partial(references.files, DATABASE, shard))
            if garbage := [name for name in theirs if name not in ours and name not in wanted]:
                self._remote.remove_files(garbage)
            for name in wanted:
                here, there = ours.get(name, -1), theirs.get(name, -1)
                if there > here and self._offer_file:
                    self._attempt(self._download, name, there)
                elif here >= 0 and here != there:
                    outgoing.append(name)
        self.missing = len(outgoing)
        for name in outgoing:
            self.missing -= self._attempt(send, self._local, self._host, self._remote, name)

    def _download(self, name: str, modified: int) -> None:
        assert self._offer_file
        self._local.receive(name, self._offer_file(name), modified, self._host)

    def _attempt(self, transfer: Callable[..., None], *arguments: object) -> bool:
        try:
            transfer(*arguments)
        except FileNotFoundError:  # The file has just been deleted.
            return True
        except (MeshError, OSError) as error:
            self.error = f"a file could not be copied: {error}"
            return False
        return True


def send(local: Directory, host: str, remote: DataFilesAPI, name: str, path: str = "") -> None:
    """Copy one file, from `path` if that is given, and return when the copy is durable. Raises MeshError or OSError."""
    path = path or name
    remote.receive_file(name, local.offer(path, host), int((local.root / path).stat().st_mtime))
