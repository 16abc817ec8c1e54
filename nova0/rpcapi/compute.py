"""What a compute host can be asked. Every call that touches an instance carries its generation."""

from __future__ import annotations

from nova0.mesh.streams.tickets import Ticket
from nova0.mesh.surface import CONTROLLER, HOST, LONG, NORMAL, SELF, SHORT, Surface, call
from nova0.objects.fields import Count, Generation, Line, Name, PathPart, Seconds, Uuid, Word
from nova0.objects.host import GuestInfo, HeldGuest, HostState
from nova0.objects.instance import Instance
from nova0.objects.network import NetworkPiece


class ComputeAPI(Surface):
    """The compute agent of a host. `uuid` is an instance's; a call for a lower `generation` than the host has seen is
    refused (Stale), so that a late one undoes nothing."""

    topic = "compute"
    served_by = HOST

    @call(timeout=LONG, allow=CONTROLLER)
    def prepare(self, instance: Instance, networks: list[NetworkPiece]) -> GuestInfo:  # type: ignore[empty-body]
        """Fetch the image, make disks, taps and the guest's definition; start nothing. Idempotent.

        `networks`: each whole in one piece; the host asks for those that are left out.
        Progress: {"stage": "image"|"disk"|"network"|"define", "percent": 0..100}.
        Raises Stale, NoSpace, ImageUnusable, NetworkError, DriverError."""

    @call(timeout=NORMAL, allow=CONTROLLER)
    def start(self, uuid: Uuid, generation: Generation) -> GuestInfo:  # type: ignore[empty-body]
        """Start a prepared or stopped guest, with the conductor's permission (`ConductorAPI.may_start`),
        and only within the lease granted. A running guest is left as it is.
        Raises Stale, InstanceNotFound, StartRefused, NetworkError, DriverError."""

    @call(timeout=LONG, allow=CONTROLLER, destructive=True)
    def stop(self, uuid: Uuid, generation: Generation, shutdown_timeout_s: Seconds) -> GuestInfo:  # type: ignore[empty-body]
        """Ask the guest to shut down (again every 10 s); after `shutdown_timeout_s` cut its power.
        0 cuts at once. A stopped guest is left as it is. Raises Stale, InstanceNotFound, DriverError."""

    @call(timeout=LONG, allow=CONTROLLER, destructive=True)
    def reboot(self, uuid: Uuid, generation: Generation, hard: bool) -> GuestInfo:  # type: ignore[empty-body]
        """Soft: through the guest's own shutdown, falling back to hard when it does not answer.
        Hard: power cycle from the present definition; also starts a stopped guest, and ends what a call of a
        lower generation still waits for.
        Raises Stale, InstanceNotFound, DriverError, and for a guest that was off what `start` does."""

    @call(timeout=NORMAL, allow=CONTROLLER, destructive=True)
    def pause(self, uuid: Uuid, generation: Generation) -> GuestInfo:  # type: ignore[empty-body]
        """Freeze its processors. Raises Stale, InstanceNotFound, DriverError, NotSupported."""

    @call(timeout=NORMAL, allow=CONTROLLER)
    def unpause(self, uuid: Uuid, generation: Generation) -> GuestInfo:  # type: ignore[empty-body]
        """Let them run on. Raises Stale, InstanceNotFound, DriverError, NotSupported."""

    @call(timeout=LONG, allow=CONTROLLER, destructive=True)
    def delete(self, uuid: Uuid, generation: Generation) -> None:
        """Remove guest, disks, taps, leases and metadata, and leave a tombstone at `generation`, even
        for an instance this host never met. Idempotent. Raises Stale, DriverError."""

    @call(timeout=SHORT, allow=(CONTROLLER, SELF), repeatable=True)
    def inspect(self, uuid: Uuid) -> GuestInfo | None:
        """The guest as the hypervisor has it now; None when there is none. Raises DriverError."""

    @call(timeout=NORMAL, allow=(CONTROLLER, SELF), repeatable=True)
    def guests(self) -> list[GuestInfo]:  # type: ignore[empty-body]
        """All guests of this cluster on this host. Raises DriverError."""

    @call(timeout=NORMAL, allow=SELF, repeatable=True)
    def held(self) -> list[HeldGuest]:  # type: ignore[empty-body]
        """All guests and unfinished instances here, for people; `kept` names those that the store does not place here
        and that this host keeps in doubt."""

    @call(timeout=LONG, allow=SELF)
    def release(self, uuids: list[Uuid]) -> list[Uuid]:  # type: ignore[empty-body]
        """Remove these of the guests that are kept in doubt, on the word of a person at this machine. Returns
        what is gone. Raises StoreMismatch where the store itself is in doubt, DriverError."""

    @call(timeout=NORMAL, allow=SELF)
    def start_here(self, uuid: Uuid) -> GuestInfo:  # type: ignore[empty-body]
        """Start a stopped guest that ran here before, on the word of a person at this machine; it is reported to the
        controller when that answers. A running guest is left as it is. Raises InstanceNotFound, StartRefused for a
        guest that the cloud does not place here or that never ran here, NetworkError, DriverError."""

    @call(timeout=LONG, allow=SELF)
    def stop_here(self, uuid: Uuid, shutdown_timeout_s: Seconds) -> GuestInfo:  # type: ignore[empty-body]
        """As `stop`, on the word of a person at this machine; it is reported to the controller when that
        answers. Raises InstanceNotFound, DriverError."""

    @call(timeout=NORMAL, allow=(CONTROLLER, SELF), repeatable=True)
    def inventory(self) -> dict[Word, list[Line]]:  # type: ignore[empty-body]
        """Everything of this cluster found on the machine, for leak checks:
        {"guests": [uuid], "disks": [uuid], "taps": [name], "bridges": [name], "leases": [mac],
        "rules": [port id], "metadata": [uuid]}."""

    @call(timeout=SHORT, allow=(CONTROLLER, SELF), repeatable=True)
    def host_state(self) -> HostState:  # type: ignore[empty-body]
        """Capacity and nature, measured now."""

    @call(timeout=LONG, allow=CONTROLLER, repeatable=True)
    def offer_image(self, image_id: PathPart, digest: bytes, peer: Name) -> Ticket:  # type: ignore[empty-body]
        """A ticket for that node to fetch an image from this host, where it lies verified and with that digest.
        Raises ImageUnusable where it does not."""

    @call(timeout=SHORT, allow=CONTROLLER, repeatable=True)
    def console_log(self, uuid: Uuid, most_bytes: Count) -> bytes:  # type: ignore[empty-body]
        """The last `most_bytes` of the guest's serial log. Raises InstanceNotFound, NotSupported."""

    @call(timeout=NORMAL, allow=CONTROLLER)
    def update_metadata(self, instance: Instance) -> None:
        """Replace what the metadata service shows the guest, after its name or properties changed.
        Raises Stale, InstanceNotFound."""
