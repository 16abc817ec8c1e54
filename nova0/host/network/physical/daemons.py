"""Finds and calls the daemons that configure this host's network."""

from __future__ import annotations

import os
import subprocess

from nova0.host.network.requirements import ENVIRONMENT
from nova0.objects.errors import NetworkError
from nova0.system import programs
from nova0.system.daemons import Daemon

TIMEOUT_S = 10.0


def is_running(program: str) -> bool:
    """Return whether the program runs in this network namespace.

    D-Bus would also reach the daemon of another namespace, in which the same interface index means another device.
    """
    own, name = os.stat("/proc/thread-self/ns/net").st_ino, program[:15]  # Linux truncates names.
    return bool(Daemon(lambda one: one.name == name and os.stat(f"/proc/{one.pid}/ns/net").st_ino == own).pids())


def call(*command: str) -> str:
    """Run a daemon's command-line client and return its output. Raise NetworkError if it fails."""
    try:
        done = programs.run(command, env=ENVIRONMENT, timeout_s=TIMEOUT_S)
    except (OSError, subprocess.TimeoutExpired) as error:
        raise NetworkError(f"`{' '.join(command)}` failed ({error})") from error
    if done.returncode:
        raise NetworkError(f"`{' '.join(command)}` failed ({' '.join(done.stderr.split())[-300:]})")
    return done.stdout
