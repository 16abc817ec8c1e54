"""Creates and rotates log files. The supervisor uses this module instead of `logging`, which needs more memory."""

from __future__ import annotations

import os
from pathlib import Path

FILE_MODE, FOLDER_MODE = 0o640, 0o750
MAX_BYTES = 20 * 1024 * 1024


def plain(text: str) -> str:
    """Return the text as one line that is safe for a terminal, with escapes for unprintable characters."""
    if text.isprintable():
        return text
    return "".join(char if char.isprintable() else repr(char)[1:-1] for char in text)


def opener(path: str, flags: int) -> int:
    """Open a log file for `open()`, and restrict its permissions to `FILE_MODE`."""
    descriptor = os.open(path, flags | os.O_CLOEXEC, FILE_MODE)
    try:
        if os.fstat(descriptor).st_mode & 0o777 & ~FILE_MODE:
            os.fchmod(descriptor, FILE_MODE)
    except OSError:
        pass  # The file belongs to another user.
    return descriptor


def make_folder(folder: Path) -> None:
    """Create the log directory, and restrict it and its logs to their owner and group."""
    folder.mkdir(parents=True, exist_ok=True, mode=FOLDER_MODE)
    for place, mode in ((folder, FOLDER_MODE), *((path, FILE_MODE) for path in folder.glob("*.log*"))):
        try:
            if not place.is_symlink() and place.stat().st_mode & 0o777 & ~mode:
                place.chmod(mode)
        except OSError:
            continue  # The file was removed or belongs to another user.


def turn_over(path: Path) -> bool:
    """Rename NAME.log to NAME.log.1 if it is full, and return whether it was renamed."""
    if not path.exists() or path.stat().st_size < MAX_BYTES:
        return False
    path.replace(path.with_name(path.name + ".1"))
    return True
