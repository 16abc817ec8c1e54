"""Confines the process that serves a host directory to a guest.

The option nosuid would protect only the server's own view of the directory, so a seccomp filter refuses the system
calls that create setuid files, setgid files and device nodes. `directory_modes` makes an exception for directories.
"""

from __future__ import annotations

import ctypes
import errno
import os
import socket
import stat
import struct
import subprocess
import sys
from contextlib import suppress

from nova0.host.shares import directory_modes
from nova0.system import mounts

SOURCE = f"{mounts.SCRATCH}/source"
_MODE_ARGUMENTS = {"chmod": 1, "fchmod": 1, "fchmodat": 2, "creat": 1, "open": 2, "openat": 3, "mknod": 1, "mknodat": 2}
# A filter cannot read the arguments of io_uring_setup and openat2, and an older libseccomp does not know fchmodat2.
_DISABLED_CALLS = (425, 437, 452)
_ALLOW, _NOTIFY, _ERRNO, _MASKED_EQUAL, _FILE_TYPE = 0x7FFF0000, 0x7FC00000, 0x50000, 7, 0o170000


def confine(directory: str, read_only: bool, *, recursive: bool = True) -> None:
    """Mount the directory on SOURCE, and restrict this process, which must be in a private namespace. Raise OSError."""
    opened = os.open(directory, os.O_PATH | os.O_DIRECTORY)
    if os.readlink(f"/proc/self/fd/{opened}") != directory:  # A guest with a parent directory can create a link.
        raise OSError(errno.ELOOP, "its path now contains a symbolic link")
    attributes = mounts.NO_SETUID | mounts.NO_DEVICES | mounts.NO_SYMLINKS | (mounts.READ_ONLY if read_only else 0)
    os.mkdir(SOURCE)
    mounts.attach(mounts.clone(opened, attributes, recursive=recursive), SOURCE)
    os.close(opened)
    seccomp = ctypes.CDLL("libseccomp.so.2")
    if not read_only:
        calls = {seccomp.seccomp_syscall_resolve_name(name.encode()): name for name in directory_modes.CALLS}
        # A process can have only one supervisor. If nova0 runs in a container that has one, the bit is always refused.
        with directory_modes.start_supervisor(SOURCE, calls) as channel, suppress(OSError):
            listener = seccomp.seccomp_notify_fd(_load_filter(seccomp, is_supervised=True))
            socket.send_fds(channel, [b"."], [listener])
            os.close(listener)
            return
    _load_filter(seccomp, is_supervised=False)


def _load_filter(seccomp: ctypes.CDLL, *, is_supervised: bool) -> ctypes.c_void_p:
    seccomp.seccomp_api_get()  # The library detects the kernel's support for a supervisor in this call.
    seccomp.seccomp_init.restype = ctypes.c_void_p
    context = ctypes.c_void_p(seccomp.seccomp_init(_ALLOW))
    results = [seccomp.seccomp_rule_add_array(context, _ERRNO | errno.ENOSYS, one, 0, None) for one in _DISABLED_CALLS]
    for name, position in _MODE_ARGUMENTS.items():
        if (call := seccomp.seccomp_syscall_resolve_name(name.encode())) < 0:
            continue  # arm64 has only the newer calls.
        modes = [(stat.S_ISUID, stat.S_ISUID), (stat.S_ISUID | stat.S_ISGID, stat.S_ISGID)]
        modes += [(_FILE_TYPE, stat.S_IFCHR), (_FILE_TYPE, stat.S_IFBLK)] if name.startswith("mknod") else []
        for mask, value in modes:
            condition = struct.pack("IIQQ", position, _MASKED_EQUAL, mask, value)
            asks = is_supervised and name in directory_modes.CALLS and value == stat.S_ISGID
            action = _NOTIFY if asks else _ERRNO | errno.EPERM
            results.append(seccomp.seccomp_rule_add_array(context, action, call, 1, condition))
    if failure := min(results) or seccomp.seccomp_load(context):
        raise OSError(-failure, "the seccomp filter cannot be loaded")
    return context


def main(directory: str, mode: str, *command: str) -> None:
    """Start a confined file server in the background."""
    try:
        mounts.enter_private_namespace()
        confine(directory, mode == "ro")
    except OSError as error:
        sys.exit(error.strerror or str(error))
    null = subprocess.DEVNULL
    subprocess.Popen(command, stdout=null, stderr=null, close_fds=False, start_new_session=True, cwd="/")
