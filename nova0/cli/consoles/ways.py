"""The two ways to a server's consoles: through the API, or through this machine's host process while no API can be
asked. The process must have gevent's patches."""

from __future__ import annotations

import argparse
import socket
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from typing import Any
from urllib.parse import parse_qs, urlsplit

from gevent.lock import RLock

from nova0 import websocket
from nova0.cli.cloud.cloud import Cloud, reason
from nova0.cli.cloud.http_client import READ_WITHIN_S
from nova0.cli.cluster import own_guests
from nova0.cli.failure import Failure, NoCloud
from nova0.cli.servers import servers
from nova0.mesh.errors import MeshError
from nova0.relay import PIECE, End

_TYPES = {"vnc": "novnc", "serial": "serial"}


class ByApi:
    """All methods raise Failure. `kind`: vnc or serial."""

    def __init__(self, cloud: Cloud, server_id: str) -> None:
        self._cloud, self._id, self._in_turn = cloud, server_id, RLock()

    def url(self, kind: str) -> str:
        body = {"remote_console": {"protocol": kind, "type": _TYPES[kind]}}
        path, headers = f"/servers/{self._id}/remote-consoles", {"OpenStack-API-Version": "compute 2.6"}
        with self._in_turn:
            return str(
                self._cloud.ask("POST", "compute", path, json=body, headers=headers).json()["remote_console"]["url"]
            )

    def screenshot(self) -> bytes:
        return self._cloud.ask("GET", "nova0", f"/servers/{self._id}/screenshot").content

    @contextmanager
    def connect(self, kind: str) -> Iterator[End]:
        """At the API's own address, whichever browsers are given."""
        query = urlsplit(self.url(kind)).query
        query = urlsplit(parse_qs(query)["path"][0]).query if kind == "vnc" else query
        url = urlsplit(self._cloud.endpoint("nova0"))
        with ExitStack() as until_then:
            try:
                connection = until_then.enter_context(self._cloud.client.dial(url.scheme, url.netloc).sock)
                connection.settimeout(READ_WITHIN_S)
                path = f"{url.path}/console/websocket?{query}"
                opened = websocket.connect(connection, url.netloc, path, {"Accept": "application/json"})
                connection.settimeout(None)
            except websocket.Refused as error:
                raise Failure(f"cannot open the console: {reason(error.body) or error}") from error
            except OSError as error:
                raise Failure(f"{url.netloc}: {error}: is the controller up?") from error
            yield opened


class Here:
    """As ByApi. `call(method, arguments)` asks the compute agent about the guest."""

    def __init__(self, call: Callable[[str, dict[str, Any]], Any]) -> None:
        self._call, self._in_turn = call, RLock()

    def url(self, kind: str) -> str:
        raise Failure("--url requires the controller: omit it to use a VNC viewer on this machine")

    def screenshot(self) -> bytes:
        return bytes(self._ask("screenshot", project_id=""))

    @contextmanager
    def connect(self, kind: str) -> Iterator[End]:
        path = self._ask("open_console_here", kind=kind)
        with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as connection:
            try:
                connection.connect(path)
            except OSError as error:
                raise Failure(
                    f"{path}: {error.strerror}: only root and the user that runs nova0 have access"
                ) from error
            yield Connected(connection, "the server has stopped or moved, or nova0 was stopped here")

    def _ask(self, method: str, **arguments: Any) -> Any:
        try:
            with self._in_turn:
                return self._call(method, arguments)
        except MeshError as error:
            raise Failure(error.message) from error


class Connected:
    """A socket as one end of `nova0.relay`; its end is a ConnectionError with the words `ended`."""

    def __init__(self, connection: socket.socket, ended: str) -> None:
        self._socket, self._ended = connection, ended

    def recv(self) -> bytes:
        if data := self._socket.recv(PIECE):
            return data
        raise ConnectionError(self._ended)

    def send(self, data: bytes) -> None:
        self._socket.sendall(data)

    def end(self) -> None:
        self._socket.shutdown(socket.SHUT_RDWR)

    def close(self, error: BaseException | None = None) -> None:
        self._socket.close()


@contextmanager
def to(args: argparse.Namespace) -> Iterator[ByApi | Here]:
    """The server `args.name`. Raises Failure."""
    try:
        cloud = Cloud.of(args)
        server = servers.find(cloud, args.name)
    except NoCloud as why:
        with own_guests.asked_about(args, args.name, why) as call:
            yield Here(call)
    else:
        yield ByApi(cloud, server["id"])
