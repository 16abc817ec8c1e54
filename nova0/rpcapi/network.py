"""What a host can be asked to do with its networks, and how it learns that they changed."""

from __future__ import annotations

from nova0.mesh.streams.tickets import Ticket
from nova0.mesh.surface import CONTROLLER, HOST, NORMAL, Surface, call, cast
from nova0.objects.fields import Generation, HostName, Ipv4, Line, PathPart, PortNumber, Uuid
from nova0.objects.network.topology import NetworkView


class NetworkAPI(Surface):
    """The network agent of a host. `ip` is a guest's address on that network."""

    topic = "network"
    served_by = HOST

    @cast(allow=CONTROLLER)
    def changed(self, network_id: Uuid, revision: Generation) -> None:
        """Announce a network change. Hosts with an older revision call `ConductorAPI.networks_after` again."""

    @cast(allow=CONTROLLER)
    def router_changed(self, router_id: Uuid, candidates: tuple[HostName, ...]) -> None:
        """Announce a router change. Hosts that run the router or are candidates for its external address fetch it
        again."""

    @call(timeout=NORMAL, allow=CONTROLLER, repeatable=True)
    def apply(self, view: NetworkView) -> None:
        """Configure the network on the host to match this view, unless a newer view is already applied. Raises
        NetworkError."""

    @cast(allow=CONTROLLER)
    def vpns_changed(self, host: HostName) -> None:
        """Notify `host` to call `ConductorAPI.vpns` again."""

    @cast(allow=CONTROLLER)
    def underlay_changed(self) -> None:
        """Notify the hosts that encrypt their tunnels to call `ConductorAPI.underlay_peers` again."""

    @call(timeout=NORMAL, allow=CONTROLLER, repeatable=True)
    def connect(self, network_id: Uuid, ip: Ipv4, port: PortNumber) -> Line:  # type: ignore[empty-body]
        """Test a guest's TCP port and return the first line received, such as an SSH banner."""

    @call(timeout=NORMAL, allow=CONTROLLER, repeatable=True)
    def tunnel(self, network_id: Uuid, ip: Ipv4, port: PortNumber, project_id: PathPart) -> Ticket:  # type: ignore[empty-body]
        """Connect to a TCP port of a guest on this host, and return a stream ticket for the connection. The stream ends
        when the guest stops, or after one idle hour. Raises NetworkError, and Busy if the host has too many tunnels or
        `project_id` already uses as many as remain free."""
