"""The interface to the files of a repository, and its implementation for a directory on another host."""

from __future__ import annotations

import errno
import re
import threading
from abc import ABC, abstractmethod
from typing import Any, Protocol

from nova0.cli.backups.client import Client
from nova0.cli.failure import Failure
from nova0.mesh.errors import MeshError
from nova0.objects.errors import DriverError, NoSpace
from nova0.rpcapi.backup_files import PIECE_BYTES

# A bad sector or a wrong checksum gives EIO. ext4 and XFS report corrupt metadata with the other two.
READ_ERRORS = (errno.EIO, errno.EBADMSG, errno.EUCLEAN)


class Storage(Protocol):
    """A place for files, whose string form is the destination. Its methods are thread-safe and raise OSError."""

    def prepare(self) -> None:
        """Make the place usable for a repository. It must be new or empty, or have a repository."""

    def sizes(self, folder: str) -> dict[str, int]:
        """Return the full names and the sizes of the repository's files in a folder."""

    def exists(self, name: str) -> bool:
        """Return whether a file exists. Changes by others may be seen only after `refresh`."""

    def read(self, name: str, max_bytes: int) -> bytes | None:
        """Return the start of a file, or None if it is missing. An error of the medium has one of READ_ERRORS."""

    def write(self, name: str, data: bytes) -> None:
        """Replace a file, completely or not at all, and return when it is durable."""

    def delete(self, name: str) -> None:
        """Delete a file unless it is missing."""

    def set_aside(self, name: str) -> None:
        """Rename a damaged file. It is not read and written back, because it could be a link to a secret."""

    def refresh(self) -> None:
        """Forget which files exist."""


class DestinationError(OSError):
    """A remote destination is unreachable or has refused a request."""

    def __init__(self, message: str, *, is_full: bool = False, number: int | None = None) -> None:
        super().__init__(message)
        self.is_full, self.errno = is_full, number


class RemoteStorage(ABC):
    """Answers `exists` from one listing of each folder, which saves a request for each block."""

    def __init__(self) -> None:
        self._listed: dict[str, set[str]] = {}

    @abstractmethod
    def sizes(self, folder: str) -> dict[str, int]: ...

    @abstractmethod
    def _write(self, name: str, data: bytes) -> None: ...

    @abstractmethod
    def _delete(self, name: str) -> None: ...

    @abstractmethod
    def _set_aside(self, name: str) -> None: ...

    def exists(self, name: str) -> bool:
        return name in self._siblings(name)

    def write(self, name: str, data: bytes) -> None:
        self._write(name, data)
        self._listed.get(name.rpartition("/")[0], set()).add(name)

    def delete(self, name: str) -> None:
        self._delete(name)
        self._listed.get(name.rpartition("/")[0], set()).discard(name)

    def set_aside(self, name: str) -> None:
        self._set_aside(name)
        self._listed.get(name.rpartition("/")[0], set()).discard(name)

    def refresh(self) -> None:
        self._listed = {}

    def _siblings(self, name: str) -> set[str]:
        if (folder := name.rpartition("/")[0]) not in self._listed:
            self._listed.setdefault(folder, set(self.sizes(folder)))
        return self._listed[folder]


class HostStorage(RemoteStorage):
    """A directory of a host, which the controller reaches. Nothing else may use the connection of `client`."""

    def __init__(self, client: Client, host: str, root: str) -> None:
        super().__init__()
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

    def _write(self, name: str, data: bytes) -> None:
        with self._lock:
            for offset in range(0, len(data) or 1, PIECE_BYTES):
                end = offset + PIECE_BYTES
                self._ask("write", name=name, offset=offset, data=data[offset:end], is_last=end >= len(data))

    def _delete(self, name: str) -> None:
        self._ask("delete", name=name)

    def _set_aside(self, name: str) -> None:
        self._ask("set_aside", name=name)

    def _ask(self, method: str, **arguments: Any) -> Any:
        try:
            with self._lock:
                return self._client.ask(f"backups.{method}", host=self._host, root=self._root, **arguments)
        except (MeshError, Failure) as error:
            is_full, number = isinstance(error, NoSpace), _errno(error) if isinstance(error, DriverError) else None
            raise DestinationError(f"{self}: {error.message}", is_full=is_full, number=number) from None


def _errno(error: DriverError) -> int | None:
    """Return the number of a host's OSError. Hosts of release 0.4.0 have it only in their message."""
    if "errno" in error.data:
        return number if isinstance(number := error.data["errno"], int) else None
    return int(found[1]) if (found := re.search(r"\[Errno ([0-9]{1,4})]", error.message)) else None
