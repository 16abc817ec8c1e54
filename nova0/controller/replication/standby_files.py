"""Gives the warm standby the data files of a database snapshot, before that snapshot becomes its copy."""

from __future__ import annotations

from contextlib import suppress

from gevent.pool import Pool

from nova0.controller.data_files import pins
from nova0.controller.replication import data_files
from nova0.controller.specs import registry
from nova0.mesh.errors import MeshError
from nova0.objects import state_files
from nova0.replica.directory import Directory
from nova0.rpcapi.replication import DataFilesAPI
from nova0.system.threads import offload

MAX_CONCURRENT = 4
NAMES_PER_CALL = 1000


class StandbyFiles:
    """For each snapshot, call `pin` and `send`, commit the snapshot on the standby, and then call `remove_unused`.

    `missing` counts the snapshot's files that the standby lacks. All methods can raise MeshError or OSError."""

    def __init__(self, local: Directory, host: str, remote: DataFilesAPI) -> None:
        self._local, self._host, self._remote = local, host, remote
        self._theirs: dict[str, int] = {}  # This has the modification time of each file on the standby.
        self._wanted: set[str] = set()
        self._outgoing: dict[str, str] = {}
        self._uncommitted: set[str] = set()  # The standby's copy does not need these files.
        self.missing = 0

    def refresh(self) -> None:
        """Ask the standby which files it has."""
        self._theirs = {name: at for shard in registry.shards() for name, at in self._remote.list_files(shard).items()}

    def pin(self, wanted: set[str]) -> None:
        """Protect the files that must be sent from deletion. `pins.begin` must have preceded the snapshot."""
        self._wanted = wanted
        self._outgoing, self.missing = offload(self._pin)

    def send(self) -> None:
        """Send the pinned files. Afterwards, the standby lacks only files that the controller has lost."""
        self._remove(self._uncommitted - self._wanted)  # Failed attempts must not fill the standby's disk.
        errors: list[Exception] = []

        def send_one(name: str, path: str) -> None:
            if name not in self._theirs:
                self._uncommitted.add(name)
            try:
                data_files.send(self._local, self._host, self._remote, name, path)
                self._theirs[name] = int((self._local.root / path).stat().st_mtime)
                self.missing -= 1
            except (MeshError, OSError) as error:
                errors.append(error)

        pool = Pool(MAX_CONCURRENT)
        try:
            for name, path in self._outgoing.items():
                if not errors:
                    pool.spawn(send_one, name, path)
            pool.join()
        finally:
            pool.kill()
        if errors or any(name not in self._theirs for name in self._outgoing):
            raise OSError(f"a file could not be copied: {errors[0] if errors else 'see the log'}")
        self._uncommitted.clear()  # The commit that follows can succeed even if its reply is lost.

    def remove_unused(self) -> None:
        """Remove the files that the committed snapshot does not name, unless the controller still has them."""
        root = self._local.root
        self._remove(offload(lambda: {one for one in self._theirs.keys() - self._wanted if not (root / one).exists()}))

    def _pin(self) -> tuple[dict[str, str], int]:
        needed = {name for name in self._wanted if name not in self._theirs or self._was_replaced(name)}
        paths = pins.seal(self._local.root, needed)
        return paths, sum(name in paths or name not in self._theirs for name in needed)

    def _was_replaced(self, name: str) -> bool:
        """Return whether a name now stands for other data, as after a second upload."""
        with suppress(FileNotFoundError):
            return (
                state_files.directory_of(name).reuses_names
                and int((self._local.root / name).stat().st_mtime) != self._theirs[name]
            )
        return False

    def _remove(self, names: set[str]) -> None:
        ordered = sorted(names)
        for start in range(0, len(ordered), NAMES_PER_CALL):
            self._remote.remove_files(batch := ordered[start : start + NAMES_PER_CALL])
            self._uncommitted.difference_update(batch)
            for name in batch:
                self._theirs.pop(name, None)
