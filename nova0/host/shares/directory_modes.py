"""Sets the setgid bit on directories for a confined file server, whose seccomp filter cannot see a file's type.

The filter hands each chmod call with that bit to a supervisor process. The supervisor opens the file, and checks and
changes that open file itself. The server's own call never continues, so replacing the file meanwhile gains nothing.
"""

from __future__ import annotations

import errno
import fcntl
import os
import select
import socket
import struct
from contextlib import ExitStack, suppress

CALLS = ("chmod", "fchmod", "fchmodat")
_RECEIVE, _SEND = 0xC0502100, 0xC0182101  # These are SECCOMP_IOCTL_NOTIF_RECV and SECCOMP_IOCTL_NOTIF_SEND.
_NOTIFICATION, _RESPONSE = struct.Struct("QI4xi12x6Q"), struct.Struct("QqiI")
_AT_FDCWD, _PATH_MAX = -100, 4096


def start_supervisor(share: str, calls: dict[int, str]) -> socket.socket:
    """Fork the supervisor, and return the socket on which it awaits the filter's listener. `calls` names the numbers.

    The supervisor exits with the last process that has the filter, or if the socket is closed without a listener.
    """
    ours, theirs = socket.socketpair()
    if os.fork():
        theirs.close()
        return ours
    try:
        os.setsid()
        os.chdir("/")
        os.dup2(theirs.fileno(), 0)
        os.closerange(1, os.sysconf("SC_OPEN_MAX"))  # The caller's parent may wait for the end of its output.
        ours.detach()
        theirs.detach()
        channel = socket.socket(fileno=0)
        _supervise(socket.recv_fds(channel, 1, 1)[1][0], os.stat(share), calls)
    finally:
        os._exit(0)


def _supervise(listener: int, share: os.stat_result, calls: dict[int, str]) -> None:
    poll = select.poll()
    poll.register(listener, select.POLLIN)
    while poll.poll()[0][1] & select.POLLIN:
        with suppress(FileNotFoundError, InterruptedError):  # A signal has interrupted the call.
            fcntl.ioctl(listener, _RECEIVE, notification := bytearray(_NOTIFICATION.size))
            id, pid, call, *arguments = _NOTIFICATION.unpack(notification)
            try:
                _change_mode(pid, calls[call], arguments, share)
                error = 0
            except OSError as failure:
                error = errno.EPERM if failure.errno == errno.ENOTDIR else failure.errno or errno.EPERM
            except OverflowError:
                error = errno.EFAULT
            fcntl.ioctl(listener, _SEND, _RESPONSE.pack(id, 0, -error, 0))


def _change_mode(pid: int, call: str, arguments: list[int], share: os.stat_result) -> None:
    """Perform a call of the file server if its file is a directory of the share. Raise OSError."""
    with ExitStack() as stack:

        def opened(path: str | bytes, start: int | None = None, flags: int = os.O_PATH | os.O_DIRECTORY) -> int:
            stack.callback(os.close, descriptor := os.open(path, flags, dir_fd=start))
            return descriptor

        if call == "chmod":
            arguments = [_AT_FDCWD, *arguments]
        start = arguments[0] & 0xFFFFFFFF
        directory = opened(f"/proc/{pid}/cwd" if start == _AT_FDCWD & 0xFFFFFFFF else f"/proc/{pid}/fd/{start}")
        if call != "fchmod":
            path = os.pread(opened(f"/proc/{pid}/mem", flags=os.O_RDONLY), _PATH_MAX, arguments[1]).partition(b"\0")[0]
            directory = opened(path, directory)
        if not _is_inside(directory, share):
            raise OSError(errno.EPERM, "the directory is outside the share")
        os.chmod(f"/proc/self/fd/{directory}", arguments[1 if call == "fchmod" else 2] & 0o3777)


def _is_inside(directory: int, share: os.stat_result) -> bool:
    path, below = ".", None
    while not os.path.samestat(found := os.stat(path, dir_fd=directory), share):
        if below and os.path.samestat(found, below):
            return False
        path, below = f"{path}/..", found
    return True
