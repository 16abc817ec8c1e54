"""Where others find this node, and that they hear of it when that changes."""

from __future__ import annotations

from typing import TYPE_CHECKING

import gevent

from nova0.mesh.calls.server import CallServer
from nova0.mesh.casts.pubsub import PubSub
from nova0.mesh.liveness.liveness import Liveness
from nova0.mesh.membership.peer_finder import PeerFinder
from nova0.mesh.membership.roster import Roster
from nova0.mesh.membership.this_node import ThisNode
from nova0.mesh.streams.sockets import StreamSockets
from nova0.mesh.transport.listeners import Listeners

if TYPE_CHECKING:
    from nova0.mesh.membership.discovery import Discovery


class Presence:
    """`driven`: the parts that read the sockets of `listeners`."""

    def __init__(
        self,
        this: ThisNode,
        roster: Roster,
        listeners: Listeners,
        driven: tuple[CallServer, PubSub, StreamSockets],
        peer_finder: PeerFinder,
        liveness: Liveness,
    ) -> None:
        self._this, self._roster, self._listeners, self._driven = this, roster, listeners, driven
        self._peer_finder, self._liveness = peer_finder, liveness
        self._discovery: Discovery | None = None

    def announce(self) -> None:
        """What this node says of itself is another."""
        self._this.serial += 1
        self._peer_finder.write_info()
        self._liveness.topology.choose_anew()
        self._liveness.heartbeats.send(with_info=True)

    # by mDNS

    def discover(self) -> None:
        if self._this.settings.mdns:
            from nova0.mesh.membership.discovery import Discovery  # 60 ms of imports, only where mDNS is wanted

            self._discovery = Discovery(
                self._this, self._roster, lambda moved: gevent.spawn(self._discover_anew, moved)
            )
            self._discovery.start()

    def hide(self) -> None:
        if self._discovery is not None:
            self._discovery.stop()
            self._discovery = None

    def _discover_anew(self, before: Discovery) -> None:
        before.stop()
        if self._this.running and self._discovery is before:
            self.discover()

    # under another key

    def listen_anew(self) -> list[int]:
        """New ports at which the present key listens, beside the ones there are. Returns those before."""
        self._peer_finder.look_again()  # other processes' node information may hold under this key that did not before
        before = self._listeners.move(self._this.identity.pair)
        self.announce()
        self._touched()
        if self._discovery is not None:
            gevent.spawn(self._discover_anew, self._discovery)
        return before

    def close_listeners(self, before: list[int]) -> None:
        """Those for the key before, with their connections."""
        self._listeners.close(before)
        self._touched()

    def _touched(self) -> None:
        """The sockets were used past those who drive them."""
        for part in self._driven:
            part.check_events()
