"""The APIs for another web server on the controller's machine, run by the same user and with the same options:

    gunicorn --worker-class gevent nova0.processes.wsgi:application

Each of its processes is an API worker of the controller while that runs with `external_workers`, and answers 503
meanwhile. docs/how-to/api-server.md has the rest.
"""

from __future__ import annotations

import json
import logging
import mmap
import os
import socket
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Any

import gevent
from gevent.event import AsyncResult
from gevent.lock import RLock

from nova0 import config, log
from nova0.config import CONF
from nova0.controller.api.application import WsgiApp
from nova0.controller.auth.tokens import GENERATION_BYTES
from nova0.controller.db.store import Store
from nova0.processes.api_workers import worker
from nova0.processes.api_workers.channel import Channel, is_own_user
from nova0.processes.api_workers.shared import SOCKET
from nova0.system.threads import is_patched

LOG = logging.getLogger(__name__)
ANSWER_S = 10.0
_AWAY = {
    "code": 503,
    "title": "Service Unavailable",
    "message": "The controller is unreachable. See the WSGI server's log for details.",
}


class ExternalWorker:
    """A WSGI application that finds its controller at the first request, and again after each end of that."""

    def __init__(self) -> None:
        self._app: WsgiApp | None = None
        self._connecting, self._failure = RLock(), ""
        self._settings = AsyncResult()

    def __call__(self, environ: dict[str, Any], start_response: Callable[..., Any]) -> Iterable[bytes]:
        try:
            with self._connecting:
                app = self._app or self._connect()
        except (OSError, RuntimeError, ValueError) as error:
            if str(error) != self._failure:
                LOG.error(
                    "cannot connect to a controller with external_workers at %s: %s",
                    Path(CONF.state_path, SOCKET),
                    error,
                )
            self._failure = str(error)
            start_response("503 Service Unavailable", [("Content-Type", "application/json"), ("Retry-After", "1")])
            return [json.dumps({"error": _AWAY}).encode()]
        environ["nova0.foreign_server"] = True
        return app(environ, start_response)

    def start(self, settings: Any) -> None:
        """Called by the controller."""
        self._settings.set(settings)

    def _connect(self) -> WsgiApp:
        transport, self._settings = socket.socket(socket.AF_UNIX), AsyncResult()
        try:
            with gevent.Timeout(ANSWER_S, TimeoutError("the controller does not answer")):
                transport.connect(str(Path(CONF.state_path, SOCKET)))
                if not is_own_user(transport):
                    raise PermissionError("the controller runs as another user")
                [descriptor] = socket.recv_fds(transport, 1, 1)[1]
                generation, channel = mmap.mmap(descriptor, GENERATION_BYTES), Channel(transport)
                os.close(descriptor)
                serving = gevent.spawn(channel.serve, self)
                settings = self._settings.get()
            store, self._app = worker.opened(channel, generation, settings)
        except BaseException:
            transport.close()
            raise
        self._failure = ""
        serving.link(lambda _: self._forget(store))
        return self._app

    def _forget(self, store: Store) -> None:
        """Without its controller the store may be replaced by a backup."""
        self._app = None
        store.close()


if not is_patched():
    raise RuntimeError("nova0's APIs need gevent's patches: gunicorn --worker-class gevent, without --preload")
config.load()
log.setup(CONF.log_level, None)
application = ExternalWorker()
