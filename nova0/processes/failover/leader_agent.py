"""The services that the leader offers to the other controllers."""

from __future__ import annotations

import logging
import socket
from collections.abc import Callable, Iterable
from contextlib import suppress
from typing import Any

from nova0 import __version__
from nova0.controller.api.application import WsgiApp
from nova0.controller.api.http import server
from nova0.controller.db.migrations import runner
from nova0.controller.services import Services
from nova0.mesh.errors import Incompatible, MeshError, NotAllowed, StreamBroken
from nova0.mesh.node import Node
from nova0.mesh.streams.stream import Stream
from nova0.mesh.streams.tickets import Ticket
from nova0.objects.redundancy import Inheritance
from nova0.processes import api_ports, controller_process
from nova0.processes.api_workers.remote import ForRemoteWorker, channel_over
from nova0.relay import SocketEnd, relay
from nova0.rpcapi.replication import LeaderAPI

LOG = logging.getLogger(__name__)
TICKET_S = 10.0


class LeaderAgent(LeaderAPI):
    """A forwarded request enters an HTTP server on a private loopback port, which serves no other connection."""

    def __init__(
        self, node: Node, services: Services, app: WsgiApp, epoch: int, is_registered: Callable[[str], bool]
    ) -> None:
        self._node, self._services, self._epoch, self._is_registered = node, services, epoch, is_registered
        self._app, self._tls_apis = app, {one.api for one in api_ports.configured() if one.tls}
        self._clients: dict[tuple[str, int], tuple[str, str]] = {}  # The client and the API of each private connection.
        port = server.Port(server.listen("127.0.0.1", 0), self._serve, None)
        self._server = server.serve_at([port], server.CONNECTIONS_MOST)  # The followers limit each client.

    def inherit(self) -> Inheritance:
        if self._is_registered(host := self._node.caller().host):
            raise NotAllowed(f"{host} has already received the keys: copy them from another controller, or join again")
        LOG.warning("sending the cloud's keys to the new controller %s", host)
        return controller_process.inheritance()

    def forward(self, client: str, api: str) -> Ticket:
        def carry(stream: Stream) -> None:
            connection = socket.create_connection((self._server.host, self._server.port))
            connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            self._clients[(address := connection.getsockname())] = client, api
            try:
                with suppress(MeshError, TimeoutError):  # The follower closes the stream after the response.
                    relay(stream, SocketEnd(connection, "the API", StreamBroken))
            finally:
                del self._clients[address]

        return self._node.offer_stream("http", carry, expires_s=TICKET_S)

    def attach_api(self, version: str, schema: int) -> Ticket:
        if (version, schema) != (__version__, runner.numbered()[-1][0]):
            raise Incompatible(f"the leader runs nova0 {__version__}, but {self._node.caller().host} runs {version}")

        def carry(stream: Stream) -> None:
            channel, held = channel_over(stream), ForRemoteWorker(self._services)
            try:
                channel.cast("start", self._epoch)
                channel.serve(held)
            finally:
                self._services.tokens.forget()
                held.release()

        return self._node.offer_stream("api", carry, expires_s=TICKET_S)

    def _serve(self, environ: dict[str, Any], start_response: Callable[..., Any]) -> Iterable[bytes]:
        known = self._clients.get(environ["nova0.connection"].transport.getpeername())
        if known is None:
            start_response("403 Forbidden", [("Content-Length", "0"), ("Connection", "close")])
            return []
        environ["REMOTE_ADDR"], api = known
        # Bucket policies can require TLS. The follower's port has it if the same port of this controller does.
        environ["wsgi.url_scheme"] = "https" if api in self._tls_apis else "http"
        return api_ports.at_port(self._app, api)(environ, start_response)
