"""Serves the APIs on a machine that never leads, directly from PostgreSQL.

The machine is an API worker of the leader. It forwards the requests that need the leader's files or its mesh node, and
all requests while it is not attached to a leader of the same version.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable
from typing import Any

import gevent
from gevent.event import AsyncResult

from nova0 import __version__
from nova0.controller.api import application
from nova0.controller.api.application import WsgiApp
from nova0.controller.db.backends.factory import open_store
from nova0.controller.db.migrations import runner
from nova0.controller.db.store import StoreUnavailable
from nova0.controller.specs import registry
from nova0.mesh.errors import MeshError
from nova0.mesh.node import Node
from nova0.mesh.surface import CONTROLLER
from nova0.processes import api_ports, controller_process, node_options
from nova0.processes.api_workers import remote
from nova0.processes.api_workers.shared import Settings, services_of_worker
from nova0.rpcapi.replication import LeaderAPI

LOG = logging.getLogger(__name__)
RETRY_INTERVAL_S = 1.0
DRAIN_S = 30.0  # Requests that are in progress when the leader changes can use the old connections this long.


class ApiMachine:
    """A WSGI application."""

    def __init__(self, node: Node, url: str, forward: WsgiApp) -> None:
        self._node, self._url, self._forward = node, url, forward
        self._app: WsgiApp | None = None
        self._greenlet = gevent.Greenlet(self._attach_forever)

    def start(self) -> None:
        self._greenlet.start()

    def stop(self) -> None:
        self._greenlet.kill()

    def __call__(self, environ: dict[str, Any], start_response: Callable[..., Any]) -> Iterable[bytes]:
        path, is_signed = (
            environ["PATH_INFO"],
            "HTTP_AUTHORIZATION" in environ or "Signature=" in environ["QUERY_STRING"],
        )
        # A request without a token can be for an S3 bucket that has the name of an API.
        is_openstack = not is_signed and ("HTTP_X_AUTH_TOKEN" in environ or path == "/identity/v3/auth/tokens")
        is_local = is_openstack and _is_stateless(path)
        return (self._app if self._app and is_local else self._forward)(environ, start_response)

    def _attach_forever(self) -> None:
        logged = ""
        while True:
            try:
                self._attach()
                logged = ""
            except (MeshError, StoreUnavailable, runner.StoreTooNew, ConnectionError) as error:
                if str(error) != logged:
                    LOG.warning("forwarding all requests to the leader: %s", logged := str(error))
                gevent.sleep(RETRY_INTERVAL_S)

    def _attach(self) -> None:
        """Serve requests here until the connection to the leader ends."""
        ticket = self._node.stub(LeaderAPI).attach_api(__version__, runner.numbered()[-1][0])
        channel, leader = remote.channel_over(self._node.open_stream(ticket, roles=(CONTROLLER,))), _Leader()
        serving = gevent.spawn(channel.serve, leader)
        try:
            gevent.wait([serving, leader.epoch], count=1)
            if not leader.epoch.ready():
                raise ConnectionError("the leader has closed the connection")
            settings = Settings(
                count=1,
                store=self._url,
                state_dir=node_options.state_dir(),
                public_url=controller_process.public_url(),
                places=api_ports.configured(),
            )
            store = open_store(self._url, leader.epoch.value)
            services = services_of_worker(channel, store, settings)
            services.tokens = remote.UncachedTokens(store, settings.state_dir, channel)
            self._app = application.make_app(services)
            LOG.info("serving the APIs for the leader of epoch %d", leader.epoch.value)
            serving.join()
            gevent.spawn_later(DRAIN_S, store.close)
        finally:
            self._app = None
            serving.kill()


class _Leader:
    """Receives the only call that the leader makes."""

    def __init__(self) -> None:
        self.epoch = AsyncResult()

    def start(self, epoch: int) -> None:
        self.epoch.set(int(epoch))


def _is_stateless(path: str) -> bool:
    """Return whether a request for this path can be served without the leader's data files."""
    mounts = [one for api in registry.apis().values() for one in api.mounts if f"{path}/".startswith(f"{one.path}/")]
    mount = max(mounts, key=lambda one: len(one.path), default=None)
    return mount is not None and mount.is_stateless and not any(part in path for part in mount.stateful_parts)
