"""Runs programs in a container. The serial console of an OCI container is a shell, because it offers no login."""

from __future__ import annotations

import fcntl
import io
import os
import signal
import stat
import struct
import termios
import time
from collections.abc import Callable
from contextlib import ExitStack, suppress
from functools import partial
from pathlib import Path

import gevent
import msgspec
from gevent import socket, subprocess
from gevent.lock import RLock
from gevent.os import make_nonblocking, nb_read, nb_write
from gevent.pool import Group

from nova0.exec_protocol import Channel, Login, Start, frame, frames
from nova0.host.virt.consoles import ConsoleSocket, GuestConsoles, ended
from nova0.host.virt.lxc import counters, directories
from nova0.host.virt.lxc.control import ContainerControl
from nova0.host.virt.lxc.setup import Setup
from nova0.host.virt.supervised import machine
from nova0.host.virt.supervised.driver import Guest
from nova0.objects.errors import DriverError, NotRunning
from nova0.objects.states import ConsoleKind
from nova0.relay import PIECE, End, SocketEnd
from nova0.system.threads import Aside

START_TIMEOUT_S = 30.0
DRAIN_TIMEOUT_S = 1.0  # A background process may keep the output open after the program has exited.
BOOT_WAIT_S = 90  # Until a system container is this old, a session waits for its user and its SSH server.
COPY_PAUSE_WAIT_S = 5.0  # A backup or a snapshot usually pauses a container for less than a second.
TERMINAL_POLLS = 500
_PTY_MAJOR = 136
_LOGIN_SCRIPT = Path(__file__).with_name("login.sh").read_text()
_SHELL = Start(["/bin/sh"], terminal=True)
_aside = Aside(4)  # A file of a container can block a thread, so the common pool must not be used.


class ContainerConsoles(GuestConsoles):
    def __init__(self, driver: ContainerControl, serial: GuestConsoles) -> None:
        self._driver, self._serial = driver, serial

    def kinds(self, uuid: str) -> list[ConsoleKind]:
        return [*self._serial.kinds(uuid), ConsoleKind.EXEC]

    def open(self, uuid: str, kind: ConsoleKind) -> End:
        guest, host = self._driver.guest(uuid), self._driver.host
        if kind is ConsoleKind.VNC or (kind is ConsoleKind.SERIAL and not Setup.of(guest).is_application):
            return self._serial.open(uuid, kind)
        deadline = time.monotonic() + COPY_PAUSE_WAIT_S
        while guest.is_being_copied and guest.is_paused:
            if time.monotonic() > deadline:
                raise NotRunning(f"{host}: server {uuid} is paused for a backup or a snapshot: try again afterwards")
            gevent.sleep(0.05)
        if reason := self._driver.disk_faults.reason(uuid):
            raise NotRunning(f"{host}: server {uuid} is {reason}")
        if not guest.monitor or guest.is_paused:
            raise NotRunning(f"{host}: server {uuid} is not running: start it first")
        if counters.init_age_s(guest) is None:
            status = self._driver.exits(guest).last_status
            after = "" if status is None else f" after it exited with status {status}"
            raise NotRunning(f"{host}: server {uuid} is restarting{after}: see `nova0 log {uuid}`")
        near, far = socket.socketpair()
        owner = self._driver.running_id_of(guest) + Setup.of(guest).uid
        session = _Session(near, is_framed=kind is ConsoleKind.EXEC, owner=owner)
        gevent.spawn(session.run, partial(self._command, guest), partial(self._has_file, guest))
        return SocketEnd(far, host, DriverError) if kind is ConsoleKind.EXEC else ConsoleSocket(far, ended(host, uuid))

    def _command(self, guest: Guest, start: Start) -> list[str]:
        self._driver.init_pid(guest)  # This waits for a start to complete, and fails if the program has exited.
        setup, program = Setup.of(guest), start.command
        uid, gid = (0, 0) if start.as_root else (setup.uid, setup.gid)
        if start.login:
            program = self._login(guest, start.login, " ".join(program))
        elif setup.directory != "/" and self._has_file(guest, "/bin/sh"):
            program = ["/bin/sh", "-c", 'cd "$0"; exec "$@"', setup.directory, *program]  # lxc-attach has no option.
        options = ["--clear-env", f"--uid={uid}", f"--gid={gid}", *(["--set-var=TERM=xterm"] if start.terminal else [])]
        return [
            "setsid",
            *["--ctty"] * start.terminal,
            *directories.guard_command(setup),
            *self._driver.lxc_command("attach", guest),
            *options,
            "--",
            *program,
        ]

    def _has_file(self, guest: Guest, path: str) -> bool:
        """Check in another process, because a FUSE file system of the container can block it forever."""
        with suppress(DriverError):
            return bool(machine.run("stat", f"/proc/{self._driver.init_pid(guest)}/root{path}"))
        return False

    def _login(self, guest: Guest, login: Login, line: str) -> list[str]:
        if Setup.of(guest).is_application:
            raise DriverError("an OCI container has no logins")
        age_s = counters.init_age_s(guest) or 0
        wait_s, env = max(0, int(BOOT_WAIT_S - age_s)), [f"{name}={value}" for name, value in login.env.items()]
        return ["/bin/sh", "-c", _LOGIN_SCRIPT, "nova0", login.user, str(wait_s), line, *env]


class _Session:
    """Connects one program to a socket. The program is killed if the client disconnects."""

    def __init__(self, connection: socket.socket, *, is_framed: bool, owner: int) -> None:
        self._owner = owner  # This is the host's ID of the user who gets the terminal.
        self._connection, self._is_framed, self._sending = connection, is_framed, RLock()
        self._waits_for_output = False  # Whether the session lasts until background processes close its output.
        receive = partial(connection.recv, PIECE)
        self._frames = frames(receive) if is_framed else ((Channel.INPUT, data) for data in iter(receive, b""))

    def run(self, command_for: Callable[[Start], list[str]], has_file: Callable[[str], bool]) -> None:
        with self._connection, suppress(OSError):
            try:
                start = _SHELL
                if self._is_framed:
                    with gevent.Timeout(START_TIMEOUT_S, ValueError("no command was sent")):
                        start = msgspec.json.decode(next(self._frames, (0, b""))[1], type=Start)
                # Scripts expect what the container's SSH server does: OpenSSH waits, and Dropbear does not.
                self._waits_for_output = bool(start.login) and not start.terminal and has_file("/usr/sbin/sshd")
                status = self._execute(command_for(start), start.terminal)
            except (ValueError, OSError, DriverError, msgspec.DecodeError) as error:
                self._send(Channel.ERRORS, f"the program was not started: {error}\n".encode())
                status = 255
            if self._is_framed:
                self._send(Channel.EXIT, bytes([status if status >= 0 else 128 - status]))
                self._connection.shutdown(socket.SHUT_WR)
                while self._connection.recv(PIECE):  # Closing with unread input could discard the last output.
                    pass

    def _execute(self, command: list[str], has_terminal: bool) -> int:
        with ExitStack() as stack:
            if has_terminal:
                master, terminal = os.openpty()
                pairs = [(master, terminal), (os.dup(master), os.dup(terminal))]
            else:
                pairs = [os.pipe()[::-1], os.pipe(), os.pipe()]
                for _, end in pairs:
                    os.fchmod(end, 0o666)  # The program may open it again as /dev/stdout.
            ours, theirs = ([stack.enter_context(io.FileIO(pair[side])) for pair in pairs] for side in (0, 1))
            process = subprocess.Popen(
                command, stdin=theirs[0], stdout=theirs[1], stderr=theirs[-1], env=machine.ENVIRONMENT, cwd="/"
            )
            for own, other in zip(ours, theirs, strict=True):
                other.close()
                make_nonblocking(own.fileno())
            copying = Group()
            stack.callback(copying.kill)
            copying.spawn(self._copy_input, process, ours[0], has_terminal)
            if has_terminal:
                copying.spawn(_give_terminal, process, self._owner)
            outputs = [copying.spawn(self._copy_output, process, Channel(at), ours[at]) for at in range(1, len(ours))]
            gevent.joinall(outputs)
            return int(process.wait())

    def _copy_input(self, process: subprocess.Popen, file: io.FileIO, has_terminal: bool) -> None:
        with suppress(OSError, ValueError, struct.error, termios.error):
            with gevent.Timeout(START_TIMEOUT_S, False):  # lxc-attach discards pending input when it sets raw mode.
                while has_terminal and termios.tcgetattr(file)[3] & termios.ICANON:
                    gevent.sleep(0.01)
            if has_terminal:  # The container's terminal has already added a carriage return to each line.
                settings = termios.tcgetattr(file)
                settings[1] &= ~termios.OPOST
                termios.tcsetattr(file, termios.TCSANOW, settings)
            for channel, data in self._frames:
                if channel is Channel.RESIZE and has_terminal:
                    fcntl.ioctl(file, termios.TIOCSWINSZ, struct.pack("4H", *struct.unpack(">HH", data), 0, 0))
                elif channel is Channel.INPUT and not data and not has_terminal:
                    file.close()
                elif channel is Channel.INPUT:
                    left = data
                    with suppress(OSError):  # The program has closed its input.
                        while left:
                            left = left[nb_write(file.fileno(), left) :]
        self._waits_for_output = False
        _kill(process)

    def _copy_output(self, process: subprocess.Popen, channel: Channel, file: io.FileIO) -> None:
        with suppress(OSError):  # A terminal reports its end as an error.
            while True:
                has_exited = process.poll() is not None
                data = gevent.with_timeout(DRAIN_TIMEOUT_S, nb_read, file.fileno(), PIECE, timeout_value=None)
                if data:
                    self._send(channel, data)
                elif data is not None or (has_exited and not self._waits_for_output):
                    break
        file.close()

    def _send(self, channel: Channel, data: bytes) -> None:
        with self._sending:
            self._connection.sendall(frame(channel, data) if self._is_framed else data)


def _give_terminal(process: subprocess.Popen, owner: int) -> None:
    """Change the owner of the program's terminal. lxc-attach leaves it to the host's root, so /dev/stdout fails."""
    for _ in range(TERMINAL_POLLS):
        with suppress(OSError), ExitStack() as stack:
            # The container controls this descriptor, so it must be one of the container's own terminals.
            stack.callback(os.close, file := os.open(f"/proc/{machine.child_of(process.pid)}/fd/0", os.O_PATH))
            found = _aside.offload(os.fstat, file)
            is_terminal = stat.S_ISCHR(found.st_mode) and os.major(found.st_rdev) == _PTY_MAJOR
            if is_terminal and found.st_dev != os.stat("/dev/pts").st_dev:
                if found.st_uid == 0:
                    os.chown(f"/proc/self/fd/{file}", owner, -1)
                return
        gevent.sleep(0.01)


def _kill(process: subprocess.Popen) -> None:
    if process.poll() is None:
        for pid in filter(None, (machine.child_of(process.pid), -process.pid)):
            with suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
