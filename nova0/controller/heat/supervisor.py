"""Runs Heat for as long as the add-on is enabled, and starts it again after a failure."""

from __future__ import annotations

import logging
import os
import secrets
import socket
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from functools import partial
from logging.handlers import RotatingFileHandler
from pathlib import Path
from typing import IO, NoReturn

import gevent
import msgspec
from gevent.event import Event
from gevent.pool import Pool
from gevent.server import StreamServer

from nova0.controller.db.store import StoreUnavailable
from nova0.controller.errors import ApiError
from nova0.controller.heat import accounts, checkpoints, installation, sandbox
from nova0.controller.heat.checkpoints import Report, Stopped
from nova0.controller.heat.tables import HeatRow
from nova0.controller.identity import passwords
from nova0.controller.services import Services
from nova0.objects.fields import one_line
from nova0.system.log_files import make_folder
from nova0.system.threads import offload

LOG = logging.getLogger(__name__)
START_TIMEOUT_S, REPORT_TIMEOUT_S = 900.0, 120.0
MIN_PAUSE_S, MAX_PAUSE_S = 1.0, 60.0
MAX_CONNECTIONS, MAX_LOG_BYTES, MAX_LINE_BYTES = 256, 10 << 20, 4096
Serve = Callable[[socket.socket], None]


class _RestartRequested(Exception):
    """An administrator has enabled Heat again to use a new installation."""


def reset_status() -> None:
    """Record, inside a transaction, that the Heat process of the previous controller has ended."""
    HeatRow.change({"status": "running"}, status="starting")


def run(services: Services, serve: Serve, changed: Event) -> None:
    """Return when the add-on is disabled. `serve` answers one connection to the cloud's APIs."""
    pause_s = MIN_PAUSE_S
    while row := services.store.read(HeatRow.get_or_none):
        began = time.monotonic()
        changed.clear()
        try:
            _run_once(services, serve, row)
        except _RestartRequested:
            continue
        except (Stopped, ApiError, OSError, StoreUnavailable, msgspec.DecodeError) as failure:
            error = one_line(str(failure))
        except Exception:
            LOG.exception("supervising Heat failed")
            error = "an unexpected error is in the controller's log"
        if _record(services, row, status="failed", error=error):
            if error != row.error:
                LOG.warning("Heat is not running: %s", error)
            pause_s = MIN_PAUSE_S if time.monotonic() - began > MAX_PAUSE_S else min(2 * pause_s, MAX_PAUSE_S)
            changed.wait(pause_s)


def _record(services: Services, row: HeatRow, **columns: str) -> int:
    return services.store.write(lambda: HeatRow.change({"id": row.id}, **columns))


def _run_once(services: Services, serve: Serve, row: HeatRow) -> NoReturn:
    """Run one Heat process, and raise the error that has ended it."""
    state_dir, password = services.state_dir, secrets.token_hex(24)
    if obstacle := installation.obstacle(state_dir):
        raise Stopped(obstacle)
    _record(services, row, status="starting")
    offload(installation.activate_replacement, state_dir)
    settings = sandbox.settings(services, password, checkpoints.decrypted(services, row.secret))
    hashed = passwords.hash_password(password)
    services.store.write(lambda: accounts.ensure(hashed) if HeatRow.one("id", row.id) else None)
    services.tokens.forget()
    with ExitStack() as stack:
        api = stack.enter_context(_listening(state_dir / sandbox.API_SOCKET))
        cloud = stack.enter_context(_listening(state_dir / sandbox.CLOUD_SOCKET))
        if os.geteuid() == 0:
            os.chown(state_dir / sandbox.CLOUD_SOCKET, sandbox.UID, sandbox.UID)
        server = StreamServer(cloud, lambda connection, _: serve(connection), spawn=Pool(MAX_CONNECTIONS))
        server.start()
        stack.callback(server.stop)
        channel, theirs = map(stack.enter_context, socket.socketpair())
        child = subprocess.Popen(
            sandbox.command(state_dir),
            stdin=theirs.fileno(),
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            pass_fds=[api.fileno()],
            start_new_session=True,
        )
        theirs.close()
        stack.enter_context(child)
        output = gevent.spawn(_copy_log, child.stdout, state_dir / "log/heat.log")
        stack.callback(output.kill)
        stack.callback(child.kill)
        with suppress(ConnectionError):
            _exchange(services, row, channel, msgspec.json.encode(settings | {"listener": api.fileno()}))
        output.join(MIN_PAUSE_S)
        raise Stopped(f"its process has ended, and {state_dir / 'log/heat.log'} may have the cause")


def _exchange(services: Services, row: HeatRow, channel: socket.socket, settings: bytes) -> None:
    """Send the settings and the database, and then answer the runner's reports until it exits."""
    channel.settimeout(START_TIMEOUT_S)
    channel.sendall(settings + b"\n")
    for block in checkpoints.blocks(services):
        channel.sendall(block.encode() + b"\n")
    channel.sendall(b"\n")
    is_running = False
    with channel.makefile("rb") as reports:
        while (line := reports.readline(checkpoints.MAX_REPORT_BYTES)).endswith(b"\n"):
            report = msgspec.json.decode(line, type=Report)
            if not (stored := services.store.read(partial(HeatRow.one, "id", row.id))):
                return
            if report.checkpoint:
                checkpoints.save(services, row.id, report.checkpoint)
            if is_running and stored.status == "starting":
                raise _RestartRequested
            if report.is_ready and not is_running:
                is_running = True
                _record(services, row, status="running", error="")
                channel.settimeout(REPORT_TIMEOUT_S)
            reply = services.store.read(partial(checkpoints.to_erase, report.projects))
            channel.sendall(msgspec.json.encode(reply) + b"\n")


@contextmanager
def _listening(path: Path) -> Iterator[socket.socket]:
    path.unlink(missing_ok=True)
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind(str(path))
        try:
            path.chmod(0o600)
            listener.listen(socket.SOMAXCONN)
            yield listener
        finally:
            path.unlink(missing_ok=True)


def _copy_log(source: IO[bytes], path: Path) -> None:
    make_folder(path.parent)
    with closing(RotatingFileHandler(path, maxBytes=MAX_LOG_BYTES, backupCount=1, encoding="utf-8")) as log:
        while line := source.readline(MAX_LINE_BYTES):
            log.handle(logging.makeLogRecord({"msg": one_line(line.decode(errors="replace"))}))
