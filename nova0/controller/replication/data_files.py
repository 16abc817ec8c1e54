"""Makes the data files of another machine match those that the database refers to."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from nova0.controller.db.sql.connection import DATABASE
from nova0.controller.db.store import Store
from nova0.controller.image import storage
from nova0.controller.volume.backups import kept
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
            ours, wanted = self._local.list(shard), self._store.read(partial(_referenced, shard))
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


def send(local: Directory, host: str, remote: DataFilesAPI, name: str) -> None:
    """Copy one file, and return when the copy is durable. Raises MeshError or OSError."""
    remote.receive_file(name, local.offer(name, host), int((local.root / name).stat().st_mtime))


def _referenced(shard: str) -> set[str]:
    if shard != "images":
        rows = DATABASE.rows("SELECT id FROM s3_file WHERE id >= ? AND id < ? AND NOT released", (shard, f"{shard}~"))
        return {f"objects/{id[:2]}/{id}" for (id,) in rows}
    names = set()
    for id, status, stores in DATABASE.rows("SELECT id, status, stores FROM image WHERE deleted_at IS NULL"):
        if status == "uploading":
            names.add(f"{id}.staged")
        elif status in ("active", "deactivated") and storage.FILE in stores.split(","):
            names.add(id)
    for (stored_as,) in DATABASE.rows(
        "SELECT coalesce(stored_as, id) FROM volume_backup WHERE store = ?", (storage.FILE,)
    ):
        names.update(kept.names(stored_as))
    return {f"images/{name}" for name in names}
