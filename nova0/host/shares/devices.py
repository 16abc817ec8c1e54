"""Gives containers private nodes for the host's character devices.

Every user of the container can open a private node, so the host's own node keeps its permissions. The node belongs to
the host's root, who revokes it when the device is unplugged, because another device may then get the same numbers.
"""

from __future__ import annotations

import os
import stat
from contextlib import suppress
from pathlib import Path

# Only root can enter this directory. The other temporary file systems of a host are mounted with nodev.
NODES = Path("/dev/.nova0-shares")
SYSFS = Path("/sys/dev/char")


def number_of(path: Path | str) -> int | None:
    """Return the device number of a character device, or None if the path leads to anything else."""
    try:
        found = os.stat(path)
    except OSError:
        return None
    return found.st_rdev if stat.S_ISCHR(found.st_mode) else None


def names_of(number: int) -> list[str]:
    """Return MAJOR:MINOR, MAJOR:* and the kernel's class of a device, if it has one."""
    names = [f"{os.major(number)}:{os.minor(number)}", f"{os.major(number)}:*"]
    with suppress(OSError):
        names.append(os.path.basename(os.readlink(SYSFS / names[0] / "subsystem")))
    return names


def node(uuid: str, share_id: str) -> Path:
    return NODES / f"{uuid}.{share_id}"


def update(uuid: str, wanted: dict[str, int]) -> bool:
    """Make a container's nodes match the device numbers by share ID. Return whether a node was created."""
    missing = {node(uuid, id): number for id, number in wanted.items()}
    for path in NODES.glob(f"{uuid}.*"):
        if number_of(path) == missing.get(path):
            del missing[path]
        else:
            path.chmod(0)  # The container may have mounted the node in other places too.
            path.unlink()
    for path, number in missing.items():
        NODES.mkdir(mode=0o700, exist_ok=True)
        os.mknod(path, stat.S_IFCHR, number)
        path.chmod(0o666)
    return bool(missing)
