"""Keeps the files of a backup repository on a host."""

from __future__ import annotations

import errno
from collections.abc import Callable
from pathlib import Path
from typing import Any, TypeVar

from nova0.mesh.errors import BadArguments, NotAllowed
from nova0.objects.errors import DriverError, NoSpace
from nova0.repository.directory import Directory
from nova0.rpcapi.backup_files import MAX_FILE_BYTES, PIECE_BYTES, BackupFilesAPI
from nova0.system.threads import offload

T = TypeVar("T")


class BackupFiles(BackupFilesAPI):
    def __init__(self, is_host: bool) -> None:
        self._is_host = is_host
        self._unfinished: dict[str, tuple[str, bytes]] = {}  # Each repository has at most one file's name and start.

    def prepare_repository(self, root: str) -> None:
        _run(self._directory_at(root).prepare)

    def list_backup_files(self, root: str, folder: str) -> dict[str, int]:
        return _run(lambda directory: dict(directory.sizes(folder)), self._directory_at(root))

    def read_backup_file(self, root: str, name: str, offset: int) -> bytes | None:
        return _run(self._directory_at(root).read, name, PIECE_BYTES, offset)

    def write_backup_file(self, root: str, name: str, offset: int, data: bytes, is_last: bool) -> None:
        known, start = self._unfinished.pop(root, ("", b""))
        if offset and (known != name or len(start) < offset):
            raise BadArguments(f"the start of {name} is missing")
        if offset + len(data) > MAX_FILE_BYTES:
            raise BadArguments(f"{name} is larger than {MAX_FILE_BYTES >> 20} MiB")
        if is_last:
            _run(self._directory_at(root).write, name, start[:offset] + data)
        else:
            self._unfinished[root] = name, start[:offset] + data

    def delete_backup_file(self, root: str, name: str) -> None:
        _run(self._directory_at(root).delete, name)

    def set_backup_file_aside(self, root: str, name: str) -> None:
        _run(self._directory_at(root).set_aside, name)

    def are_backup_files_private(self, root: str) -> bool:
        return _run(self._directory_at(root).is_private)

    def _directory_at(self, root: str) -> Directory:
        if not self._is_host:
            raise NotAllowed("this machine has joined as a member, and only a host can store backups")
        return Directory(Path(root))


def _run(function: Callable[..., T], *arguments: Any) -> T:
    try:
        return offload(function, *arguments)
    except OSError as error:
        kind = NoSpace if error.errno in (errno.ENOSPC, errno.EDQUOT) else DriverError
        raise kind(str(error), errno=error.errno) from None
