"""Serves the AWS requests that hosts relay from the metadata address of their guests."""

from __future__ import annotations

import socket
from collections import Counter
from collections.abc import Callable, Iterable
from contextlib import suppress
from functools import cached_property, partial
from typing import Any

import gevent

from nova0.controller.api import application
from nova0.controller.api.aws.routing import OWN_PORT
from nova0.controller.api.http import server
from nova0.controller.api.http.access_log import AccessLog
from nova0.controller.auth.aws_policy.requester import GUEST
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.services import Services
from nova0.objects.instance_profile import is_signed
from nova0.relay import End, SocketEnd, relay
from nova0.system import fair_share

MAX_REQUESTS = 96  # The rest of the mesh's streams remain for images, consoles and backups.


class GuestRequests:
    def __init__(self, services: Services) -> None:
        self._services, self._log = services, AccessLog()
        self._open = Counter[str]()  # This counts the requests in progress by project.

    def admit(self, guest: InstanceRow) -> Callable[[End], None] | None:
        """Return a function that answers one request of a server, or None if its project has too many in progress."""
        has_capacity = fair_share.admits(MAX_REQUESTS, used=self._open.total(), own=self._open[guest.project_id])
        return partial(self._serve, guest) if has_capacity else None

    def _serve(self, guest: InstanceRow, stream: End) -> None:
        ours, theirs = socket.socketpair()
        gevent.spawn(server.serve_connection, partial(self._respond, guest.uuid), theirs, guest.uuid, self._log)
        self._open[guest.project_id] += 1
        try:
            with suppress(OSError):  # The API may refuse a request and close the connection before its body ends.
                relay(SocketEnd(ours, "the API", OSError), stream)
        finally:
            self._open -= Counter([guest.project_id])

    @cached_property
    def _app(self) -> application.WsgiApp:
        return application.make_app(self._services)

    def _respond(self, server_id: str, environ: dict[str, Any], start_response: Callable[..., Any]) -> Iterable[bytes]:
        """Keep the request away from the other APIs and from public buckets, which would be a way out of a subnet."""

        def start(status: str, headers: list[tuple[str, str]]) -> Any:
            return start_response(status, [*headers, ("Connection", "close")])

        if not is_signed(environ.get("HTTP_AUTHORIZATION", ""), environ["QUERY_STRING"]):
            start("403 Forbidden", [("Content-Type", "text/plain")])
            return [b"the request must have signature version 4\n"]
        environ |= {OWN_PORT: "s3", GUEST: server_id}
        return self._app(environ, start)
