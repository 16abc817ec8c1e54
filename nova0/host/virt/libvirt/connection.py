"""The one connection to libvirt: opened, kept alive, opened again; every call runs on a real thread.

Nothing of guests may enter; `Connection.call` hands the open virConnect to a function.
"""

from __future__ import annotations

import contextlib
import logging
import os
from collections.abc import Callable
from pathlib import Path
from typing import Any, TypeVar, cast
from urllib.parse import parse_qs, urlsplit

import gevent
from gevent.lock import RLock

from nova0.host.virt.libvirt.library import libvirt, require_library
from nova0.host.virt.libvirt.own_daemon import OwnDaemon
from nova0.objects.errors import DriverError, NotSupported
from nova0.objects.fields import one_line
from nova0.objects.host import Trouble
from nova0.system import threads

LOG = logging.getLogger(__name__)
T = TypeVar("T")

OWN = "own"  # value of libvirt.connection_uri: always nova0's own libvirtd
SYSTEM = "qemu:///system"
SYSTEM_SOCKETS = ("/run/libvirt/libvirt-sock", "/run/libvirt/virtqemud-sock")
SYSTEMD = Path("/run/systemd/system")
SYSTEM_UNITS = tuple(
    f"{folder}/systemd/system/{unit}.service"
    for folder in ("/etc", "/lib", "/usr/lib")
    for unit in ("libvirtd", "virtqemud")
)
KEEPALIVE_S, KEEPALIVE_MISSES = 5, 3
AGAIN_S = 3.0  # at most between attempts to open a lost connection again

_event_loop_runs = False


def run_event_loop() -> None:
    """libvirt's event loop in a real thread, once per process, before the first connection."""
    global _event_loop_runs
    if _event_loop_runs:
        return
    _event_loop_runs = True
    libvirt.registerErrorHandler(lambda context, error: None, None)  # errors are raised; not printed too
    libvirt.virEventRegisterDefaultImpl()

    def loop() -> None:
        while True:
            libvirt.virEventRunDefaultImpl()

    threads.thread(loop)


class Connection:
    """`uri` "" finds one: the machine's libvirtd if it answers, else nova0's own. `opened` is called with
    every new virConnect, on a real thread (to subscribe to events)."""

    def __init__(self, host: str, state_dir: Path, uri: str, opened: Callable[[Any], None]) -> None:
        self.host, self._uri, self._opened = host, uri, opened
        self.daemon = OwnDaemon(host, state_dir)
        self._conn: Any = None
        self._opened_uri = ""
        self._lock = RLock()
        self._closed = False
        self._refused = ""  # why it could not be opened again
        self._gone: threads.Mailbox | None = None
        self.uses_own = False

    def open(self) -> None:
        """Connect. Raises DriverError saying what was tried and what to do."""
        require_library(self.host)
        run_event_loop()
        self._closed = False
        with self._lock:
            self._gone = self._gone or threads.Mailbox(self._on_closed)
            if self._conn is None:
                uri = self._find()
                conn, trouble = threads.offload(_attempt, _open, uri)
                if trouble is None:
                    _, trouble = threads.offload(_attempt, self._prepare, conn)
                if trouble is not None:
                    raise DriverError(f"{self.host}: cannot connect to libvirt at {uri}: {trouble}: {_remedy()}")
                self._conn, self._refused, self._opened_uri = conn, "", uri

    def close(self) -> None:
        self._closed = True
        with self._lock:
            conn, self._conn = self._conn, None
        if conn is not None:
            threads.offload(_close, conn)
        if self._gone is not None:
            self._gone.close()
            self._gone = None

    def call(self, step: str, work: Callable[[Any], T]) -> T:
        """`work(virConnect)` on a real thread. A lost connection is opened again and the work done once
        more: work must bear repeating. libvirt's other errors become DriverError with its words."""
        for last in (False, True):
            self.open()
            conn = self._conn
            outcome, error = threads.offload(_attempt, work, conn)
            if error is None:
                return cast(T, outcome)
            if not isinstance(error, libvirt.libvirtError):
                raise error
            if last or not self._is_lost(conn, error):
                raise DriverError(f"{self.host}: {step}: {error}") from error
            LOG.warning("%s: the connection to libvirt was lost (%s); reconnecting", self.host, error)
            self._drop(conn)
        raise AssertionError("unreachable")

    def read(self, step: str, work: Callable[[Any], T]) -> T:
        """Do what `call` does, on a temporary connection over which libvirt refuses every change."""

        def on_read_only(conn: Any) -> T:
            with contextlib.closing(_open(self._opened_uri, read_only=True)) as reader:
                return work(reader)

        return self.call(step, on_read_only)

    def _prepare(self, conn: Any) -> None:
        """On a real thread, for each new connection: events, and word when it breaks."""
        gone = self._gone
        if gone is not None:
            conn.registerCloseCallback(lambda closed, reason, opaque: gone.post(conn), None)
        self._opened(conn)

    def _drop(self, conn: Any) -> None:
        with self._lock:
            if self._conn is conn:
                self._conn = None
                threads.offload(_close, conn)

    def _on_closed(self, conn: Any) -> None:
        """In the loop, once libvirt says the connection is gone though nobody asked anything: without one
        there are no events, so it is opened again at once, then every few seconds."""
        if conn is self._conn:
            gevent.spawn(self._open_again, conn)

    def _open_again(self, conn: Any) -> None:
        self._drop(conn)
        wait_s = 0.2
        while not self._closed and self._conn is None:
            try:
                self.open()
            except DriverError as error:
                if error.message != self._refused:
                    LOG.warning("%s; retrying", error.message)
                self._refused = error.message
                gevent.sleep(wait_s)
                wait_s = min(wait_s * 2, AGAIN_S)

    @staticmethod
    def _is_lost(conn: Any, error: Any) -> bool:
        lost = (
            libvirt.VIR_ERR_RPC,
            libvirt.VIR_ERR_NO_CONNECT,
            libvirt.VIR_ERR_INVALID_CONN,
            libvirt.VIR_ERR_SYSTEM_ERROR,
        )
        if error.get_error_code() not in lost and error.get_error_domain() != libvirt.VIR_FROM_RPC:
            return False
        answers, trouble = threads.offload(_attempt, _answers, conn)
        return trouble is not None or not answers

    def tend(self) -> None:
        """A libvirtd of ours whose socket somebody deleted is started again: nobody could reach it any more."""
        if self._conn is not None and self.uses_own and not self.daemon.socket.exists():
            LOG.warning("%s: the socket of nova0's own libvirtd was deleted; restarting libvirtd", self.host)
            self.daemon.stop()  # word of its end opens the connection again

    def socket(self) -> Path:
        """That of the libvirtd. Raises NotSupported where it is another machine's, or a user's own."""
        uri = urlsplit(self.daemon.uri if self.uses_own else self._uri or SYSTEM)
        paths = parse_qs(uri.query).get("socket") or [path for path in SYSTEM_SOCKETS if Path(path).exists()]
        if uri.scheme not in ("qemu", "qemu+unix") or uri.netloc or uri.path != "/system" or not paths:
            raise NotSupported(
                f"{self.host}: live migration needs the local system libvirtd: see libvirt.connection_uri"
            )
        return Path(paths[0])

    def troubles(self) -> list[Trouble]:
        """Whether it is lost for now."""
        if self._conn is not None or not self._refused:
            return []
        what = "libvirtd is not responding: servers keep running, but cannot be started, stopped or monitored"
        return [Trouble(what=what, remedy=one_line(self._refused), key="libvirtd")]

    def check(self) -> None:
        """Look whether there is a libvirtd, or one of ours could be started. Raises DriverError."""
        if self.needs_own_daemon():
            self.daemon.check()

    def needs_own_daemon(self) -> bool:
        """Return whether `open` would start nova0's own libvirtd. Raises DriverError if the system's is broken."""
        require_library(self.host)
        return self._uri == OWN or not (self._uri or self._system_answers())

    def _find(self) -> str:
        if self._uri and self._uri != OWN:
            return self._uri
        if not self._uri and self._system_answers():
            self.uses_own = False
            return SYSTEM
        self.daemon.start()  # waits by sleeping: the loop goes on
        self.uses_own = True
        return self.daemon.uri

    def _system_answers(self) -> bool:
        if not any(Path(path).exists() for path in SYSTEM_SOCKETS):
            # Debian's libvirt-daemon alone brings no service: then there is nobody's daemon to wait for.
            if SYSTEMD.is_dir() and any(Path(unit).exists() for unit in SYSTEM_UNITS):
                raise DriverError(f"{self.host}: libvirtd is not running: systemctl enable --now libvirtd")
            return False
        run_event_loop()  # Without it, libvirt prints errors about keep-alive messages.
        conn, error = threads.offload(_attempt, _open, SYSTEM)
        if error is not None:
            if SYSTEMD.is_dir() or os.geteuid() != 0:
                raise DriverError(f"{self.host}: libvirtd does not answer: {error}: {_remedy()}") from error
            return False  # a socket left behind by a daemon that is gone
        threads.offload(_close, conn)
        return True


def _attempt(work: Callable[..., T], *arguments: Any) -> tuple[T, None] | tuple[None, Exception]:
    """What came of `work`; errors as values, since a thread pool prints those that are raised."""
    try:
        return work(*arguments), None
    except Exception as error:  # noqa: BLE001  raised again by whoever asked
        return None, error


def _open(uri: str, read_only: bool = False) -> Any:
    """On a real thread, where nothing is logged: log handlers belong to the loop."""
    conn = libvirt.openReadOnly(uri) if read_only else libvirt.open(uri)
    with contextlib.suppress(libvirt.libvirtError):  # a driver without a daemon has nothing to keep alive
        conn.setKeepAlive(KEEPALIVE_S, KEEPALIVE_MISSES)
    return conn


def _close(conn: Any) -> None:
    for step in (conn.unregisterCloseCallback, conn.close):  # a broken connection refuses both
        with contextlib.suppress(libvirt.libvirtError):
            step()


def _answers(conn: Any) -> bool:
    return bool(conn.isAlive()) and conn.getHostname() is not None


def _remedy() -> str:
    if os.geteuid() == 0:
        return "start libvirtd, or set libvirt.connection_uri"
    return "add this user to the group libvirt (adduser $USER libvirt, then log in again)"
