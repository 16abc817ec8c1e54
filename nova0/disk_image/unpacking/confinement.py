"""Restricts the worker and the programs that it starts, before they read the user's file."""

from __future__ import annotations

import ctypes
import os
import resource
import signal
import struct
import sys
import sysconfig
from contextlib import suppress

from nova0.disk_image.unpacking.messages import Job

MAX_MEMORY_BYTES = 1536 << 20
MAX_TASKS = 512
UNUSED_ID = 65533  # Unlike "nobody", this user runs no services that the worker could signal.
_PROGRAM_PATHS = ("/usr", "/bin", "/lib", "/lib64", "/etc/ld.so.cache", "/dev/urandom")
_INSTALLATION = {"platbase": sys.base_exec_prefix}  # A virtual environment has no library of its own.

# These numbers are from landlock(7), prctl(2) and unshare(2). They are the same on x86-64 and arm64.
_CREATE_RULESET, _ADD_RULE, _RESTRICT_SELF = 444, 445, 446
_EXECUTE, _WRITE, _READ, _LIST, _TRUNCATE = 1, 2, 4, 8, 1 << 14
_SET_PDEATHSIG, _SET_NO_NEW_PRIVS = 1, 38
_CLONE_NEWNET = 0x40000000
_libc = ctypes.CDLL(None, use_errno=True)


def enter(job: Job) -> bool:
    """Confine this process. Return whether it has lost access to its user's files."""
    resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
    for kind, limit in ((resource.RLIMIT_AS, MAX_MEMORY_BYTES), (resource.RLIMIT_FSIZE, job.max_bytes)):
        with suppress(ValueError):  # The limit is already lower.
            resource.setrlimit(kind, (limit, limit))
    _libc.prctl(_SET_NO_NEW_PRIVS, 1, 0, 0, 0)
    _libc.unshare(_CLONE_NEWNET)  # This succeeds only for root.
    is_confined = _restrict_files(job)
    if job.for_tenant:
        os.nice(10)
        with suppress(OSError):  # Only root can change its user, and not in every container.
            for descriptor in job.scratch:
                os.fchown(descriptor, UNUSED_ID, UNUSED_ID)
            os.setgroups([])
            os.setresgid(UNUSED_ID, UNUSED_ID, UNUSED_ID)
            os.setresuid(UNUSED_ID, UNUSED_ID, UNUSED_ID)
            resource.setrlimit(resource.RLIMIT_NPROC, (MAX_TASKS, MAX_TASKS))
            is_confined = True
    die_with_parent()  # A change of the user would clear this setting.
    return is_confined


def die_with_parent() -> None:
    _libc.prctl(_SET_PDEATHSIG, signal.SIGKILL, 0, 0, 0)


def _restrict_files(job: Job) -> bool:
    """Allow only the system's programs, Python's library and the job's files. Return False without Landlock."""
    version = _libc.syscall(_CREATE_RULESET, None, 0, 1)
    if version < 1:
        return False
    files = (1 << (15 if version >= 3 else 13)) - 1
    tcp, signals_and_abstract_sockets = 3 if version >= 4 else 0, 3 if version >= 6 else 0
    handled = struct.pack("=QQQ", files, tcp, signals_and_abstract_sockets)
    ruleset = _syscall(_CREATE_RULESET, handled, len(handled), 0)
    rules = {os.open(path, os.O_PATH): _READ | _EXECUTE for path in _PROGRAM_PATHS if os.path.exists(path)}
    rules |= {job.source: _READ} | dict.fromkeys(job.scratch, _READ | _WRITE | _TRUNCATE)
    for name in ("stdlib", "platstdlib"):  # Python imports some modules on first use, wherever it is installed.
        with suppress(OSError):
            rules[os.open(sysconfig.get_path(name, vars=_INSTALLATION), os.O_PATH)] = _READ | _LIST
    if job.directory:
        rules[os.open(job.directory, os.O_PATH)] = _READ
    for descriptor, access in rules.items():
        _syscall(_ADD_RULE, ruleset, 1, struct.pack("=Qi", access & files, descriptor), 0)
    _syscall(_RESTRICT_SELF, ruleset, 0)
    return True


def _syscall(*arguments: int | bytes) -> int:
    if (result := _libc.syscall(*arguments)) < 0:
        raise OSError(f"Landlock failed: {os.strerror(ctypes.get_errno())}")
    return int(result)
