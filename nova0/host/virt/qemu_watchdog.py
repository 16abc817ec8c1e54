"""Kills the QEMUs of a lease that has ended (nova0/host/guests/lease.py). Run as `qemu_watchdog.py LEASE HOST UID`.

It is a process of its own that outlives nova0's, for the promise must hold when those hang or are stopped, and libvirtd
too. So it imports nothing of nova0, and touches no shared storage. It ends when the file is gone.
"""

from __future__ import annotations

import contextlib
import fcntl
import json
import os
import signal
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import BinaryIO

LOOK_S = 0.25
NAME = "watchdog"


def _lock_of(lease: Path, name: str) -> BinaryIO:
    """The file that it holds locked while it runs."""
    return os.fdopen(os.open(f"{lease}-{name}", os.O_RDONLY | os.O_CREAT, 0o600), "rb")


def start(lease: Path, host: str, uid: int) -> None:
    """Unless it runs; returns when it does. Raises OSError."""
    if _runs(lease):
        return
    if os.geteuid() not in (0, uid):
        raise PermissionError("only root can stop guests without libvirt")
    keep_running(lease, NAME, [sys.executable, "-I", "-S", __file__, str(lease.absolute()), host, str(uid)])


def keep_running(lease: Path, name: str, command: list[str]) -> None:
    """Start a command that calls `watch` with this name, unless it runs, and wait until it does. Raise OSError."""
    if _runs(lease, name):
        return
    nowhere = subprocess.DEVNULL
    child = subprocess.Popen(command, stdin=nowhere, stdout=nowhere, stderr=nowhere, start_new_session=True, cwd="/")
    while not _runs(lease, name):
        if child.poll() is not None:
            raise OSError(f"the watchdog exited with status {child.returncode}: try {' '.join(command)}")
        time.sleep(0.02)  # a lock says nothing when another takes it


def _runs(lease: Path, name: str = NAME) -> bool:
    with _lock_of(lease, name) as lock:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            return True
    return False


def main(lease: Path, host: str, uid: int) -> None:
    """`uid`: the user that guests run as."""
    watch(lease, NAME, lambda servers: _kill(servers, host, uid))


def watch(lease: Path, name: str, kill: Callable[[set[bytes]], None]) -> None:
    """Call `kill` with the IDs of the lease's servers while the lease has expired. Return when its file is deleted."""
    lock = _lock_of(lease, name)
    fcntl.flock(lock, fcntl.LOCK_EX)
    with contextlib.suppress(OSError):  # a container may not let it
        Path("/proc/self/oom_score_adj").write_text("-1000")
    boot = Path("/proc/sys/kernel/random/boot_id").read_text().strip()
    servers: set[bytes] = set()
    until = 0.0
    while os.path.exists(lease):
        with contextlib.suppress(OSError, ValueError, LookupError, TypeError):  # what it said before holds
            with lease.open() as file:
                kept, ends = json.load(file), os.fstat(file.fileno()).st_mtime
            servers = {uuid.encode() for promise in kept["promises"] for uuid in promise["servers"]}
            until = ends if kept["boot"] == boot else 0.0
        if servers and time.clock_gettime(time.CLOCK_BOOTTIME) >= until:
            kill(servers)
        time.sleep(LOOK_S)


def _kill(servers: set[bytes], host: str, uid: int) -> None:
    """Each is known by its disk in this host's folder of the shared storage: several hosts may be on one machine."""
    for process in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):  # it has ended meanwhile
            may_be_qemu = f"\nUid:\t{uid}\t" in (process / "status").read_text(errors="replace")
            after = (process / "cmdline").read_bytes().split(f"/{host}/".encode())[1:] if may_be_qemu else []
            if any(path[:36] in servers and path[36:].startswith(b"/disk-") for path in after):
                os.kill(int(process.name), signal.SIGKILL)


if __name__ == "__main__":
    main(Path(sys.argv[1]), sys.argv[2], int(sys.argv[3]))
