"""Runs a program in an empty network namespace, where it can reach only an HTTPS proxy that its parent serves."""

from __future__ import annotations

import fcntl
import os
import socket
import struct
import sys

from nova0.system import mounts, sandbox

_SIOCSIFFLAGS, _IFF_UP = 0x8914, 1


def main(channel: str, *command: str) -> None:
    """Send the proxy's listening socket through the UNIX socket with this descriptor, and execute the command."""
    try:
        mounts.unshare(mounts.NEW_NETWORK | (mounts.NEW_USERS if os.geteuid() else 0))
        listener = socket.socket()
        fcntl.ioctl(listener, _SIOCSIFFLAGS, struct.pack("16sH22x", b"lo", _IFF_UP))
    except OSError as error:
        sys.exit(f"the controller cannot create a network namespace ({error.strerror}): {sandbox.namespace_remedy()}")
    listener.bind(("127.0.0.1", 0))
    listener.listen()
    with socket.socket(fileno=int(channel)) as parent:
        socket.send_fds(parent, [b"\0"], [listener.fileno()])
    os.environ["HTTPS_PROXY"] = f"http://127.0.0.1:{listener.getsockname()[1]}"
    os.execvp(command[0], command)  # noqa: S606
