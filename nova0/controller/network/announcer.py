"""Notifies the hosts of changed networks and routers."""

from __future__ import annotations

import logging
from functools import partial

import gevent
from gevent.event import Event

from nova0.controller.db.base_table import placeholders
from nova0.controller.db.network_tables import NetworkRow
from nova0.controller.db.store import Store, Topic
from nova0.controller.network.facade import affected_networks
from nova0.controller.network.routing import changes as routers
from nova0.controller.network.views import count_ports
from nova0.mesh.bus import Bus
from nova0.rpcapi.network import NetworkAPI
from nova0.system.threads import Mailbox

log = logging.getLogger(__name__)
GATHER_S = 0.05  # The changes of this interval are cast together.
# After each cast, every host of a network fetches all its ports. Casts for new servers therefore keep a distance that
# grows with the network, up to a second. Other changes, such as those of security groups, never wait for that.
PAUSE_PER_PORT_S, MAX_COUNTED_PORTS = 0.001, 1000


class ChangeAnnouncer:
    """Merges the changes of networks and routers, and casts them from one greenlet."""

    def __init__(self, store: Store, bus: Bus) -> None:
        self._store, self._bus = store, bus
        self._waiting: set[str] = set()
        self._servers: set[str] = set()
        self._grown: set[str] = set()  # These networks have new servers that were not announced yet.
        self._paused: set[str] = set()
        self._routers: set[str] = set()
        self._mailboxes = {
            Topic.NETWORKS: Mailbox(lambda id: self.changed([id] if id else [])),
            Topic.ROUTERS: Mailbox(self._router_changed),
        }
        self._wakeup = Event()
        self._greenlet: gevent.Greenlet | None = None

    def changed(self, network_ids: list[str]) -> None:
        self._waiting.update(network_ids)
        if self._waiting:
            self._wakeup.set()

    def ports_changed(self, server: str) -> None:
        """Announce the networks that a server's ports affect. They are looked up once for all waiting servers."""
        self._servers.add(server)
        self._wakeup.set()

    def _router_changed(self, router_id: str | None) -> None:
        if router_id:
            self._routers.add(router_id)
            self._wakeup.set()

    def start(self) -> None:
        for topic, mailbox in self._mailboxes.items():
            self._store.subscribe(topic, mailbox.post)
        self._greenlet = gevent.spawn(self._run)

    def stop(self) -> None:
        if self._greenlet is not None:
            self._greenlet.kill()
        for mailbox in self._mailboxes.values():
            mailbox.close()

    def _run(self) -> None:
        while True:
            self._wakeup.wait()
            gevent.sleep(GATHER_S)
            self._wakeup.clear()
            ids, router_ids, self._waiting, self._routers = self._waiting, self._routers, set(), set()
            servers, self._servers = self._servers, set()
            try:
                with self._bus.tasks.run("announce changed networks"):
                    for router_id in router_ids:
                        ids.update(self._cast_router(router_id))
                    self._cast_changes(ids | self._take_grown(servers))
            except Exception:
                log.exception("notifying hosts of changed networks failed; they will notice at their next audit")

    def _cast_router(self, id: str) -> list[str]:
        """Announce a router, and return its networks, which have changed with it."""
        candidates, network_ids = self._store.read(lambda: (routers.candidates_of(id), routers.networks_of(id)))
        self._bus.stub(NetworkAPI).router_changed(id, candidates)
        return network_ids

    def _take_grown(self, servers: set[str]) -> set[str]:
        """Return the networks whose new servers are announced now, and begin the pause of each."""
        if servers:
            self._grown.update(self._store.read(lambda: affected_networks(*servers)))
        due = self._grown - self._paused
        sizes = self._store.read(lambda: {id: count_ports(id, MAX_COUNTED_PORTS) for id in due}) if due else {}
        self._grown -= due
        self._paused |= due
        for network_id, ports in sizes.items():
            gevent.spawn_later(ports * PAUSE_PER_PORT_S, self._end_pause, network_id)
        return due

    def _end_pause(self, network_id: str) -> None:
        self._paused.discard(network_id)
        if network_id in self._grown:
            self._wakeup.set()

    def _cast_changes(self, ids: set[str]) -> None:
        query = partial(NetworkRow.where, f"id IN {placeholders(len(ids))}", *ids, names=("id", "revision"))
        revisions = {row.id: row.revision for row in self._store.read(query)} if ids else {}
        for network_id in ids:
            self._bus.stub(NetworkAPI).changed(network_id, revisions.get(network_id, 0))
