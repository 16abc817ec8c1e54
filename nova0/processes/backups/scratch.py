"""Provides a local directory for a copy of the database, because SQLite does not work on many network mounts."""

from __future__ import annotations

import os
import shutil
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from nova0.system import atomic_file, free_space

MIN_BYTES, PREFIX = 32 << 20, "nova0-backup-scratch-"
_DIRECTORY = os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW


@contextmanager
def scratch_directory(state_path: Path) -> Iterator[Path]:
    """Yield an empty directory below `state_path`, and remove those that killed processes have left.

    If that disk is full, which is when a backup matters most, the directory is in /var/tmp, /tmp or /dev/shm.
    """
    needed = MIN_BYTES + 3 * sum(free_space.allocated(state_path / one) for one in ("store.sqlite", "store.sqlite-wal"))
    places = (state_path / "run", Path("/var/tmp"), Path("/tmp"), Path("/dev/shm"))  # noqa: S108
    for old in (one for place in places for one in place.glob(f"{PREFIX}*")):
        with suppress(OSError), atomic_file.locked(old, _DIRECTORY) as is_abandoned:
            if is_abandoned and old.lstat().st_uid == os.geteuid() and any(old.iterdir()):
                shutil.rmtree(old)
    parent = next((one for one in places if _has_space(one, needed)), places[0])
    directory = Path(tempfile.mkdtemp(prefix=PREFIX, dir=parent))
    with atomic_file.locked(directory, _DIRECTORY):
        try:
            yield directory
        finally:
            shutil.rmtree(directory)


def _has_space(directory: Path, needed: int) -> bool:
    with suppress(OSError):
        return shutil.disk_usage(directory).free >= needed
    return False
