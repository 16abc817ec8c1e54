"""Watches the TCP connections of a QEMU process from outside, because QEMU has no options for their timeouts.

With the kernel's defaults, QEMU notices an unreachable peer after 15 minutes if it is sending, and otherwise after two
hours. TCP_USER_TIMEOUT is not a substitute: it also resets the connection to a peer that is alive but waits for its
disk, and the requests that are queued there could then overwrite later writes.
"""

from __future__ import annotations

import _socket
import contextlib
import ctypes
import errno
import math
import os
import posix
import socket
import struct
from collections.abc import Iterator
from pathlib import Path

PROBE_INTERVAL_S = 5
MAX_SILENCE_S = 15
MAX_PROBES = 120  # This limit applies while no agent runs.
_PIDFD_GETFD = 438  # The system call has this number on every architecture.
_ESTABLISHED = 1
_FAMILIES = (socket.AF_INET, socket.AF_INET6, socket.AF_UNIX)
_TCP_INFO = struct.Struct("=BxBB52xI")  # tcpi_state, tcpi_retransmits, tcpi_probes and tcpi_last_ack_recv (in ms)
_NBD_READ = (  # This NBD session needs no answers. A relay accepts no other handshake.
    struct.pack(">I", 1)  # NBD_FLAG_C_FIXED_NEWSTYLE
    + struct.pack(">8sII", b"IHAVEOPT", 8, 0)  # NBD_OPT_STRUCTURED_REPLY
    + struct.pack(">8sIIIH", b"IHAVEOPT", 7, 6, 0, 0)  # NBD_OPT_GO for the export ""
    + struct.pack(">IHHQQI", 0x25609513, 0, 0, 0, 0, 512)  # NBD_CMD_READ
)
_libc = ctypes.CDLL(None, use_errno=True)


def check(pid: int, pidfd: int) -> bool:
    """Reset the process's connections to unreachable peers, and return whether it has a working connection to a server.

    Raises OSError if the sockets are not accessible, for example without CAP_SYS_PTRACE."""
    is_connected = False
    keepalive_s = math.ceil(PROBE_INTERVAL_S)  # The socket options take whole seconds.
    for connection in _stream_sockets(pid, pidfd):
        if connection.family == socket.AF_UNIX:
            with contextlib.suppress(OSError):  # Only the client's end of a connection has a named peer.
                is_connected |= bool(connection.getpeername())
            continue
        # The kernel would otherwise deliver a dead process's writes later, perhaps after those of another host.
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPINTVL, keepalive_s)
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPCNT, MAX_PROBES)
        if connection.getsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE) != keepalive_s:
            connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, keepalive_s)
        info = connection.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _TCP_INFO.size)
        state, retransmits, probes, silence_ms = _TCP_INFO.unpack(info)
        if state != _ESTABLISHED:
            continue
        if silence_ms >= MAX_SILENCE_S * 1000 and max(retransmits, probes) > 1:
            # A connect to AF_UNSPEC discards the unsent data, which shutdown() would still deliver later.
            _libc.connect(connection.fileno(), bytes(16), 16)
        else:
            is_connected = True
    return is_connected


def request_read(path: Path) -> _socket.socket:
    """Send one read to a connector's NBD socket without waiting, and return the client socket for the caller to close.

    QEMU and a relay that stands by reconnect only for a request, so they would otherwise stay disconnected."""
    client = _socket.socket(socket.AF_UNIX, socket.SOCK_STREAM | socket.SOCK_NONBLOCK)
    with contextlib.suppress(OSError):  # A connector that has ended is restarted elsewhere.
        client.connect(str(path))
        client.send(_NBD_READ)
    return client


def _stream_sockets(pid: int, pidfd: int) -> Iterator[_socket.socket]:
    """Yield a duplicate of each TCP or UNIX stream socket of the process, and close it afterwards."""
    for entry in list(Path(f"/proc/{pid}/fd").iterdir()):
        try:
            if not os.readlink(entry).startswith("socket:"):
                continue
        except FileNotFoundError:
            continue
        descriptor = _libc.syscall(_PIDFD_GETFD, pidfd, int(entry.name), 0)
        if descriptor < 0:
            if (code := ctypes.get_errno()) in (errno.EBADF, errno.ESRCH):  # The socket has just been closed.
                continue
            raise OSError(code, os.strerror(code))
        try:
            duplicate = _socket.socket(fileno=descriptor)  # gevent's class would change the shared file flags.
        except OSError:
            posix.close(descriptor)
            continue
        with contextlib.closing(duplicate):
            if duplicate.family in _FAMILIES and duplicate.type == socket.SOCK_STREAM:
                yield duplicate
