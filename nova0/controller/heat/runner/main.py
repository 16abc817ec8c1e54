"""Runs Heat's API and engine in one process, which lets them use the in-memory transport of oslo.messaging."""

from __future__ import annotations

import configparser
import json
import logging
import os
import socket
import sqlite3
import sys
import threading
import time
import traceback
from collections.abc import Callable
from typing import Any

from . import cleanup, database, resources, signals, templates, transport

REPORT_INTERVAL_S, CLEANUP_INTERVAL_S = 0.5, 3600.0
THREAD_STACK_BYTES = 4 << 20


def main() -> None:
    """Run until the controller closes the socket that is the standard input."""
    try:
        _run()
    except BaseException:  # noqa: BLE001 - Heat's threads would keep the process alive.
        traceback.print_exc()
    finally:
        os._exit(1)


def _run() -> None:
    threading.stack_size(THREAD_STACK_BYTES)
    channel = socket.socket(fileno=0)
    channel.setblocking(True)
    reader = channel.makefile("rb")
    settings = json.loads(reader.readline())
    copy = database.Database(reader, channel.makefile("wb"))
    api = _load_api(settings)
    _open_database()
    from heat.engine.service import EngineService

    signals.restrict()
    resources.adapt()
    cleanup.fail_interrupted()
    EngineService("heat", "engine").start()

    def application(environ: dict[str, Any], start_response: Callable[..., Any]) -> list[bytes]:
        body = b"".join(api(environ, start_response))
        copy.save()  # A client never sees a state that a crash could lose.
        return [body]

    cleanup.erase(**copy.save())
    server = threading.Thread(target=transport.serve, args=(settings["listener"], application))
    server.start()
    copy.is_ready, cleaned_at = True, time.monotonic()
    while server.is_alive():
        if any((unwanted := copy.save()).values()) or time.monotonic() - cleaned_at > CLEANUP_INTERVAL_S:
            cleanup.erase(**unwanted)
            cleaned_at = time.monotonic()
        time.sleep(REPORT_INTERVAL_S)


def _load_api(settings: dict[str, Any]) -> Any:
    from oslo_service import backend

    backend.init_backend(backend.BackendType.THREADING)
    from heat.api.openstack import wsgi

    parser = configparser.RawConfigParser()
    parser.read_dict(settings["sections"])
    parser["database"] = {"connection": f"sqlite:///{database.PATH}?timeout={database.LOCK_TIMEOUT_S}"}
    with open("heat.conf", "w") as file:
        parser.write(file)
    sys.argv[1:] = ["--config-file", os.path.abspath("heat.conf")]
    logging.disable(logging.INFO)  # At that level, Heat logs the data of signals and other values of its users.
    logging.getLogger("heat.engine.environment").setLevel(logging.ERROR)  # It lists all retired resource types.
    transport.redirect_clients(settings["paths"])
    templates.restrict()
    return wsgi.init_application()


def _open_database() -> None:
    """Create or migrate Heat's tables."""
    import sqlalchemy
    from heat.common.exception import RequestLimitExceeded
    from heat.db import api, migration

    def begin_immediately(_: Any, cursor: Any, statement: str, parameters: Any, *others: Any) -> tuple[str, Any]:
        """Take the write lock first, because SQLite does not wait for it in a transaction that has already read."""
        return "BEGIN IMMEDIATE" if statement == "BEGIN" else statement, parameters

    def explain_full_database(context: Any) -> None:
        """Raise one of Heat's own exceptions, because its API omits the message of any other."""
        if getattr(context.original_exception, "sqlite_errorcode", None) == sqlite3.SQLITE_FULL:
            raise RequestLimitExceeded(message="Heat's database is full. Ask an administrator to run `nova0 doctor`.")

    sqlalchemy.event.listen(sqlalchemy.Engine, "handle_error", explain_full_database)
    sqlalchemy.event.listen(sqlalchemy.Engine, "connect", lambda connection, _: database.configure(connection))
    api.get_engine().hide_parameters = True  # Otherwise, a failed statement logs templates and their secrets.
    migration.db_sync()  # It uses two connections at once, so they must not both take the lock.
    sqlalchemy.event.listen(sqlalchemy.Engine, "before_cursor_execute", begin_immediately, retval=True)
