"""Starts and reaches the processes that serve the files of restore points. Each project has at most one."""

from __future__ import annotations

import hashlib
import logging
import socket
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from pathlib import Path

import gevent
import msgspec

from nova0.controller.data_files import staging
from nova0.controller.errors import ApiError, Conflict, NotFound
from nova0.objects.backup_files import TIMEOUT_S, Channel, FileAnswer, FileError, FileOrder, FileRequest
from nova0.system import atomic_file

LOG = logging.getLogger(__name__)
SESSION = (sys.executable, "-P", "-m", "nova0.processes.backups.files.session")
MAX_SESSIONS, MAX_WAITING = 3, 8  # A session with a disk runs a virtual machine of 512 MiB.
CLOSE_TIMEOUT_S, POLL_INTERVAL_S = 5.0, 0.05


def ask(
    order: FileOrder, project_id: str, request: FileRequest, *, shows_causes: bool
) -> tuple[FileAnswer, Iterator[bytes]]:
    """Return the answer and the contents of a fetch. Raise ApiError, with details only if `shows_causes` is set."""
    try:
        try:
            return _ask(order, project_id, request)
        except ConnectionError:  # The session was just ending.
            return _ask(order, project_id, request)
    except (FileError, OSError) as error:
        cause, sentence = getattr(error, "cause", "failed"), f"{str(error)[:1].upper()}{str(error)[1:]}."
        if cause == "failed":
            LOG.warning("the files of %s in backup %s cannot be read: %r", order.id, order.backup, str(error))
            sentence = sentence if shows_causes else "The backup cannot be read now. An administrator can see why."
        raise (NotFound if cause == "missing" else Conflict)(sentence) from None


def _ask(order: FileOrder, project_id: str, request: FileRequest) -> tuple[FileAnswer, Iterator[bytes]]:
    def stream() -> Iterator[bytes]:
        with closing(channel):
            yield from contents

    (channel := Channel(_connect(order, project_id))).socket.settimeout(TIMEOUT_S)
    try:
        answer, contents = channel.ask(request)
    except BaseException:
        channel.close()
        raise
    if request.action != "fetch":
        channel.close()
    return answer, stream()


def _connect(order: FileOrder, project_id: str) -> socket.socket:
    directory, owner = Path(order.state_dir, "run/file-sessions"), _digest(project_id.encode())
    path = directory / f"{owner}-{_digest(msgspec.json.encode(order))}"
    directory.mkdir(mode=0o700, exist_ok=True)
    with _locked(directory / "lock"):
        with suppress(FileNotFoundError, ConnectionRefusedError):
            return _connected(path)
        others = sorted(directory.glob("*-*"), key=lambda one: one.stat().st_mtime)
        if not all(_close(one) for one in others if one.name.startswith(owner)):
            raise _busy("Your project is reading another restore point.")
        others = [one for one in others if _is_running(one)]
        if len(others) >= MAX_SESSIONS and not any(map(_close, others)):
            raise _busy(f"The controller is reading {MAX_SESSIONS} other restore points.")
        _start(order, path)
        return _connected(path)


def _connected(path: Path) -> socket.socket:
    try:
        connection = staging.connect(path, CLOSE_TIMEOUT_S)
    except (TimeoutError, BlockingIOError):
        raise _busy("Too many requests are waiting for this restore point.") from None
    path.touch()
    return connection


def _start(order: FileOrder, path: Path) -> None:
    with socket.socket(socket.AF_UNIX) as listener, staging.short_name(path) as name:
        listener.bind(name)
        listener.listen(MAX_WAITING)
        process = subprocess.Popen(
            [*SESSION, str(listener.fileno())],
            stdin=subprocess.PIPE,
            pass_fds=[listener.fileno()],
            start_new_session=True,
        )
    pipe = process.stdin
    assert pipe
    gevent.spawn(process.wait).link(lambda _: pipe.close())  # The session ends when its input is closed.
    pipe.write(msgspec.json.encode(order) + b"\n")
    pipe.flush()


def _is_running(path: Path) -> bool:
    try:
        staging.connect(path, POLL_INTERVAL_S).close()
    except (FileNotFoundError, ConnectionRefusedError):
        path.unlink(missing_ok=True)
        return False
    except OSError:  # Its queue is full.
        pass
    return True


def _close(path: Path) -> bool:
    """End a session, and return False if it is busy. It then ends after its present request."""
    with suppress(OSError), closing(Channel(staging.connect(path, CLOSE_TIMEOUT_S))) as channel:
        channel.ask(FileRequest(action="close"))
    return not _is_running(path)


@contextmanager
def _locked(path: Path) -> Iterator[None]:
    """Exclude the other requests, which may be in other processes."""
    deadline = time.monotonic() + 2 * CLOSE_TIMEOUT_S
    while True:
        with atomic_file.locked(path) as held:
            if held:
                yield
                return
        if time.monotonic() > deadline:
            raise _busy("The controller is opening other restore points.")
        gevent.sleep(POLL_INTERVAL_S)


def _busy(reason: str) -> ApiError:
    return ApiError(429, f"{reason} Try again in a minute.", headers={"Retry-After": "30"})


def _digest(data: bytes) -> str:
    return hashlib.sha256(data).hexdigest()[:20]
