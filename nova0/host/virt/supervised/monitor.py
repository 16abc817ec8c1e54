"""Runs one guest and owns its console. It is a program: `monitor.py DIRECTORY COMMAND...`.

The monitor outlives the agent, so it imports nothing of nova0. It returns once it has detached and holds the lock.
The command runs in DIRECTORY with a pseudo-terminal as its input and output, and runs again if it exits with REBOOT.
"""

from __future__ import annotations

import contextlib
import ctypes
import fcntl
import os
import select
import signal
import socket
import subprocess
import sys
import termios
import time
import tty

# These files are in the guest's directory.
LOCK = "monitor.lock"  # The monitor holds it while it runs, and writes its process ID into it.
STATUS = "exit-status"
ERRORS = "errors.log"  # This is the command's standard error, which tenants do not see.
LOG, OLD_LOG = "console.log", "console.log.1"
SOCKET = "console.socket"
STOPPING = "stopping"  # If this file exists, a reboot stops the guest instead.

REBOOT = 75
MAX_LOG_BYTES = 1 << 20
_PR_SET_PDEATHSIG = 1


class Console:
    """Copies the guest's output to the log and to one viewer, and the viewer's input to the guest."""

    def __init__(self) -> None:
        self._master, self.terminal = os.openpty()
        tty.setraw(self.terminal)
        os.set_blocking(self._master, False)
        with contextlib.suppress(FileNotFoundError):
            os.unlink(SOCKET)
        self._listener = socket.create_server(SOCKET, family=socket.AF_UNIX)  # type: ignore[arg-type]
        self._viewer: socket.socket | None = None
        self._typed = b""

    def serve_until_exit(self, pid: int) -> None:
        process = os.pidfd_open(pid)
        while True:
            viewers = [self._viewer.fileno()] if self._viewer and not self._typed else []
            reading = [self._master, self._listener.fileno(), process, *viewers]
            readable, writable, _ = select.select(reading, [self._master] if self._typed else [], [])
            if self._master in readable:
                self._show()
            elif process in readable:
                os.close(process)
                return
            if writable:
                with contextlib.suppress(BlockingIOError):
                    self._typed = self._typed[os.write(self._master, self._typed) :]
            if self._viewer and self._viewer.fileno() in readable:
                self._read_viewer(self._viewer)
            if self._listener.fileno() in readable:
                self._replace_viewer(self._listener.accept()[0])

    def _show(self) -> None:
        data = os.read(self._master, 65536)
        with contextlib.suppress(OSError), open(LOG, "ab") as log:  # A full disk must not stop the guest.
            log.write(data)
            if log.tell() > MAX_LOG_BYTES:
                os.replace(LOG, OLD_LOG)
        if self._viewer:
            with contextlib.suppress(OSError):  # A slow viewer misses output.
                self._viewer.send(data, socket.MSG_DONTWAIT)
        time.sleep(0.002)  # This limits the CPU time that a guest can use up outside its own limits.

    def _read_viewer(self, viewer: socket.socket) -> None:
        with contextlib.suppress(OSError):
            self._typed = viewer.recv(1024)
        if not self._typed:
            self._replace_viewer(None)

    def _replace_viewer(self, viewer: socket.socket | None) -> None:
        if self._viewer:
            self._viewer.close()
        self._viewer, self._typed = viewer, b""


def _become_guest() -> None:
    """Take the console as the controlling terminal, and die with the monitor, so that no guest runs unseen."""
    fcntl.ioctl(0, termios.TIOCSCTTY, 1)
    ctypes.CDLL(None).prctl(_PR_SET_PDEATHSIG, signal.SIGKILL)


def _run(command: list[str], console: Console) -> int:
    with open(ERRORS, "wb") as errors:
        guest = subprocess.Popen(
            command,
            stdin=console.terminal,
            stdout=console.terminal,
            stderr=errors,
            start_new_session=True,
            preexec_fn=_become_guest,
        )
    console.serve_until_exit(guest.pid)
    return guest.wait()


def main(directory: str, command: list[str]) -> None:
    os.chdir(directory)
    os.umask(0o022)
    lock = os.open(LOCK, os.O_RDWR | os.O_CREAT, 0o600)
    fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
    console = Console()
    if pid := os.fork():
        os.pwrite(lock, b"%-20d" % pid, 0)
        os._exit(0)
    os.setsid()
    while (status := _run(command, console)) == REBOOT:
        if os.path.exists(STOPPING):
            status = 0
            break
    with open(STATUS, "w") as file:
        file.write(str(status))


if __name__ == "__main__":
    main(sys.argv[1], sys.argv[2:])
