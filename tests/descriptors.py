"""Lists the files that another process has open."""

import contextlib
import os
from pathlib import Path


def open_files(pid):
    """Return the target of each of a process's descriptors, except those that it closes in the meantime."""
    targets = []
    for descriptor in Path(f"/proc/{pid}/fd").iterdir():
        with contextlib.suppress(FileNotFoundError):
            targets.append(os.readlink(descriptor))
    return targets
