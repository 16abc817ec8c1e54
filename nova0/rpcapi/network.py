"""What a host can be asked to do with its networks, and how it learns that they changed."""

from __future__ import annotations

from nova0.mesh.streams.tickets import Ticket
from nova0.mesh.surface import CONTROLLER, HOST, NORMAL, Surface, call, cast
from nova0.objects.fields import Generation, HostName, Ipv4, Line, PathPart, PortNumber, Uuid
from nova0.objects.network import NetworkView


class NetworkAPI(Surface):
    """The network agent of a host. `ip` is a guest's address on that network."""

    topic = "network"
    served_by = HOST

    @cast(allow=CONTROLLER)
    def changed(self, network_id: Uuid, revision: Generation) -> None:
        """Something of this network changed: whoever carries it with a lower revision asks
        `ConductorAPI.networks_after` again."""

    @cast(allow=CONTROLLER)
    def router_changed(self, router_id: Uuid, candidates: tuple[HostName, ...]) -> None:
        """Something of this router changed: whoever runs it, or may hold its external address, asks again."""

    @call(timeout=NORMAL, allow=CONTROLLER, repeatable=True)
    def apply(self, view: NetworkView) -> None:
        """Make the host carry exactly this view (unless a newer one is applied). Raises NetworkError."""

    @cast(allow=CONTROLLER)
    def vpns_changed(self, host: HostName) -> None:
        """That host asks `ConductorAPI.vpns` again."""

    @cast(allow=CONTROLLER)
    def underlay_changed(self) -> None:
        """Whoever encrypts its tunnels asks `ConductorAPI.underlay_peers` again."""

    @call(timeout=NORMAL, allow=CONTROLLER, repeatable=True)
    def connect(self, network_id: Uuid, ip: Ipv4, port: PortNumber) -> Line:  # type: ignore[empty-body]
        """Prove that a TCP port of a guest answers; returns the first line it says (ssh banner)."""

    @call(timeout=NORMAL, allow=CONTROLLER, repeatable=True)
    def tunnel(self, network_id: Uuid, ip: Ipv4, port: PortNumber, project_id: PathPart) -> Ticket:  # type: ignore[empty-body]
        """Connect to a TCP port of a guest on this host. The ticket opens a stream of its bytes, which ends when the
        guest does, or after an hour without any. Raises NetworkError, and Busy where the host has too many, or as many
        for `project_id` as it leaves to others."""

    @cast(allow=CONTROLLER)
    def exposed_changed(self, host: HostName) -> None:
        """That host is to ask `ConductorAPI.exposed_after` again."""

    @call(timeout=NORMAL, allow=CONTROLLER, repeatable=True)
    def expose(self, exposed_id: Uuid) -> bool:  # type: ignore[empty-body]
        """Ask for the exposed ports now; whether this one is listened on. False: another program has the port. Raises
        NetworkError where there is another reason."""

    @call(timeout=NORMAL, allow=HOST, repeatable=True)
    def exposed_tunnel(self, exposed_id: Uuid) -> Ticket:  # type: ignore[empty-body]
        """As `tunnel`, for the one host that the controller names as listening for this exposed port, and counted
        apart from those. Raises NotAllowed for any other, InstanceNotFound where the guest does not run here."""
