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

    @cast(allow=CONTROLLER)
    def lan_names_changed(self, hosts: tuple[HostName, ...]) -> None:
        """Notify these hosts, and each host that announces names, to call `ConductorAPI.lan_names` again."""

    @cast(allow=CONTROLLER)
    def exposed_changed(self, host: HostName) -> None:
        """Notify `host` to call `ConductorAPI.exposed_after` again."""

    @call(timeout=NORMAL, allow=CONTROLLER, repeatable=True)
    def expose(self, exposed_id: Uuid) -> bool:  # type: ignore[empty-body]
        """Refresh the exposed ports and return whether the host listens on this one. False means that another program
        uses the port. Raises NetworkError for any other failure."""

    @call(timeout=NORMAL, allow=HOST, repeatable=True)
    def exposed_tunnel(self, exposed_id: Uuid) -> Ticket:  # type: ignore[empty-body]
        """Open a tunnel for an exposed port, like `tunnel` but with a separate limit. Raises NotAllowed unless the
        controller assigned the port to the calling host, and InstanceNotFound if the guest is not running here."""
