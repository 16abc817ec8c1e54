"""Opens the ports of the API, and keeps trying if it cannot, so that the conductor and the guests start anyway."""

from __future__ import annotations

import errno
import logging
import socket
from collections.abc import Callable
from typing import Any

import gevent

from nova0.config import CONF
from nova0.controller.api.http.server import PortTaken
from nova0.mesh.node import Node
from nova0.objects.redundancy import Problem
from nova0.processes import api_ports

LOG = logging.getLogger(__name__)
RETRY_INTERVAL_S = 5.0


class ApiListeners:
    def __init__(self, node: Node) -> None:
        self._node = node
        self._failure: PortTaken | None = None
        self._retrying: gevent.Greenlet | None = None

    @property
    def error(self) -> str:
        """Return why the ports are closed, or ""."""
        return str(self._failure or "")

    def open(self) -> list[socket.socket]:
        """Return a socket for each of `api_ports.configured()`, or none if one of them cannot be bound."""
        return self._attempt(api_ports.listen_when_released if CONF.api.api_workers else api_ports.listen)

    def retry(self, serve: Callable[[list[socket.socket]], None]) -> None:
        """Repeat a failed `open` in the background, and pass the sockets to `serve`."""

        def repeat() -> None:
            while not (sockets := self._attempt(api_ports.listen)):
                gevent.sleep(RETRY_INTERVAL_S)
            LOG.warning("the API's ports are open now")
            serve(sockets)

        self._retrying = gevent.spawn_later(RETRY_INTERVAL_S, repeat)

    def cancel(self) -> None:
        if self._retrying:
            self._retrying.kill()
        self._failure = None

    def problem(self) -> Problem | None:
        if (failure := self._failure) is None:
            return None
        host, options = self._node.host, CONF.api
        cause, _, remedy = str(failure).rpartition(": ")
        key, again = "port", "run `nova0 down` and `nova0 up --daemon"
        if failure.errno == errno.EADDRNOTAVAIL:
            key, cause = "address", f"{options.osapi_listen} is not an address of this machine"
            remedy = f"give the machine that address again, or {again} --public {self._node.address}` on it"
        elif failure.port == options.osapi_listen_port:
            remedy = f"free the port, or {again} --port {failure.port + 1}` on {host}"
        return Problem(
            host=host,
            what=f"the API cannot listen: {cause}",
            remedy=remedy,
            key=key,
            title=f"The API on {host} is down: {cause}",
        )

    def facts(self) -> dict[str, Any]:
        """Return the entries of run/controller.json from which `nova0 up` learns that the ports are closed."""
        if (problem := self.problem()) is None:
            return {}
        return {"listen_error": self.error, "api_problem": f"{problem.what}: {problem.remedy}"}

    def _attempt(self, listen: Callable[[list[api_ports.Place]], list[socket.socket]]) -> list[socket.socket]:
        try:
            sockets = listen(api_ports.configured())
        except PortTaken as failure:
            if str(failure) != self.error:
                LOG.error("the API cannot listen; retrying: %s", failure)
            self._failure = failure
            return []
        self._failure = None
        return sockets
