"""Saves the files outside the state directory that the owner needs after a lost site."""

from __future__ import annotations

import os
import stat
from pathlib import Path

from nova0.config import CONF
from nova0.repository.manifest import Manifest
from nova0.repository.repository import Repository
from nova0.system import outside
from nova0.system.failure import Failure

MAX_FILE_BYTES = 1 << 20


def save(repository: Repository, manifest: Manifest, state_path: Path) -> list[str]:
    """Save the configuration files and the SSH keys that `nova0 up` has created. Return a note for each failure."""
    notes = []
    try:
        keys = [
            one["path"] for one in outside.everything(state_path) if one["kind"] in (outside.KEY, outside.RESTORED_KEY)
        ]
    except Failure as error:
        keys, notes = [], [f"not in the backup: the SSH key, because {error}"]
    # A key is in a user's home directory, where a link could lead to a file of root.
    for saved, paths, flags in ((manifest.config_files, CONF.files(), 0), (manifest.ssh_keys, keys, os.O_NOFOLLOW)):
        for path in map(str, paths):
            try:
                data = _read(path, flags)
            except FileNotFoundError:
                continue
            except OSError as error:
                notes.append(f"not in the backup: {path}, which cannot be read ({error.strerror or error})")
                continue
            saved[path] = repository.write_blob(data)
    return notes


def _read(path: str, flags: int) -> bytes:
    with open(os.open(path, os.O_RDONLY | os.O_NONBLOCK | flags), "rb") as file:
        if not stat.S_ISREG((status := os.fstat(file.fileno())).st_mode) or status.st_size > MAX_FILE_BYTES:
            raise OSError("it is not a small regular file")
        return file.read(MAX_FILE_BYTES)
