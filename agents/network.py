"""The network agent: carries the networks of this machine's servers.

It is notified that something changed and asks the store for the whole desired state; how a network is carried
is in nova0/host/network.
"""

from __future__ import annotations

from nova0.host.compute.compute_host import ComputeHost
from nova0.host.exposure.tunnels import Tunnels
from nova0.mesh.streams.tickets import Ticket
from nova0.mesh.surface import every
from nova0.objects.network.topology import NetworkView
from nova0.rpcapi.network import NetworkAPI


class NetworkAgent(NetworkAPI):
    def __init__(self, machine: ComputeHost) -> None:
        self.networks = machine.networks
        self.topic_parts = self._features = machine.features
        self.tunnels = Tunnels(machine.bus, self.networks.socket, machine.guests.wait_until_off_at)
        machine.bus.on_gap(self.missed)

    def changed(self, network_id: str, revision: int) -> None:
        applied = self.networks.carried().get(network_id)
        if applied is not None and applied < revision:
            self.networks.refresh_soon()

    def router_changed(self, router_id: str, candidates: tuple[str, ...]) -> None:
        if self.networks.host in candidates or router_id in self.networks.driver.routers():
            self.networks.refresh_soon(only_routers=True)

    def apply(self, view: NetworkView) -> None:
        self.networks.apply(view)

    def vpns_changed(self, host: str) -> None:
        if host == self.networks.host:
            self.networks.vpns_wanted = True
            self.networks.refresh_soon()

    def underlay_changed(self) -> None:
        if self.networks.driver.underlay is not None:
            self.audit()

    def connect(self, network_id: str, ip: str, port: int) -> str:
        return self.networks.connect(network_id, ip, port)

    def tunnel(self, network_id: str, ip: str, port: int, project_id: str) -> Ticket:
        return self.tunnels.open(network_id, ip, port, project_id)

    def missed(self, topic: str, publisher: str) -> None:
        """Casts were lost: what changed is in the store."""
        if topic.partition("@")[0] == self.topic:
            self.audit()

    @every(30)
    def audit(self) -> None:
        """Compare with the store, whatever was or was not received."""
        self.networks.peers_wanted = self.networks.vpns_wanted = True
        self.networks.refresh_soon()
        for feature in self._features:
            feature.refresh_soon()
