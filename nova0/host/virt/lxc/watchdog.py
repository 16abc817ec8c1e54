"""Cuts the power of the containers of an expired lease. It is a program, and imports only the standard library.

It needs neither the agent nor LXC's commands, which wait for a container whose disk hangs. See decision 39.
"""

from __future__ import annotations

import fcntl
import json
import os
import signal
import threading
import time
from contextlib import suppress
from functools import partial
from pathlib import Path

from nova0.host.virt import qemu_watchdog
from nova0.host.virt.lxc import volume_mount
from nova0.host.virt.lxc.namespaces import SETUP
from nova0.host.virt.supervised import monitor

NAME = "container-watchdog"  # Its lock is the file LEASE-NAME, so a host can also have the watchdog for QEMU.
FENCED = b"fenced"  # The file `stopping` has this text if the watchdog has killed the container.
MARKER_TIMEOUT_S = 0.25  # Without the file `stopping` after this time, the monitor is killed too.


def main(lease: str, directory: str) -> None:
    """Watch a lease until its file is deleted. `directory` is the directory of the driver."""
    qemu_watchdog.watch(Path(lease), NAME, partial(_cut_power, Path(directory), {}))


def _cut_power(directory: Path, writers: dict[Path, threading.Thread], servers: set[bytes]) -> None:
    """Kill the running containers among `servers`, and keep their monitors from starting them again."""
    running = {path: pid for uuid in servers if (pid := _monitor_of(path := directory / uuid.decode()))}
    if not running:
        return
    for path in running:
        if not (path in writers and writers[path].is_alive()):  # A write to the host's own disk can hang too.
            writers[path] = threading.Thread(target=_mark, args=(path,), daemon=True)
            writers[path].start()
    deadline = time.monotonic() + MARKER_TIMEOUT_S
    for path in running:
        writers[path].join(max(deadline - time.monotonic(), 0))
    for path, pid in running.items():
        with suppress(OSError):
            _kill_processes(path.name, pid)
        with suppress(OSError):
            if writers[path].is_alive() or not (path / monitor.STOPPING).exists():
                os.kill(pid, signal.SIGKILL)
    # A killed process cannot exit while it waits for a volume. Without the daemon, that request and all others fail.
    with suppress(OSError):
        others = [path for path in directory.iterdir() if path not in running and _monitor_of(path)]
        for socket in _sockets(list(running)) - _sockets(others):
            volume_mount.kill_daemons(socket)


def _mark(path: Path) -> None:
    with suppress(OSError), open(path / monitor.STOPPING, "ab") as file:
        file.write(b"" if file.tell() else FENCED)


def _monitor_of(path: Path) -> int:
    """Return the process ID of the monitor of a container's directory, or 0 if the container is off."""
    with suppress(OSError, ValueError), open(path / monitor.LOCK, "rb") as lock:
        try:
            fcntl.flock(lock, fcntl.LOCK_SH | fcntl.LOCK_NB)
        except BlockingIOError:
            return int(lock.read())
    return 0


def _kill_processes(uuid: str, monitor_pid: int) -> None:
    """Kill every process in a container's cgroups. Another host on this machine may have a container with its ID."""
    pids = [monitor_pid]
    for _ in range(3):  # The monitor runs start.sh, which runs lxc-start, which runs the container's first process.
        pids = [int(child) for pid in pids for child in _read(f"/proc/{pid}/task/{pid}/children").split()]
    own = {line for pid in pids for line in _cgroups_of(pid, uuid)}
    for pid in map(int, filter(str.isdecimal, os.listdir("/proc"))) if own else ():
        if own & _cgroups_of(pid, uuid):
            with suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
    for _, controllers, path in (line.split(":", 2) for line in own):
        if controllers == "freezer":  # With cgroup v1, a paused container does not even act on SIGKILL.
            Path(f"/sys/fs/cgroup/freezer{path}/freezer.state").write_text("THAWED")


def _cgroups_of(pid: int, uuid: str) -> set[str]:
    """Return the lines of /proc/PID/cgroup that lead into a container, without the cgroups that it has created."""
    lines = (line.partition(f"/lxc.payload.{uuid}") for line in _read(f"/proc/{pid}/cgroup").splitlines())
    return {above + found + below.partition("/")[0] for above, found, below in lines if found}


def _read(path: str) -> str:
    with suppress(OSError), open(path, errors="replace") as file:
        return file.read()
    return ""


def _sockets(paths: list[Path]) -> set[str]:
    """Return the connectors of the volumes of these containers."""
    found: set[str] = set()
    for path in paths:
        with suppress(OSError, ValueError, LookupError):
            found |= {one["socket"] for one in json.loads((path / SETUP).read_bytes())["volumes"].values()}
    return found
