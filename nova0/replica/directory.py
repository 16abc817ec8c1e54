"""The data files of one machine. This module does not use the database."""

from __future__ import annotations

import errno
import os
import secrets
import shutil
from contextlib import suppress
from pathlib import Path

import msgspec

from nova0.mesh.bus import Bus
from nova0.mesh.streams.files import FileOffer, Files
from nova0.mesh.surface import CONTROLLER
from nova0.objects import state_files
from nova0.objects.redundancy import DataFile
from nova0.system import atomic_file
from nova0.system.threads import offload

RESERVED_BYTES = 64 << 20
IDLE_TIMEOUT_S = 10.0
TICKET_USES = 5  # The transfer of a large file resumes after this many broken connections, less one.
LARGE_BYTES = 16 << 20


class Directory:
    """Names are relative to `root`, and must have been validated as DataFile. All methods can raise OSError."""

    def __init__(self, root: Path, bus: Bus) -> None:
        self.root, self._files = root, Files(bus)

    def list(self, shard: str) -> dict[str, int]:
        """Return the modification time of each file in a shard."""
        return offload(self._list, shard)

    def offer(self, name: str, host: str) -> FileOffer:
        """Let `host` download a file. A host can have only a limited number of tickets with uses left.

        The ticket of a small file therefore has one use. That of an empty file is never used, so it expires soon."""
        size = (self.root / name).stat().st_size
        uses = TICKET_USES if size >= LARGE_BYTES else 1
        return self._files.offer(self.root / name, peer=host, uses=uses, expires_s=60.0 if size else 1.0)

    def receive(self, name: str, offer: FileOffer, modified: int, host: str) -> None:
        """Download a file from a controller. The file gets its name when it is complete and durable."""
        incoming = self.root / "run/incoming" / secrets.token_hex(8)
        offload(self._prepare, incoming, name, offer.size)
        try:
            source = {host: lambda: offer.ticket}
            self._files.fetch(
                incoming, offer.size, offer.digest, source, idle_timeout_s=IDLE_TIMEOUT_S, roles=(CONTROLLER,)
            )
            offload(self._install, incoming, name, modified)
        finally:
            for path in (incoming, incoming.with_name(f"{incoming.name}.part")):
                path.unlink(missing_ok=True)

    def remove_partial_files(self) -> None:
        """Remove the downloads of an earlier process."""
        shutil.rmtree(self.root / "run/incoming", ignore_errors=True)

    def remove(self, name: str) -> None:
        offload((self.root / name).unlink, missing_ok=True)

    def _list(self, shard: str) -> dict[str, int]:
        found = {}
        for path in self.root.glob(state_files.directory_of(shard).shards[shard]):
            with suppress(msgspec.ValidationError, FileNotFoundError):
                if path.is_file():
                    found[msgspec.convert(str(path.relative_to(self.root)), DataFile)] = int(path.stat().st_mtime)
        return found

    def _prepare(self, incoming: Path, name: str, size: int) -> None:
        incoming.parent.mkdir(0o700, parents=True, exist_ok=True)
        if shutil.disk_usage(incoming.parent).free - RESERVED_BYTES < size:
            raise OSError(errno.ENOSPC, f"there is not enough free space for {name}")

    def _install(self, incoming: Path, name: str, modified: int) -> None:
        incoming.chmod(0o600)
        os.utime(incoming, (modified, modified))
        install(incoming, self.root, name)


def install(source: Path, root: Path, name: str) -> None:
    """Durably move a data file into a state directory, and keep its modification time."""
    directory = state_files.directory_of(name)
    for parent in reversed(Path(name).parents[:-1]):
        if not (root / parent).is_dir():
            (root / parent).mkdir(directory.mode, exist_ok=True)
            atomic_file.sync_folder((root / parent).parent)
    if directory.lock_file:
        (root / directory.lock_file).touch(0o600)
    modified = source.stat().st_mtime
    atomic_file.move(source, root / name)
    os.utime(root / name, (modified, modified))
