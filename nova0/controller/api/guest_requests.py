"""Serves the AWS requests that hosts relay from the metadata address of their guests."""

from __future__ import annotations

import socket
from collections.abc import Callable, Iterable
from functools import cached_property, partial
from typing import Any

from nova0.controller.api import application
from nova0.controller.api.aws.routing import OWN_PORT
from nova0.controller.api.http import server
from nova0.controller.api.http.access_log import AccessLog
from nova0.controller.auth.aws_policy.requester import GUEST
from nova0.controller.services import Services
from nova0.objects.instance_profile import is_signed


class GuestRequests:
    def __init__(self, services: Services) -> None:
        self._services, self._log = services, AccessLog()

    def serve(self, server_id: str, connection: socket.socket) -> None:
        """Answer one request of a server, and close the connection."""
        server.serve_connection(partial(self._respond, server_id), connection, server_id, self._log)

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
