"""Finds and calls the daemons that configure this host's network."""

from __future__ import annotations

import contextlib
import os
import subprocess
from pathlib import Path

from nova0.host.network.requirements import ENVIRONMENT
from nova0.objects.errors import NetworkError
from nova0.system import programs

TIMEOUT_S = 10.0


def is_running(program: str) -> bool:
    """Return whether the program runs in this network namespace.

    D-Bus would also reach the daemon of another namespace, in which the same interface index means another device.
    """
    own, name = os.stat("/proc/thread-self/ns/net").st_ino, f"{program[:15]}\n".encode()  # Linux truncates names.
    for pid in filter(str.isdigit, os.listdir("/proc")):
        with contextlib.suppress(OSError):  # The process has exited.
            if Path("/proc", pid, "comm").read_bytes() == name and os.stat(f"/proc/{pid}/ns/net").st_ino == own:
                return True
    return False


def call(*command: str) -> str:
    """Run a daemon's command-line client and return its output. Raise NetworkError if it fails."""
    try:
        done = programs.run(command, env=ENVIRONMENT, timeout_s=TIMEOUT_S)
    except (OSError, subprocess.TimeoutExpired) as error:
        raise NetworkError(f"`{' '.join(command)}` failed ({error})") from error
    if done.returncode:
        raise NetworkError(f"`{' '.join(command)}` failed ({' '.join(done.stderr.split())[-300:]})")
    return done.stdout
