"""Gives a daemon its own user ID and a directory in /run, so that none of its private keys reaches a disk.

The symbolic link UID.owner reserves an ID. It names a directory of the host's state and the daemon, because several
hosts can share a machine.
"""

from __future__ import annotations

import os
import shutil
from contextlib import suppress
from pathlib import Path

from nova0.host.network.dnsmasq import Dhcp
from nova0.system.daemons import Daemon

ROOT = Path("/run/nova0-balancers")  # The running daemons of earlier releases have this path.
UIDS = range(0x7FE0_0000, 0x7FE1_0000)  # These are between the ranges of the lxc and uml drivers.


class Slot:
    """A reserved user ID and its directory."""

    def __init__(self, uid: int) -> None:
        self.uid, self.path, self.link = uid, ROOT / str(uid), ROOT / f"{uid}.owner"
        self.daemon = Daemon(lambda process: process.uid == uid)  # It comprises all processes of the user.

    def release(self) -> None:
        """End all processes, delete the files and free the ID. Raise OSError."""
        self.daemon.stop()
        Dhcp.below(self.path).stop()  # A dnsmasq of another user may hold a network namespace.
        with suppress(FileNotFoundError):
            shutil.rmtree(self.path)
        self.link.unlink(missing_ok=True)


def owned_by(directory: Path) -> dict[str, Slot]:
    """Return the slots that were reserved with `directory`, by name."""
    found, directory = {}, directory.resolve()
    for link in ROOT.glob("*.owner"):
        with suppress(FileNotFoundError):
            if (owner := link.readlink()).parent == directory:
                found[owner.name] = Slot(int(link.stem))
    return found


def reserve(directory: Path, name: str) -> Slot:
    """Reserve a free slot for a daemon. Raise OSError."""
    make_directory(ROOT, 0o755)
    owner = directory.resolve() / name
    for slot in map(Slot, UIDS):
        with suppress(FileExistsError):
            slot.link.symlink_to(owner)
            make_directory(slot.path, 0o755)
            return slot
    raise OSError(f"all user IDs for daemons are reserved in {ROOT}")


def make_directory(path: Path, mode: int, group: int = 0) -> None:
    """Create a directory of root with exactly this mode and group."""
    path.mkdir(mode=0o700, exist_ok=True)
    os.chown(path, 0, group)
    path.chmod(mode)
