"""Serves the files of running jobs to BMCs and ramdisks, and receives the ramdisks' messages."""

from __future__ import annotations

import re
import secrets
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, BinaryIO

from gevent.pool import Pool
from gevent.pywsgi import WSGIHandler, WSGIServer
from gevent.queue import Full, Queue

from nova0.objects.fields import one_line
from nova0.system.threads import offload

MAX_CONNECTIONS = 256
MAX_MESSAGE_BYTES = 1024
IDLE_TIMEOUT_S = 120.0
CHUNK_BYTES = 1 << 20


@dataclass(frozen=True)
class Share:
    """A secret URL. `GET url/NAME` returns one of `files`, and `POST url/message` appends to `messages`."""

    url: str
    files: dict[str, Path]
    messages: Queue = field(default_factory=lambda: Queue(64))


class _Handler(WSGIHandler):
    def handle(self) -> None:
        self.socket.settimeout(IDLE_TIMEOUT_S)
        with suppress(OSError):
            super().handle()


class HttpServer:
    """The port is open only while at least one share exists. Requests are not logged, because URLs are secret."""

    def __init__(self, address: str, port: int) -> None:
        self.address, self.port = address, port
        self._shares: dict[str, Share] = {}
        self._server: WSGIServer | None = None

    @contextmanager
    def share(self, files: dict[str, Path]) -> Iterator[Share]:
        """Serve the files until the block ends. Raise OSError if the port cannot be opened."""
        if self._server is None:
            server = WSGIServer(
                (self.address, self.port), self._answer, spawn=Pool(MAX_CONNECTIONS), log=None, handler_class=_Handler
            )
            server.start()
            self._server = server
        token = secrets.token_hex(16)
        self._shares[token] = Share(f"http://{self.address}:{self._server.server_port}/{token}", files)
        try:
            yield self._shares[token]
        finally:
            del self._shares[token]
            if not self._shares:
                server, self._server = self._server, None
                server.close()
                server.pool.kill(block=False)

    def _answer(self, request: dict[str, Any], respond: Callable[..., object]) -> Iterable[bytes]:
        token, _, name = request["PATH_INFO"].removeprefix("/").partition("/")
        share, method, status = self._shares.get(token), request["REQUEST_METHOD"], "404 Not Found"
        if share and method in ("GET", "HEAD") and name in share.files:
            return _send(share.files[name], request, respond)
        if share and method == "POST" and name == "message":
            text = request["wsgi.input"].read(MAX_MESSAGE_BYTES).decode(errors="replace")
            try:
                share.messages.put_nowait(one_line(text.strip()))
                status = "200 OK"
            except Full:
                status = "429 Too Many Requests"
        respond(status, [("Content-Length", "0"), ("Connection", "close")])
        return []


def _send(path: Path, request: dict[str, Any], respond: Callable[..., object]) -> Iterator[bytes]:
    """Send a file or one range of it. Many BMCs read virtual media by ranges instead of downloading it."""
    with open(path, "rb") as file:
        size = file.seek(0, 2)
        start, end, status = 0, size, "200 OK"
        headers = [("Content-Type", "application/octet-stream"), ("Accept-Ranges", "bytes")]
        if wanted := re.fullmatch(r"bytes=([0-9]{1,18})-([0-9]{0,18})", request.get("HTTP_RANGE", "")):
            start, end = int(wanted[1]), min(int(wanted[2] or size) + 1, size)
            status, span = "206 Partial Content", f"{start}-{end - 1}"
            if start >= end:
                start, end, status, span = 0, 0, "416 Range Not Satisfiable", "*"
            headers.append(("Content-Range", f"bytes {span}/{size}"))
        respond(status, [*headers, ("Content-Length", str(end - start))])
        if request["REQUEST_METHOD"] == "GET":
            yield from _chunks(file, start, end)


def _chunks(file: BinaryIO, start: int, end: int) -> Iterator[bytes]:
    file.seek(start)
    for offset in range(start, end, CHUNK_BYTES):
        yield offload(file.read, min(CHUNK_BYTES, end - offset))
