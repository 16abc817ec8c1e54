"""Defines the interface to the files of a repository, and implements it for a directory on another host."""

from __future__ import annotations

import errno
import re
import threading
from collections.abc import MutableMapping
from typing import Any, Protocol

from nova0.mesh.errors import Busy, CallTimeout, MeshError, OutcomeUnknown, Unreachable
from nova0.objects.errors import DriverError, NoSpace
from nova0.rpcapi.backup_files import PIECE_BYTES
from nova0.system.failure import Failure

# A bad sector or a wrong checksum gives EIO. ext4 and XFS report corrupt metadata with the other two.
READ_ERRORS = (errno.EIO, errno.EBADMSG, errno.EUCLEAN)
_OUTAGES = (Unreachable, CallTimeout, OutcomeUnknown, Busy)


class Storage(Protocol):
    """A place for files, whose string form is the destination. Its methods are thread-safe and raise OSError."""

    def prepare(self) -> None:
        """Make the place usable for a repository. It must be new or empty, or have a repository."""

    def sizes(self, folder: str) -> MutableMapping[str, int]:
        """Return the full names and the sizes of the repository's files in a folder."""

    def read(self, name: str, max_bytes: int) -> bytes | None:
        """Return the start of a file, or None if it is missing. An error of the medium has one of READ_ERRORS."""

    def write(self, name: str, data: bytes) -> None:
        """Replace a file, completely or not at all, and return when it is durable."""

    def delete(self, name: str) -> None:
        """Delete a file unless it is missing."""

    def set_aside(self, name: str) -> None:
        """Rename a damaged file. It is not read and written back, because it could be a link to a secret."""

    def is_private(self) -> bool:
        """Return False if the place is known to let every user of its machine read the files."""

    def keeps_deleted_files(self) -> bool:
        """Return whether the place is known to keep deleted files for ever, so that pruning frees no space."""


class DestinationError(OSError):
    """A remote destination is unreachable or has refused a request. A temporary error may pass without a repair."""

    def __init__(
        self, message: str, *, is_full: bool = False, is_temporary: bool = False, number: int | None = None
    ) -> None:
        super().__init__(message)
        self.is_full, self.is_temporary, self.errno = is_full, is_temporary, number


class Controller(Protocol):
    def ask(self, method: str, result: Any = Any, **arguments: Any) -> Any:
        """Call TOPIC.METHOD on the controller's local socket. Raise MeshError or Failure."""


class HostStorage:
    """A directory of a host, which the controller reaches. Nothing else may use the connection of `client`."""

    def __init__(self, client: Controller, host: str, root: str) -> None:
        self._client, self._host, self._root, self._lock = client, host, root, threading.RLock()

    def __str__(self) -> str:
        return f"{self._host}:{self._root}"

    def prepare(self) -> None:
        self._ask("prepare")

    def sizes(self, folder: str) -> dict[str, int]:
        return dict(self._ask("sizes", folder=folder))

    def read(self, name: str, max_bytes: int) -> bytes | None:
        data = bytearray()
        while (piece := self._ask("read", name=name, offset=len(data))) is not None:
            data += piece
            if len(piece) < PIECE_BYTES or len(data) >= max_bytes:
                return bytes(data[:max_bytes])
        return None

    def write(self, name: str, data: bytes) -> None:
        with self._lock:
            for offset in range(0, len(data) or 1, PIECE_BYTES):
                end = offset + PIECE_BYTES
                self._ask("write", name=name, offset=offset, data=data[offset:end], is_last=end >= len(data))

    def delete(self, name: str) -> None:
        self._ask("delete", name=name)

    def set_aside(self, name: str) -> None:
        self._ask("set_aside", name=name)

    def is_private(self) -> bool:
        try:
            return bool(self._ask("is_private"))
        except DestinationError:  # A host of an earlier release cannot tell.
            return True

    def keeps_deleted_files(self) -> bool:
        return False

    def _ask(self, method: str, **arguments: Any) -> Any:
        try:
            with self._lock:
                return self._client.ask(f"backups.{method}", host=self._host, root=self._root, **arguments)
        except (MeshError, Failure) as error:
            is_unknown = isinstance(error, Unreachable) and "no such agent" in error.message
            raise DestinationError(
                f"{self}: {error.message}" + ". Mount an NFS share first, and give its path" * is_unknown,
                is_full=isinstance(error, NoSpace),
                is_temporary=isinstance(error, _OUTAGES) and self._reaches_controller(),
                number=_errno(error) if isinstance(error, DriverError) else None,
            ) from None

    def _reaches_controller(self) -> bool:
        try:
            with self._lock:
                self._client.ask("capture.items")
        except (MeshError, Failure):
            return False
        return True


def _errno(error: DriverError) -> int | None:
    """Return the number of a host's OSError. Hosts of release 0.4.0 have it only in their message."""
    if "errno" in error.data:
        return number if isinstance(number := error.data["errno"], int) else None
    return int(found[1]) if (found := re.search(r"\[Errno ([0-9]{1,4})]", error.message)) else None
