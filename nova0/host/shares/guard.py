"""Keeps a container from creating privileged files in the directories that it has through an ID-mapped mount.

This is a program, which starts lxc-start or lxc-attach under a seccomp filter. A supervisor answers the calls that the
filter selects. If the supervisor dies, those calls fail. See decision 59.
"""

from __future__ import annotations

import errno
import fcntl
import os
import pickle
import select
import signal
import socket
import struct
import sys
from contextlib import suppress
from typing import NoReturn

from nova0.host.shares import guarded_calls, system_calls
from nova0.host.shares.caller import Caller

MAX_CONCURRENT_CALLS = 32  # A call on a FUSE file system can wait for another call of the same container.
_RECEIVE, _SEND, _IS_WAITING, _ADD_DESCRIPTOR = 0xC0502100, 0xC0182101, 0x40082102, 0x40182103
_NOTIFICATION, _RESPONSE, _DESCRIPTOR = struct.Struct("QI4xiI8x6Q"), struct.Struct("QqiI"), struct.Struct("QIIII")
_CONTINUE, _IS_64_BIT = 1, 0x80000000


def main(*command: str) -> None:
    try:
        enable()
    except OSError as error:
        sys.exit(f"the guard of shared directories cannot start: {error}")
    execute(command)


def execute(command: tuple[str, ...]) -> NoReturn:
    """Replace this process, with the signals that Python ignores restored."""
    for number in (signal.SIGPIPE, signal.SIGXFSZ):
        signal.signal(number, signal.SIG_DFL)
    os.execvp(command[0], command)  # noqa: S606 - The driver has built the command.


def enable(lock: int | None = None) -> None:
    """Guard this process and all that it starts. Raise OSError.

    The supervisor exits with the last of them, and keeps the descriptor `lock` open until then.
    """
    ours, theirs = socket.socketpair(type=socket.SOCK_SEQPACKET)
    if not (pid := os.fork()):
        try:
            os.setsid()
            if not os.fork():  # LXC must be the only child that its caller finds.
                os.chdir("/")
                os.dup2(theirs.detach(), 0)
                ours.detach()
                os.closerange(1 if lock is None else os.dup2(lock, 1) + 1, os.sysconf("SC_OPEN_MAX"))
                message, [listener], *_ = socket.recv_fds(channel := socket.socket(fileno=0), 1 << 16, 1)
                channel.close()
                _supervise(listener, pickle.loads(message))  # noqa: S301 - Its own parent has sent it.
        finally:
            os._exit(0)
    os.waitpid(pid, 0)
    with ours, theirs:
        listener, names = system_calls.load()
        socket.send_fds(ours, [pickle.dumps(names)], [listener])
        os.close(listener)


def is_possible() -> bool:
    """Return False if nova0 runs in a container whose manager has a supervisor, because a process can have only one."""
    if not (pid := os.fork()):
        try:
            system_calls.load()
        except OSError as error:
            os._exit(error.errno == errno.EBUSY)
        finally:
            os._exit(0)
    return not os.waitpid(pid, 0)[1]


def _supervise(listener: int, names: dict[tuple[int, int], str]) -> None:
    poll, running = select.poll(), 0
    poll.register(listener, select.POLLIN)
    while poll.poll()[0][1] & select.POLLIN:
        with suppress(FileNotFoundError, InterruptedError):  # A signal has interrupted the call.
            fcntl.ioctl(listener, _RECEIVE, notification := bytearray(_NOTIFICATION.size))
            id, thread, number, architecture, *arguments = _NOTIFICATION.unpack(notification)
            if not architecture & _IS_64_BIT:
                arguments = [one & 0xFFFFFFFF for one in arguments]
            try:
                if not os.fork():
                    _answer(listener, id, thread, names[architecture, number], arguments)
                running += 1
            except OSError as error:
                _respond(listener, id, error=error.errno)
        while running and os.waitpid(-1, os.WNOHANG if running < MAX_CONCURRENT_CALLS else 0)[0]:
            running -= 1


def _answer(listener: int, id: int, thread: int, name: str, arguments: list[int]) -> NoReturn:
    """Become the caller, and have a child in its PID namespace perform the call. The container can kill that child."""
    error = errno.EIO
    try:
        if not (caller := Caller(thread)).is_container():
            _respond(listener, id, flags=_CONTINUE)
        else:
            action = guarded_calls.prepare(name, arguments, caller)
            listener, processes = caller.become([listener, os.open("/proc", os.O_PATH)])
            fcntl.ioctl(listener, _IS_WAITING, struct.pack("Q", id))  # The thread's ID may have been reused.
            if pid := os.fork():
                os.waitpid(pid, 0)
            else:
                descriptors = os.open("self/fd", os.O_PATH, dir_fd=processes)
                os.close(processes)
                _respond(listener, id, _hand_over(listener, id, *file) if (file := action(descriptors)) else 0)
    except OSError as failure:
        error = failure.errno or error
    finally:
        try:
            _respond(listener, id, error=error)  # This fails if the call has its answer.
        finally:
            os._exit(0)


def _hand_over(listener: int, id: int, file: int, closes_on_exec: bool) -> int:
    """Give the caller a copy of a descriptor, and return its number there."""
    request = bytearray(_DESCRIPTOR.pack(id, 0, file, 0, os.O_CLOEXEC if closes_on_exec else 0))
    number = fcntl.ioctl(listener, _ADD_DESCRIPTOR, request)
    os.close(file)  # The caller may execute the file as soon as it has closed its own copy.
    return number


def _respond(listener: int, id: int, result: int = 0, *, error: int | None = 0, flags: int = 0) -> None:
    fcntl.ioctl(listener, _SEND, _RESPONSE.pack(id, result, -(error or 0), flags))
