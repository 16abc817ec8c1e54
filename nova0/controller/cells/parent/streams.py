"""Opens consoles and TCP tunnels of servers in cells, so that their users need to reach only this cloud."""

from __future__ import annotations

import re
import socket
from typing import TYPE_CHECKING
from urllib.parse import unquote

import msgspec

from nova0.controller.cells.parent.client import Actor, CellUnreachable, Link
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.services import Services
from nova0.relay import End

if TYPE_CHECKING:
    from nova0.websocket import WebSocket

_TOKEN = re.compile(r"token=([0-9a-f-]{36})")


class _Console(msgspec.Struct):
    url: str


class _ConsoleAnswer(msgspec.Struct):
    remote_console: _Console


def open_console(services: Services, server: InstanceRow, protocol: str, console_type: str) -> End:
    link, actor = (
        Link.to(server.cell_name, services.store, services.state_dir),
        Actor(server.project_id, server.user_id),
    )
    body = msgspec.json.encode({"remote_console": {"protocol": protocol, "type": console_type}})
    path, headers = f"/v2.1/servers/{server.uuid}/remote-consoles", {"OpenStack-API-Version": "compute 2.6"}
    response = link.checked(link.request("POST", path, body, actor=actor, headers=headers))
    token = _TOKEN.search(unquote(link.decode(response.body, _ConsoleAnswer).remote_console.url))
    if token is None:
        raise CellUnreachable(link.name, "its console URL has no token")
    return _Stream(*link.open_websocket(f"/nova0/v1/console/websocket?token={token[1]}"))


def open_tunnel(services: Services, server: InstanceRow, port: int, user_id: str) -> End:
    link = Link.to(server.cell_name, services.store, services.state_dir)
    return _Stream(*link.open_websocket(f"/nova0/v1/tunnel/{server.uuid}/{port}", Actor(server.project_id, user_id)))


class _Stream:
    """A WebSocket that closes its connection too."""

    def __init__(self, websocket: WebSocket, connection: socket.socket) -> None:
        self._websocket, self._connection = websocket, connection

    def recv(self) -> bytes:
        return self._websocket.recv()

    def send(self, data: bytes, /) -> None:
        self._websocket.send(data)

    def end(self) -> None:
        self._websocket.end()

    def close(self, error: BaseException | None = None) -> None:
        try:
            self._websocket.close(error)
        finally:
            self._connection.close()
