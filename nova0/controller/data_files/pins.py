"""Keeps the data files of a database snapshot on disk while they are copied, although requests delete them.

All processes remove data files with `unlink`. While a snapshot is being taken, that function moves them into a
directory beside the data instead. The files that the copy needs are then hard-linked into the same directory, and it is
renamed, so later deletions free their space again. No request waits for a lock.
"""

from __future__ import annotations

import os
import shutil
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

from nova0.controller.specs import registry
from nova0.objects import state_files

_COLLECTING, _SEALED = "pinning", "pinned"


def unlink(file: Path, data_directory: Path) -> None:
    """Remove a data file if it exists. Call this only after the commit that removed the last reference to it."""
    with suppress(FileNotFoundError):
        file.rename(data_directory / _COLLECTING / file.name)
    file.unlink(missing_ok=True)  # Renaming a file onto its own hard link leaves both names.


def keep_as(file: Path, link: Path) -> bool:
    """Return whether a data file exists. If it can be hard-linked to `link`, a later deletion does not lose it."""
    if not file.exists():
        return False
    link.parent.mkdir(0o700, parents=True, exist_ok=True)
    with suppress(OSError):
        os.link(file, link)
    return link.exists() or file.exists()


def begin(state_dir: Path) -> None:
    """Keep every file that is removed from now on. Call this before the snapshot is taken."""
    for directory in registry.directories():
        (state_dir / directory.path).mkdir(directory.mode, parents=True, exist_ok=True)
        (state_dir / directory.path / _COLLECTING).mkdir(0o700, exist_ok=True)


def seal(state_dir: Path, names: Iterable[str]) -> dict[str, str]:
    """Keep these files until `release`, and stop keeping others. Paths are relative to `state_dir`.

    Return the path at which each file can be read. A file that was already lost before `begin` is left out."""
    paths = {}
    for name in names:
        top, base = state_files.directory_of(name).path, name.rpartition("/")[2]
        pin = state_dir / top / _COLLECTING / base
        with suppress(OSError):
            os.link(state_dir / name, pin)
        # Without hard links, the original is used. It is checked first, because `unlink` may be moving it.
        is_there = (state_dir / name).exists()
        if pin.exists():
            paths[name] = f"{top}/{_SEALED}/{base}"
        elif is_there:
            paths[name] = name
    for top in (directory.path for directory in registry.directories()):
        (state_dir / top / _COLLECTING).rename(state_dir / top / _SEALED)
    return paths


def release(state_dir: Path) -> None:
    """Remove all pins, including those of a process that was killed."""
    for top in (directory.path for directory in registry.directories()):
        collecting, sealed = state_dir / top / _COLLECTING, state_dir / top / _SEALED
        shutil.rmtree(sealed, ignore_errors=True)
        with suppress(OSError):
            collecting.rename(sealed)
        shutil.rmtree(sealed, ignore_errors=True)
