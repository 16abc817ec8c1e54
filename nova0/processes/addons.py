"""Starts the supervisor of each add-on when it is enabled. Until then, none of its code is imported."""

from __future__ import annotations

import socket
from collections.abc import Callable
from contextlib import closing

import gevent
from gevent.event import Event
from gevent.pool import Group

from nova0.controller import hooks
from nova0.controller.api.application import WsgiApp
from nova0.controller.api.http import server
from nova0.controller.api.http.access_log import AccessLog
from nova0.controller.db.store import StoreUnavailable, Topic
from nova0.controller.services import Services
from nova0.controller.specs import registry
from nova0.controller.specs.model import ServiceSpec
from nova0.system.threads import Mailbox

RETRY_INTERVAL_S = 5.0


class Addons:
    """`app` returns the APIs, which an add-on calls through a socket of its own."""

    def __init__(self, services: Services, app: Callable[[], WsgiApp]) -> None:
        self._services, self._app, self._greenlets = services, app, Group()

    def reset_statuses(self) -> None:
        """Record that no add-on is running yet. Call this before the API accepts requests."""
        store = self._services.store
        for spec in registry.specs():
            if spec.reset_status and hooks.load_if_used(store, spec.name):
                store.write(registry.resolve(spec.reset_status))

    def start(self) -> None:
        for spec in registry.specs():
            if spec.supervisor:
                self._greenlets.spawn(self._follow, spec)

    def stop(self) -> None:
        self._greenlets.kill()

    def _follow(self, spec: ServiceSpec) -> None:
        store, changed, access_log = self._services.store, Event(), AccessLog()

        def serve(connection: socket.socket) -> None:
            server.serve_connection(self._app(), connection, spec.name, access_log)

        with closing(Mailbox(lambda _: changed.set())) as mailbox:
            store.subscribe(Topic.ADDONS, mailbox.post)
            while True:
                changed.clear()
                try:
                    if hooks.load_if_used(store, spec.name):
                        registry.resolve(spec.supervisor)(self._services, serve, changed)
                    changed.wait()
                except StoreUnavailable:  # The store has logged the cause.
                    gevent.sleep(RETRY_INTERVAL_S)
