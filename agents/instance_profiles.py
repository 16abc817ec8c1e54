"""Gives hosts the temporary keys of their guests, and receives the AWS requests of those guests."""

from __future__ import annotations

import socket
from collections import Counter
from collections.abc import Callable
from functools import partial

import gevent

from nova0.controller.assembly import Controller
from nova0.controller.db.compute_tables import InstanceRow
from nova0.mesh.errors import Busy, StreamBroken
from nova0.mesh.streams.stream import Stream
from nova0.mesh.streams.tickets import Ticket
from nova0.objects.errors import InstanceNotFound
from nova0.objects.instance_profile import TemporaryKeys
from nova0.relay import SocketEnd, relay
from nova0.rpcapi.instance_profiles import InstanceProfilesAPI
from nova0.system import fair_share

MAX_REQUESTS = 96  # The rest of the mesh's streams remain for images, consoles and backups.


class InstanceProfilesAgent(InstanceProfilesAPI):
    """`serve_request` receives a server's ID and a socket, and answers one HTTP request on that socket."""

    def __init__(self, controller: Controller, serve_request: Callable[[str, socket.socket], None]) -> None:
        self._controller, self._serve_request = controller, serve_request
        self._open = Counter[str]()  # This counts the requests in progress by project.

    def current_keys(self, uuid: str) -> TemporaryKeys | None:
        from nova0.controller.iam import sessions  # A cloud without instance profiles never loads IAM.

        return self._controller.store.read(partial(sessions.issue, self._controller.services, self._server(uuid)))

    def open_request(self, uuid: str) -> Ticket:
        server = self._server(uuid)
        if not fair_share.admits(MAX_REQUESTS, used=self._open.total(), own=self._open[server.project_id]):
            raise Busy("too many AWS requests of guests are in progress")
        return self._controller.bus.offer_stream("aws request", partial(self._serve, server), expires_s=10)

    def _serve(self, server: InstanceRow, stream: Stream) -> None:
        ours, theirs = socket.socketpair()
        self._open[server.project_id] += 1
        try:
            gevent.spawn(self._serve_request, server.uuid, theirs)
            relay(SocketEnd(ours, "the API", StreamBroken), stream)
        finally:
            self._open -= Counter([server.project_id])

    def _server(self, uuid: str) -> InstanceRow:
        host = self._controller.bus.caller().host
        row = self._controller.store.read(lambda: InstanceRow.one("uuid", uuid))
        if row is None or row.host != host or row.deleted_at is not None:
            raise InstanceNotFound(f"{host}: server {uuid} is not assigned to this host")
        return row
