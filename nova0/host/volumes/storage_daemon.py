"""One process of QEMU's storage daemon, which outlives ours: started, found again, given commands, ended.

It parses a tenant's I/O, so it runs as the guests' user. Its group is another, which keeps a guest's QEMU from its
memory and its descriptors; and it gets its files as descriptors, out of folders that this user can't pass. Secrets
reach it by its monitor (QMP) alone.
"""

from __future__ import annotations

import contextlib
import hashlib
import json
import logging
import os
import random
import re
import shutil
import signal
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Any

import gevent
from gevent import socket, subprocess

from nova0.host.disk import ownership
from nova0.host.disk.ownership import Owner
from nova0.host.volumes import peer_sockets
from nova0.objects.errors import NoSpace, VolumeError
from nova0.system import daemons
from nova0.system.packages import install_hint

LOG = logging.getLogger(__name__)
PROGRAM, PACKAGE = "qemu-storage-daemon", "qemu-system-common"
NO_GROUP = 65534
ANSWER_S = 20.0
MOST_LINE = 1 << 20
ASK_S, HANGS_S = 5.0, 20.0  # how often it is asked whether it lives, and after how long a silence it does not
_MARK = re.compile(r"socket,id=(nova0-[0-9a-f]{32}),")

Command = tuple[str, dict[str, Any]]
Running = dict[str, list[int]]  # mark -> process ids


class Refused(VolumeError):
    """It answered a command with an error."""


class Silent(VolumeError):
    """It did not answer in time."""


def apart(owner: Owner) -> Owner:
    """As whom programs work on volumes where guests run as `owner`."""
    return Owner(owner.uid, NO_GROUP)


def running() -> Running:
    """The daemons on this machine. Each bears a mark in its command line: a file with its id could not be written on a
    full disk, nor in the same moment as it starts."""
    found: Running = {}
    for process in daemons.processes():
        with contextlib.suppress(OSError):
            if mark := _mark_of(process):
                found.setdefault(mark, []).append(process.pid)
    return found


def listen_at(path: Path, owner: Owner | None = None) -> socket.socket:
    """A UNIX socket in a folder that is ours, for `owner` alone. Raises OSError."""
    path.unlink(missing_ok=True)
    listener = socket.socket(socket.AF_UNIX)
    try:
        with _short(path) as name:
            listener.bind(name)
        path.chmod(ownership.FILE)
        if owner is not None and os.geteuid() == 0:
            os.chown(path, owner.uid, owner.gid)
        listener.listen(16)
    except OSError:
        listener.close()
        raise
    return listener


def tls_object(descriptor: int, end: str) -> list[str]:
    """Arguments for the credentials `tls`, of the folder that is open as `descriptor`."""
    return ["--object", f"tls-creds-x509,id=tls,dir=/proc/self/fd/{descriptor},endpoint={end},verify-peer=on"]


@contextlib.contextmanager
def lent(path: Path, owner: Owner) -> Iterator[str]:
    """Yield a name by which a running daemon can open a file in a directory that the daemon's user cannot enter.

    The daemon's monitor accepts no descriptors, so a helper process with the daemon's credentials holds the file.
    """
    with ownership.opened(path, 0) as descriptor:
        command, pipe = [*as_daemon_user(owner), "sh", "-c", "echo; read line"], subprocess.PIPE
        environment = {"PATH": os.environ.get("PATH", os.defpath)}
        with subprocess.Popen(
            command, stdin=pipe, stdout=pipe, pass_fds=[descriptor], env=environment, cwd="/"
        ) as helper:
            helper.stdout.read(1)
            yield f"/proc/{helper.pid}/fd/{descriptor}"


def as_daemon_user(owner: Owner) -> list[str]:
    """Return the command prefix that runs a program as the owner's user, with the daemons' group."""
    user = [] if os.geteuid() else [f"--reuid={owner.uid}", f"--regid={apart(owner).gid}", "--clear-groups"]
    return ["setpriv", *user, "--no-new-privs", "--"]


class StorageDaemon:
    """`monitor`: its socket, in a folder that only we pass. One caller at a time. All raise VolumeError, OSError."""

    program = PROGRAM

    def __init__(self, monitor: Path, among: Running | None = None) -> None:
        self._monitor = monitor
        self._mark = "nova0-" + hashlib.sha256(os.fsencode(monitor.resolve())).hexdigest()[:32]
        daemon = daemons.Daemon(lambda process: _mark_of(process) == self._mark)
        self._processes = {one.pid: one for one in map(daemon.adopt, (among or {}).get(self._mark, ())) if one}

    @property
    def pid(self) -> int | None:
        """None where it does not run."""
        return next((pid for pid, process in self._processes.items() if not process.has_exited()), None)

    def start(self, owner: Owner, arguments: list[str], descriptors: list[int], commands: Sequence[Command]) -> None:
        """It runs and has done these commands, or it does not run."""
        self.stop()
        with contextlib.ExitStack() as stack:
            with listen_at(self._monitor) as listener:
                connection = stack.enter_context(self._send(commands))
                monitor = f"socket,id={self._mark},fd={listener.fileno()},server=on,wait=off"
                process = subprocess.Popen(
                    self._command(owner, monitor, arguments),
                    stdin=subprocess.DEVNULL,
                    stdout=subprocess.DEVNULL,
                    stderr=subprocess.PIPE,  # closed once it runs: whoever reaches its port could fill a log
                    pass_fds=[listener.fileno(), *descriptors],
                    env={"PATH": os.environ.get("PATH", os.defpath)},
                    cwd="/",
                    start_new_session=True,
                )
            self._hold(process.pid)
            stack.enter_context(process.stderr)
            try:
                _answers(connection, len(commands), ANSWER_S)
            except BaseException as error:
                self.stop()
                output = process.stderr.read(4096).decode(errors="replace").strip()
                if type(error) in (VolumeError, Silent) and output:
                    why = output.splitlines()[-1].rpartition("}: ")[2]  # after the argument that it quotes
                    raise VolumeError(f"{self.program} failed to start: {why}") from None
                raise

    def execute(self, name: str, arguments: dict[str, Any] | None = None, within_s: float = ANSWER_S) -> Any:
        """Raises also Refused, NoSpace."""
        with self._send([(name, arguments or {})]) as connection:
            return _answers(connection, 1, within_s)[0]

    def export_ids(self, within_s: float = ANSWER_S) -> set[str]:
        try:
            return {one["id"] for one in self.execute("query-block-exports", within_s=within_s)}
        except (TypeError, KeyError):
            raise VolumeError(f"{PROGRAM} sent an invalid reply") from None

    def end_if_it_hangs(self, is_busy: Callable[[], bool]) -> bool:
        """Whether it was killed, which loses nothing that it has acknowledged. It may be called beside other callers:
        while one `is_busy` with it, its silence counts only if it is stopped. It is asked twice, for the first silence
        may have been this process's own."""
        pid = self.pid

        def counts() -> bool:
            return pid is not None and self.pid == pid and (not is_busy() or _is_stopped(pid))

        for _ in range(2):
            try:
                if counts():
                    with gevent.Timeout(HANGS_S / 2, Silent("")):  # also of the wait for its turn at the monitor
                        self.execute("query-version")
                return False
            except Silent:
                continue
            except (VolumeError, OSError):
                return False
        if pid is None or not counts():
            return False
        self._processes[pid].signal(signal.SIGKILL)
        return True

    def probe_peers(self) -> bool:
        """Reset its connections to unreachable peers, and return whether it has a working connection to a server."""
        return True in [peer_sockets.check(pid, process.descriptor) for pid, process in list(self._processes.items())]

    def stop(self, graceful_s: float = 0) -> None:
        """When this returns it is gone, with all its threads: nothing more is written by it."""
        for pid, process in list(self._processes.items()):
            try:
                process.stop(graceful_s)
            except TimeoutError:
                raise VolumeError(f"{PROGRAM} (process {pid}) did not exit: check whether its disk hangs") from None
            self._processes.pop(pid).close()
        self._monitor.unlink(missing_ok=True)

    def let_go(self) -> None:
        """It runs on."""
        while self._processes:
            self._processes.popitem()[1].close()

    def _command(self, owner: Owner, chardev: str, arguments: list[str]) -> list[str]:
        """Return the command line, which must have `chardev` as an argument because that contains the mark."""
        if shutil.which(PROGRAM) is None:
            raise VolumeError(f"{PROGRAM} was not found: {install_hint(PACKAGE)}")
        return [*as_daemon_user(owner), PROGRAM, "--chardev", chardev, "--monitor", f"chardev={self._mark}", *arguments]

    def _hold(self, pid: int) -> None:
        with contextlib.suppress(ProcessLookupError):
            self._processes[pid] = daemons.Handle(pid)

    @contextlib.contextmanager
    def _send(self, commands: Sequence[Command]) -> Iterator[socket.socket]:
        lines = [
            json.dumps({"execute": name, "arguments": more}) for name, more in [("qmp_capabilities", {}), *commands]
        ]
        with socket.socket(socket.AF_UNIX) as connection:
            connection.settimeout(ANSWER_S)
            with _short(self._monitor) as name:
                connection.connect(name)
            connection.sendall("\n".join(lines).encode() + b"\n")
            connection.settimeout(None)
            yield connection


class Watch:
    """Ends those that hang, each asked in a greenlet of its own. Whoever keeps them starts what has ended."""

    def __init__(self) -> None:
        self._asked: dict[StorageDaemon, gevent.Greenlet] = {}

    def look(self, daemon: StorageDaemon, whose: str, is_busy: Callable[[], bool]) -> None:
        """As often as one likes."""
        if daemon not in self._asked and daemon.pid:
            self._asked[daemon] = gevent.spawn(self._ask, daemon, whose, is_busy)

    def close(self) -> None:
        gevent.killall(list(self._asked.values()))

    def _ask(self, daemon: StorageDaemon, whose: str, is_busy: Callable[[], bool]) -> None:
        try:
            gevent.sleep(ASK_S * random.uniform(0.5, 1))  # noqa: S311  not all at once
            if daemon.end_if_it_hangs(is_busy):
                LOG.error("%s: the storage daemon has not answered for %g s; stopping it", whose, HANGS_S)
        finally:
            del self._asked[daemon]


def _answers(connection: socket.socket, count: int, within_s: float) -> list[Any]:
    """To that many commands, after the one that opens a monitor."""
    found: list[Any] = []
    late = Silent(f"{PROGRAM} does not answer within {within_s:g} s")
    with gevent.Timeout(within_s, late), connection.makefile("rb") as lines:
        while len(found) <= count:
            try:
                message = dict(json.loads(lines.readline(MOST_LINE)))
                why = str(message["error"]["desc"]) if "error" in message else None
            except (ValueError, TypeError, KeyError, ConnectionError):
                raise VolumeError(f"{PROGRAM} has exited: try again", has_exited=True) from None
            if why is not None:
                why = re.sub(r"[0-9a-f]{32}", "...", why[:500])  # the name of an export
                raise NoSpace(f"{why}: free space there") if "No space left" in why else Refused(why)
            if "return" in message:
                found.append(message["return"])
    return found[1:]


def _mark_of(process: daemons.Process) -> str:
    """Return the mark in a daemon's command line, or an empty text for another process. Raise OSError.

    Any user can imitate a mark, so it counts only with the daemons' real group or, without root, with our own user.
    """
    found = next(filter(None, map(_MARK.match, process.arguments[1:])), None)
    if found and (process.real_uid == os.getuid() if os.geteuid() else process.real_gid == NO_GROUP):
        return found[1]
    return ""


def _is_stopped(pid: int) -> bool:
    with contextlib.suppress(OSError):
        return daemons.Process(pid).is_stopped
    return False


@contextlib.contextmanager
def _short(path: Path) -> Iterator[str]:
    """A name for it that fits into the address of a socket."""
    with ownership.opened(path.parent.resolve(), os.O_DIRECTORY) as folder:
        yield f"/proc/self/fd/{folder}/{path.name}"
