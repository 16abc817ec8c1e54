"""Connects Heat's HTTP server and clients to the controller through Unix sockets."""

from __future__ import annotations

import socket
import threading
from collections.abc import Callable
from contextlib import suppress
from types import SimpleNamespace
from typing import Any
from wsgiref.simple_server import WSGIRequestHandler

import requests
import urllib3

CLOUD_SOCKET = "/addon/cloud.sock"


class _Connection(urllib3.connection.HTTPConnection):
    def connect(self) -> None:
        self.sock = socket.socket(socket.AF_UNIX)
        self.sock.connect(CLOUD_SOCKET)


class _Adapter(requests.adapters.HTTPAdapter):
    def __init__(self, paths: dict[str, str]) -> None:
        super().__init__()
        self._paths, self._pool = paths, urllib3.HTTPConnectionPool("localhost", maxsize=16)
        self._pool.ConnectionCls = _Connection  # type: ignore[assignment]

    def get_connection_with_tls_context(self, *args: Any, **kwargs: Any) -> Any:
        return self._pool

    def request_url(self, request: Any, proxies: Any) -> str:
        for base, path in self._paths.items():
            if f"{request.url}/".lower().startswith(f"{base}/".lower()):
                return path + request.url[len(base) :] or "/"
        raise requests.ConnectionError("Heat can reach only the APIs of this cloud.")


def redirect_clients(paths: dict[str, str]) -> None:
    """Send the requests of all OpenStack clients to the controller."""
    adapter = _Adapter(paths)
    requests.Session.get_adapter = lambda self, url: adapter  # type: ignore[method-assign]


class _Handler(WSGIRequestHandler):
    def log_message(self, *args: Any) -> None:
        """Log nothing, because the controller's access log has each request."""


def serve(descriptor: int, application: Callable[..., Any]) -> None:
    """Answer each connection in a thread. The controller has parsed the requests, and limits their number."""
    environ = {"SERVER_NAME": "localhost", "SERVER_PORT": "80", "SCRIPT_NAME": ""}
    server: Any = SimpleNamespace(base_environ=environ, get_app=lambda: application)

    def answer(connection: socket.socket) -> None:
        with connection, suppress(ConnectionError):
            _Handler(connection, ("", 0), server)

    with socket.socket(fileno=descriptor) as listener:
        listener.setblocking(True)
        while True:
            threading.Thread(target=answer, args=listener.accept()[:1], daemon=True).start()
