"""Stores the files of a backup repository in a directory of this machine."""

from __future__ import annotations

import os
import re
from contextlib import suppress
from pathlib import Path

from nova0.objects.backup import DAMAGED_SUFFIX, MANIFESTS, MARKER, REPOSITORY_FILE
from nova0.system import atomic_file


class Directory:
    """Implements nova0.cli.backups.storage.Storage. All methods block, and raise OSError."""

    def __init__(self, path: Path) -> None:
        self.path = path

    def __str__(self) -> str:
        return str(self.path)

    def prepare(self) -> None:
        if not self.path.parent.is_dir() or (self.path.exists() and not self.path.is_dir()):
            raise OSError(f"{self.path} cannot be used: name a directory whose parent exists")
        self.path.mkdir(mode=0o700, exist_ok=True)
        others = (one for one in os.listdir(self.path) if one != "lost+found" and not one.startswith("."))
        if not self.exists(MARKER) and any(others):
            raise OSError(f"{self.path} contains other files: name an empty or a new directory")

    def sizes(self, folder: str) -> dict[str, int]:
        found = {}
        with suppress(FileNotFoundError), os.scandir(self.path / folder) as entries:
            for entry in entries:
                if re.fullmatch(REPOSITORY_FILE, name := f"{folder}/{entry.name}") and entry.is_file():
                    with suppress(FileNotFoundError):
                        found[name] = entry.stat().st_size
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
        (self.path / name).unlink(missing_ok=True)
        if name.startswith(MANIFESTS):  # A manifest must not return after its blocks are gone.
            atomic_file.sync_folder(self.path / MANIFESTS)

    def set_aside(self, name: str) -> None:
        (self.path / name).rename(self.path / f"{name}{DAMAGED_SUFFIX}")

    def refresh(self) -> None:
        """Do nothing, because a directory's contents are never cached."""
