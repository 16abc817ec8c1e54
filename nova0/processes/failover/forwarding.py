"""Passes the HTTP requests that a follower receives to the leader, each over a mesh stream of its own."""

from __future__ import annotations

import io
import json
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from typing import Any, BinaryIO, cast

import gevent

from nova0.controller.api.application import WsgiApp
from nova0.controller.api.http import connections
from nova0.controller.api.http.http_body import Body
from nova0.mesh.errors import MeshError, StreamBroken
from nova0.mesh.members import Status
from nova0.mesh.node import Node
from nova0.mesh.streams.stream import Stream
from nova0.mesh.surface import CONTROLLER
from nova0.processes import api_ports
from nova0.relay import PIECE, BufferedEnd, SocketEnd, relay
from nova0.rpcapi.replication import LeaderAPI

LEADER_TIMEOUT_S = 10.0  # A request waits this long for a controller to take over.
ATTEMPT_TIMEOUT_S = 2.0
MAX_REQUESTS = 96  # The leader has 256 streams for all purposes.
MAX_HEAD_LINES, MAX_LINE_BYTES = 2000, 64 << 10
_NO_LEADER = "No controller is available as the leader. Nothing was changed. Retry in a few seconds."
_LOST = "The connection to the leading controller was lost. Check the result of the request before you retry."


class Forwarder:
    """A WSGI application. After `serve_locally`, it passes requests to that application instead."""

    def __init__(self, node: Node) -> None:
        self._node, self._requests = node, 0
        self._local: WsgiApp | None = None

    def serve_locally(self, app: WsgiApp) -> None:
        self._local = app

    def knows_leader(self) -> bool:
        return any(LeaderAPI.topic in one.topics and one.status is Status.UP for one in self._node.members())

    def __call__(self, environ: dict[str, Any], start_response: Callable[..., Any]) -> Iterable[bytes]:
        deadline = time.monotonic() + LEADER_TIMEOUT_S
        while self._local is None:
            if time.monotonic() > deadline:
                return _refuse(environ, start_response, "503 Service Unavailable", _NO_LEADER)
            if self._requests < MAX_REQUESTS and (stream := self._open(environ)):
                return _Exchange(stream, environ, self._finished).begin(start_response)
            gevent.sleep(0.1)
        return self._local(environ, start_response)

    def _open(self, environ: dict[str, Any]) -> Stream | None:
        client, stream = environ["REMOTE_ADDR"].partition("%")[0], None
        self._requests += 1
        try:
            with suppress(MeshError):
                leader = self._node.stub(LeaderAPI, timeout_s=ATTEMPT_TIMEOUT_S)
                ticket = leader.forward(client, environ.get(api_ports.PORT_API, ""))
                stream = self._node.open_stream(ticket, timeout_s=ATTEMPT_TIMEOUT_S, roles=(CONTROLLER,))
        finally:
            self._requests -= stream is None
        return stream

    def _finished(self) -> None:
        self._requests -= 1


class _Exchange:
    """One request and its response, which is also the WSGI result. The server closes it."""

    def __init__(self, stream: Stream, environ: dict[str, Any], on_close: Callable[[], None]) -> None:
        self._stream, self._environ, self._on_close = stream, environ, on_close
        self._reader = io.BufferedReader(_StreamReader(stream), PIECE)
        self._body: Body | None = None
        self._sender: gevent.Greenlet | None = None
        self._is_upgraded = False

    def begin(self, start_response: Callable[..., Any]) -> Iterable[bytes]:
        environ = self._environ
        lines = [f"{environ['REQUEST_METHOD']} {environ['nova0.target']} HTTP/1.1"]
        lines += [f"{name}: {value}" for name, value in environ["nova0.fields"]]
        lines += [] if "HTTP_HOST" in environ else ["host: localhost"]
        try:
            self._stream.send("\r\n".join([*lines, "", ""]).encode("latin-1"))
            if not environ["wsgi.input"].waits_for_leave:
                self._sender = gevent.spawn(self._send_body)
            while (head := self._read_head())[0].startswith("100 "):
                self._sender = self._sender or gevent.spawn(self._send_body)
        except (MeshError, OSError):
            self.close()
            return _refuse(environ, start_response, "502 Bad Gateway", _LOST)
        status, headers = head
        fields = {name.lower(): value for name, value in headers}
        if status.startswith("101 "):
            self._is_upgraded, environ["nova0.takeover"] = True, self._carry
            connections.of(environ).known = True
        elif environ["REQUEST_METHOD"] != "HEAD" and status[:3] not in ("204", "304"):
            length, source = int(fields.get("content-length", 0)), cast(BinaryIO, self._reader)
            self._body = Body(source, length, "transfer-encoding" in fields, None)
        start_response(status, [one for one in headers if one[0].lower() != "transfer-encoding"])
        return self

    def __iter__(self) -> Iterator[bytes]:
        while self._body and (piece := self._body.read(PIECE)):
            yield piece

    def close(self) -> None:
        if self._sender:
            self._sender.kill()
        if self._is_upgraded:  # `_carry` closes the stream, unless the client has left before it starts.
            self._abandon = gevent.spawn_later(LEADER_TIMEOUT_S, self._stream.close)
        else:
            self._stream.close()
        self._on_close()

    def _send_body(self) -> None:
        source, connection = self._environ["wsgi.input"], connections.of(self._environ)
        is_chunked = source.expected is None
        try:
            while not source.done:
                with connection.waiting():
                    piece = source.read(PIECE)
                self._stream.send(b"%x\r\n%b\r\n" % (len(piece), piece) if is_chunked else piece)
        except OSError:  # The leader sees a truncated body, and answers accordingly.
            self._stream.end()
        except MeshError:
            return

    def _read_head(self) -> tuple[str, list[tuple[str, str]]]:
        lines: list[str] = []
        while len(lines) < MAX_HEAD_LINES and (line := self._reader.readline(MAX_LINE_BYTES)).endswith(b"\r\n"):
            if line == b"\r\n" and lines:
                headers = [one.partition(":") for one in lines[1:]]
                return lines[0].partition(" ")[2], [(name, value.strip()) for name, _, value in headers]
            lines.append(line[:-2].decode("latin-1"))
        raise OSError("the leader's response is incomplete")

    def _carry(self, socket: Any, rfile: Any) -> None:
        """Relay a WebSocket connection. Both readers may already contain data."""
        self._abandon.kill()
        socket.settimeout(None)
        client = BufferedEnd(SocketEnd(socket, "the client", StreamBroken), rfile)
        with suppress(MeshError, OSError):
            relay(client, BufferedEnd(self._stream, self._reader))


class _StreamReader(io.RawIOBase):
    def __init__(self, stream: Stream) -> None:
        self._stream, self._left = stream, memoryview(b"")

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        try:
            self._left = self._left or memoryview(self._stream.recv())
        except MeshError as error:
            raise OSError(error.message) from None
        count = min(len(buffer), len(self._left))
        buffer[:count], self._left = self._left[:count], self._left[count:]
        return count


def _refuse(environ: dict[str, Any], start_response: Callable[..., Any], status: str, message: str) -> list[bytes]:
    environ["nova0.unread"] = True
    body = json.dumps({"error": {"code": int(status[:3]), "title": status[4:], "message": message}}).encode()
    start_response(
        status, [("Content-Type", "application/json"), ("Content-Length", str(len(body))), ("Retry-After", "2")]
    )
    return [body]
