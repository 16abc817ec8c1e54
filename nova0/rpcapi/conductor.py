"""What hosts ask of the controller, and report to it."""

from __future__ import annotations

from typing import Annotated

from msgspec import Meta

from nova0.mesh.surface import CONTROLLER, HOST, LONG, NORMAL, SHORT, Surface, call, cast
from nova0.objects.diagnostics import Nics
from nova0.objects.fields import Base64, Count, Generation, HostName, Ipv4, Line, PageMark, Uuid
from nova0.objects.host import (
    MOST_LOCAL_ACTIONS,
    MOST_VOTERS,
    MOST_VPNS,
    GuestInfo,
    HostState,
    LocalAction,
    SelfFence,
    UnassignedGuest,
    UnderlayPeer,
    VpnState,
    VpnView,
)
from nova0.objects.instance import Instance
from nova0.objects.network import NetworkPieces
from nova0.objects.network.exposed import ExposedPorts
from nova0.objects.network.routers import RouterViews
from nova0.objects.states import PowerState
from nova0.objects.volume import Connection, HostCertificate, PublicKey

MOST_PASSWORD = 2048  # characters of an encrypted password in base64: enough for RSA of 8192 bits
MOST_GUESTS = 20_000  # of one host; ten thousand are tried (tests/unit/host/test_scale.py)


class ConductorAPI(Surface):
    """The conductor, as hosts see it. Every answer is about the calling host, by its certificate. Calls that
    write raise ControllerUnavailable while the store takes nothing."""

    topic = "conductor"
    served_by = CONTROLLER

    @call(timeout=SHORT, allow=HOST, repeatable=True)
    def may_start(self, uuid: Uuid, generation: Generation) -> Annotated[Count, "milliseconds"]:  # type: ignore[empty-body]
        """Permission to start this instance, valid for the milliseconds returned. The host starts its clock before it
        sends this call, so a slow answer can only shorten the time. Raises StartRefused, Stale."""

    @call(timeout=NORMAL, allow=HOST, repeatable=True)
    def volume_connection(self, uuid: Uuid, attachment_id: Uuid) -> Connection:  # type: ignore[empty-body]
        """The calling host's way to a volume of a server that is placed on it, or migrates to it live. No other host
        has one by then, but the other end of that migration. Raises InstanceNotFound, VolumeError."""

    @call(timeout=NORMAL, allow=HOST, repeatable=True)
    def report(self, state: HostState) -> None:
        """The calling host's capacity, at its start and whenever it changes."""

    @call(timeout=NORMAL, allow=HOST, repeatable=True)
    def certify(self, public_key: PublicKey) -> HostCertificate:  # type: ignore[empty-body]
        """A certificate for NBD in TLS, in the calling host's name and no other."""

    @call(timeout=SHORT, allow=HOST, repeatable=True)
    def renew_lease(self, promise: SelfFence) -> Annotated[tuple[HostName, ...], Meta(max_length=MOST_VOTERS)]:  # type: ignore[empty-body]
        """The calling host holds to this promise, and to no earlier one. Returns the voters for its next."""

    @call(timeout=SHORT, allow=HOST, repeatable=True)
    def instance(self, uuid: Uuid) -> Instance:  # type: ignore[empty-body]
        """That instance as it is now. Raises InstanceNotFound unless it is placed on the calling host."""

    @call(timeout=SHORT, allow=HOST, repeatable=True)
    def password_posted(self, uuid: Uuid, encrypted: Base64) -> Base64:  # type: ignore[empty-body]
        """A guest left its encrypted password. Returns the one that is kept: the first stays until its user clears it.
        Raises as `instance`, BadArguments."""

    @call(timeout=SHORT, allow=HOST, repeatable=True)
    def report_bandwidth(self, uuid: Uuid, nics: Nics) -> None:
        """The counters of a guest's interfaces; ignored unless it is placed on the calling host."""

    @call(timeout=NORMAL, allow=HOST, repeatable=True)
    def instances_after(self, number: int) -> list[Instance]:  # type: ignore[empty-body]
        """Some of the instances the store places on the calling host, for its start and its audits: those that
        follow this `Instance.number`, in order; 0 for the first, none when there are no more. Their ports come
        without rules, which come with `networks_after`."""

    @call(timeout=NORMAL, allow=HOST, repeatable=True)
    def reconcile_guests(  # type: ignore[empty-body]
        self, guests: Annotated[list[GuestInfo], Meta(max_length=MOST_GUESTS)]
    ) -> list[UnassignedGuest]:
        """Report all guests that the calling host holds; returns those that the store does not place there, with why
        and at which generation. The controller takes up what differs (power states), and asks the host to delete
        each of these by a call of its own; the answer alone lets a host remove no more than a few."""

    @call(timeout=NORMAL, allow=HOST, repeatable=True)
    def replay(self, uuid: Uuid, actions: Annotated[list[LocalAction], Meta(max_length=MOST_LOCAL_ACTIONS)]) -> None:
        """What persons did to a guest at the calling host becomes actions of its server, each once. Ignored unless it
        is placed there."""

    @call(timeout=NORMAL, allow=HOST, repeatable=True)
    def networks_after(self, after: PageMark) -> NetworkPieces:  # type: ignore[empty-body]
        """Some of the views of all networks with a port on the calling host: "" for the first, then as each answer
        says. All of them are the whole desired state."""

    @call(timeout=NORMAL, allow=HOST, repeatable=True)
    def routers_after(self, after: Uuid | None) -> RouterViews:  # type: ignore[empty-body]
        """Some of the routers that the calling host must run: None for the first, then as each answer says."""

    @call(timeout=SHORT, allow=HOST, repeatable=True)
    def report_lease(self, port_id: Uuid, address: Ipv4) -> Line:  # type: ignore[empty-body]
        """The DHCP server of a physical network gave this address to a port that is bound to the calling host.
        Returns why the port can't have it; "" where it has it now."""

    @call(timeout=SHORT, allow=HOST, repeatable=True)
    def exposed_after(self, after: Uuid | None) -> ExposedPorts:  # type: ignore[empty-body]
        """Some of the exposed ports that the calling host listens on, or whose servers it has: None for the first,
        then as each answer says."""

    @call(timeout=LONG, allow=HOST, repeatable=True)
    def host_leaves(self) -> list[Uuid]:  # type: ignore[empty-body]
        """The calling host leaves the cluster for good and removes its guests as soon as this is answered: its
        servers end in ERROR with a fault that says so, and it is forgotten. Asked again it goes on where it was.
        Returns the uuids of those servers. Raises NotAllowed for the controller's own machine, Busy while a
        guest migrates live from or to it."""

    @call(timeout=NORMAL, allow=HOST, repeatable=True)
    def vpns(self) -> Annotated[list[VpnView], Meta(max_length=MOST_VPNS)]:  # type: ignore[empty-body]
        """All VPN servers that the calling host must run."""

    @call(timeout=NORMAL, allow=HOST, repeatable=True)
    def report_vpns(self, states: Annotated[list[VpnState], Meta(max_length=MOST_VPNS)]) -> None:
        """What became of them; those of other hosts are ignored."""

    @call(timeout=NORMAL, allow=HOST, repeatable=True)
    def underlay_peers(self) -> list[UnderlayPeer]:  # type: ignore[empty-body]
        """The hosts that encrypt their tunnels and are not evicted, as each reported itself."""

    @cast(allow=HOST)
    def power_changed(self, uuid: Uuid, generation: Generation, power_state: PowerState, reason: Line = "") -> None:
        """A guest changed by itself (shut down inside, crashed, paused for `reason`). Lost ones are caught by
        `reconcile_guests`."""
