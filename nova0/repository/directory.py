"""Stores the files of a backup repository in a directory of this machine."""

from __future__ import annotations

import os
import re
from collections import UserDict
from collections.abc import MutableMapping
from contextlib import suppress
from pathlib import Path
from typing import Any

from nova0.objects.backup import DAMAGED_SUFFIX, MANIFESTS, MARKER, MARKER_COPY_SUFFIX, REPOSITORY_FILE
from nova0.system import atomic_file


class _Listing(UserDict[str, Any]):
    """Calls `stat` only for the files whose size is used, because each call is a request on a NAS."""

    def __getitem__(self, name: str) -> int:
        if isinstance(entry := self.data[name], int):
            return entry
        with suppress(FileNotFoundError):
            return int(entry.stat().st_size)
        return 0


class Directory:
    """Implements Storage. All methods block, and raise OSError."""

    def __init__(self, path: Path) -> None:
        self.path = path

    def __str__(self) -> str:
        return str(self.path)

    def prepare(self) -> None:
        if not self.path.parent.is_dir() or (self.path.exists() and not self.path.is_dir()):
            raise OSError(f"{self.path} cannot be used: name a directory whose parent exists")
        self.path.mkdir(mode=0o700, exist_ok=True)
        others = (one for one in os.listdir(self.path) if one != "lost+found" and not one.startswith("."))
        has_marker = self.exists(MARKER) or any(one.endswith(MARKER_COPY_SUFFIX) for one in self.sizes(MANIFESTS))
        if not has_marker and any(others):
            raise OSError(f"{self.path} contains other files: name an empty or a new directory")

    def sizes(self, folder: str) -> MutableMapping[str, int]:
        found = _Listing()
        with suppress(FileNotFoundError, NotADirectoryError), os.scandir(self.path / folder) as entries:
            for entry in entries:
                if re.fullmatch(REPOSITORY_FILE, name := f"{folder}/{entry.name}") and entry.is_file():
                    found[name] = entry
        return found

    def exists(self, name: str) -> bool:
        return (self.path / name).exists()

    def read(self, name: str, max_bytes: int, offset: int = 0) -> bytes | None:
        try:
            with (self.path / name).open("rb") as file:
                file.seek(offset)
                return file.read(min(max_bytes, os.fstat(file.fileno()).st_size))
        except (FileNotFoundError, NotADirectoryError):
            return None

    def write(self, name: str, data: bytes) -> None:
        if name == MARKER:
            self.prepare()
        elif not self.exists(MARKER):  # Otherwise the data would land below the mount point.
            raise OSError(f"the repository in {self.path} has disappeared: mount its disk again")
        file = self.path / name
        is_new_folder = not file.parent.exists()
        atomic_file.write(file, data)
        for folder in {file.parent.parent, self.path} if is_new_folder else ():
            atomic_file.sync_folder(folder)

    def delete(self, name: str) -> None:
        with suppress(FileNotFoundError):
            (self.path / name).unlink()
            if name.startswith(MANIFESTS):  # A manifest must not return after its blocks are gone.
                atomic_file.sync_folder(self.path / MANIFESTS)

    def set_aside(self, name: str) -> None:
        (self.path / name).rename(self.path / f"{name}{DAMAGED_SUFFIX}")

    def is_private(self) -> bool:
        return not atomic_file.is_readable_by_others(self.path / MARKER)

    def keeps_deleted_files(self) -> bool:
        return False
