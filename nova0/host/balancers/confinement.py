"""Limits a load balancer's process and drops its privileges. This module imports only the standard library."""

from __future__ import annotations

import ctypes
import os
import resource

NICENESS, OOM_SCORE = 5, 500
_PR_SET_NO_NEW_PRIVS, _PR_SET_THP_DISABLE = 38, 41  # Transparent huge pages would double an idle HAProxy's memory.


def confine(uid: int, memory_bytes: int, files: int) -> None:
    """Confine the calling process. Print a warning if it cannot have that many open files. Raise OSError."""
    try:
        resource.setrlimit(resource.RLIMIT_NOFILE, (files, files))
    except ValueError:  # Even root cannot raise the hard limit in a container.
        allowed = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
        resource.setrlimit(resource.RLIMIT_NOFILE, (allowed, allowed))
        os.write(1, f"it may open {allowed} files, but needs {files} at full load".encode())
    resource.setrlimit(resource.RLIMIT_DATA, (memory_bytes, memory_bytes))
    resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
    os.nice(NICENESS)
    with open("/proc/self/oom_score_adj", "w") as score:
        score.write(str(OOM_SCORE))
    for option in (_PR_SET_NO_NEW_PRIVS, _PR_SET_THP_DISABLE):
        if ctypes.CDLL(None, use_errno=True).prctl(option, *map(ctypes.c_ulong, (1, 0, 0, 0))):
            raise OSError(ctypes.get_errno(), f"prctl {option} failed")
    os.setgroups([])
    os.setgid(uid)
    os.setuid(uid)


def main(uid: str, memory_bytes: str, files: str, directory: str, *command: str) -> None:
    """Replace this process with a confined program, which is named by its path."""
    os.chdir(directory)
    confine(int(uid), int(memory_bytes), int(files))
    os.execv(command[0], command)  # noqa: S606 - The agent chooses the program.
