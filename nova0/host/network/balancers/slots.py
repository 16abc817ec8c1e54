"""Gives each load balancer on this machine its own user ID and a directory in /run, so no private key reaches a disk.

The symbolic link UID.owner reserves an ID. It names the host's state directory and the load balancer, because several
hosts can share a machine.
"""

from __future__ import annotations

import os
import shutil
import signal
import time
from contextlib import suppress
from pathlib import Path

from nova0.host.network.dnsmasq import Dhcp

ROOT = Path("/run/nova0-balancers")
UIDS = range(0x7FE0_0000, 0x7FE1_0000)  # These are between the ranges of the lxc and uml drivers.
KILL_TIMEOUT_S = 10.0


class Slot:
    """A reserved user ID and its directory."""

    def __init__(self, uid: int) -> None:
        self.uid, self.path, self.link = uid, ROOT / str(uid), ROOT / f"{uid}.owner"

    def processes(self) -> dict[int, str]:
        """Return the names of the user's running processes by PID, the oldest first."""
        found = []
        for name in filter(str.isdecimal, os.listdir("/proc")):
            with suppress(OSError):
                if os.stat(f"/proc/{name}").st_uid == self.uid:
                    head, _, tail = Path(f"/proc/{name}/stat").read_text(errors="replace").rpartition(") ")
                    if (fields := tail.split())[0] != "Z":
                        found.append((int(fields[19]), int(name), head.partition("(")[2]))
        return {pid: name for _, pid, name in sorted(found)}

    def kill(self, only: int | None = None) -> None:
        """End the user's processes, or one of them, and wait for that. Raise TimeoutError."""
        deadline = time.monotonic() + KILL_TIMEOUT_S
        while pids := [pid for pid in self.processes() if only in (None, pid)]:
            if time.monotonic() > deadline:
                raise TimeoutError(f"process {pids[0]} of a load balancer does not exit")
            for pid in pids:
                with suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGKILL)
            time.sleep(0.005)

    def release(self) -> None:
        """End all processes, delete the files and free the ID. Raise OSError."""
        self.kill()
        for config in self.path.glob("*/dnsmasq.conf"):
            Dhcp("", config.parent).end()
        with suppress(FileNotFoundError):
            shutil.rmtree(self.path)
        self.link.unlink(missing_ok=True)


def owned_by(directory: Path) -> dict[str, Slot]:
    """Return the slots of the host whose networks are in `directory`, by load balancer."""
    found, directory = {}, directory.resolve()
    for link in ROOT.glob("*.owner"):
        with suppress(FileNotFoundError):
            if (owner := link.readlink()).parent == directory:
                found[owner.name] = Slot(int(link.stem))
    return found


def reserve(directory: Path, balancer_id: str) -> Slot:
    """Reserve a free slot for a load balancer. Raise OSError."""
    make_directory(ROOT, 0o755)
    owner = directory.resolve() / balancer_id
    for slot in map(Slot, UIDS):
        with suppress(FileExistsError):
            slot.link.symlink_to(owner)
            make_directory(slot.path, 0o755)
            return slot
    raise OSError(f"all user IDs for load balancers are reserved in {ROOT}")


def make_directory(path: Path, mode: int, group: int = 0) -> None:
    """Create a directory of root with exactly this mode and group."""
    path.mkdir(mode=0o700, exist_ok=True)
    os.chown(path, 0, group)
    path.chmod(mode)
