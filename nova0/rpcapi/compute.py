"""What a compute host can be asked. Every call that touches an instance carries its generation."""

from __future__ import annotations

from nova0.mesh.streams.files import FileOffer
from nova0.mesh.streams.tickets import Ticket
from nova0.mesh.surface import CONTROLLER, HOST, LONG, NORMAL, SELF, SHORT, Surface, call
from nova0.objects.backup import Bitmaps, CaptureStatus, Chunk
from nova0.objects.devices import FirmwareState
from nova0.objects.diagnostics import Checks, CountersOfGuests, Diagnostics, HostSpans
from nova0.objects.fields import (
    AddressOrNone,
    Count,
    DiskId,
    Generation,
    HostName,
    Line,
    Name,
    PathPart,
    Seconds,
    Size,
    Uuid,
    Word,
)
from nova0.objects.host import GuestInfo, HeldGuest, HostState, MigrationMode, MigrationProgress
from nova0.objects.image import ImageRef
from nova0.objects.instance import Instance
from nova0.objects.network import NetworkPiece, Port
from nova0.objects.network.connections import TrackedConnections
from nova0.objects.recovery import ServerCopies
from nova0.objects.states import ConsoleKind, MigrationWish, SourceState, TargetOrder, TargetState
from nova0.objects.volume import DeviceName, Mirror, Percent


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
        """Start a prepared, stopped or suspended guest, with the conductor's permission (`ConductorAPI.may_start`),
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
    def suspend(self, uuid: Uuid, generation: Generation) -> GuestInfo:  # type: ignore[empty-body]
        """Save its memory on the host and stop it; `start` resumes. Raises as `pause`."""

    @call(timeout=LONG, allow=CONTROLLER, destructive=True)
    def hand_over(self, uuid: Uuid, generation: Generation, shutdown_timeout_s: Seconds) -> None:
        """As `stop`, where there is a guest. From then on only the controller starts it, no person at the host: it may
        run elsewhere. Raises Stale, DriverError."""

    @call(timeout=LONG, allow=CONTROLLER, repeatable=True)
    def cache_image(self, image: ImageRef) -> None:
        """Fetch an image with its kernel and ramdisk. Progress as `prepare`. Raises NoSpace, ImageUnusable."""

    @call(timeout=LONG, allow=CONTROLLER, destructive=True)
    def redefine(self, instance: Instance, networks: list[NetworkPiece]) -> None:
        """As `prepare`, around a root disk that must be here. A guest that runs loses its power."""

    @call(timeout=LONG, allow=CONTROLLER)
    def export_disk(self, uuid: Uuid, generation: Generation, disk: DiskId, copy: DiskId) -> Word:  # type: ignore[empty-body]
        """Make a copy of the root disk that needs no base image; returns its format. A running guest runs on, and is
        quiesced where its agent answers. Raises Stale, InstanceNotFound, NoSpace, DriverError, NotSupported."""

    @call(timeout=LONG, allow=CONTROLLER, repeatable=True)
    def offer_disk(self, uuid: Uuid, copy: DiskId, peer: Name) -> FileOffer:  # type: ignore[empty-body]
        """Let that host fetch such a copy, once. Raises DriverError."""

    @call(timeout=LONG, allow=CONTROLLER)
    def receive_disk(self, instance: Instance, disk_format: Word, offer: FileOffer | None, device: Word = "") -> None:
        """Make a copy the root disk `instance.disk`, grown to its flavor, or the ephemeral disk `device` beside it.
        Without an offer it is one that was exported here.
        Raises FileIncomplete (a new offer goes on from there), Stale, NoSpace, ImageUnusable, DriverError."""

    @call(timeout=NORMAL, allow=CONTROLLER, repeatable=True)
    def read_firmware_state(self, uuid: Uuid, generation: Generation, disk: DiskId) -> FirmwareState:  # type: ignore[empty-body]
        """Return the UEFI variables and the TPM state that belong to a root disk.
        Raises Stale, InstanceNotFound, DriverError, NotSupported."""

    @call(timeout=NORMAL, allow=CONTROLLER, destructive=True)
    def write_firmware_state(self, uuid: Uuid, generation: Generation, disk: DiskId, state: FirmwareState) -> None:
        """Give that state to the guest that is defined with `disk`, unless it has already started here.
        Raises Stale, InstanceNotFound, NoSpace, DriverError, NotSupported."""

    @call(timeout=NORMAL, allow=CONTROLLER)
    def link_disk(self, instance: Instance, host: HostName, disk: DiskId) -> None:
        """Make the `disk` that `host` has on shared storage the root disk `instance.disk` here, too (decision 39).
        Raises Stale, ImageUnusable, DriverError."""

    @call(timeout=NORMAL, allow=CONTROLLER, destructive=True)
    def unlink_disk(self, uuid: Uuid, host: HostName, disk: DiskId) -> None:
        """Take that disk from a host that was evacuated, so that it can start no guest on it. Raises DriverError."""

    @call(timeout=LONG, allow=CONTROLLER, destructive=True)
    def drop_disk(self, uuid: Uuid, generation: Generation, disk: DiskId) -> None:
        """Remove that disk or copy with the blank ones beside it, and end what calls of lower generations still do.
        Never Stale: ids of disks are not used again. Raises DriverError."""

    @call(timeout=LONG, allow=CONTROLLER, destructive=True)
    def prepare_incoming(self, instance: Instance, networks: list[NetworkPiece], mode: MigrationMode) -> None:
        """As `prepare`, with a root disk that is empty or was linked: for a guest that is to come by live migration
        (decision 38). Raises also NotSupported."""

    @call(timeout=NORMAL, allow=CONTROLLER, repeatable=True)
    def offer_incoming(  # type: ignore[empty-body]
        self, uuid: Uuid, generation: Generation, source: HostName, mode: MigrationMode
    ) -> dict[Word, Ticket]:
        """Let that host send the guest, once: a ticket for each stream. It is held paused until the source or
        `end_incoming` says that it is off there. Raises Stale, InstanceNotFound."""

    @call(timeout=SHORT, allow=HOST)
    def take_connections(self, uuid: Uuid, port_id: Uuid, connections: TrackedConnections) -> None:
        """Track the connections of an incoming guest. Only the migration's source may call this, once for each port.
        Raises NotAllowed, NetworkError."""

    @call(timeout=NORMAL, allow=CONTROLLER, destructive=True)
    def end_incoming(self, uuid: Uuid, generation: Generation, order: TargetOrder, run: bool) -> TargetState:  # type: ignore[empty-body]
        """Take nothing more. A guest that has not come whole is discarded; `order` is for one that has, and has not run
        yet. Raises Stale; DriverError, also while memory still comes by post-copy."""

    @call(timeout=NORMAL, allow=CONTROLLER, destructive=True)
    def begin_outgoing(
        self,
        uuid: Uuid,
        generation: Generation,
        target: HostName,
        tunnel_address: AddressOrNone,
        tickets: dict[Word, Ticket],
        mode: MigrationMode,
    ) -> None:
        """Begin to send a running or paused guest to that host, which takes its frames at `tunnel_address`. It goes on
        without the controller. Raises Stale, InstanceNotFound, DriverError, NotSupported."""

    @call(timeout=SHORT, allow=CONTROLLER, repeatable=True)
    def watch_outgoing(self, uuid: Uuid, generation: Generation, wish: MigrationWish) -> MigrationProgress:  # type: ignore[empty-body]
        """How far that is, at its end or after half a second."""

    @call(timeout=NORMAL, allow=CONTROLLER, destructive=True)
    def end_outgoing(self, uuid: Uuid, generation: Generation, run: bool) -> SourceState:  # type: ignore[empty-body]
        """Send nothing more of a lower generation. A guest that is still here is this host's again, and with `run` is
        unpaused. Raises Stale, DriverError."""

    @call(timeout=NORMAL, allow=CONTROLLER)
    def attach_interface(self, uuid: Uuid, generation: Generation, port_id: Uuid) -> None:
        """Give the guest that port, if the store says that it is the server's (`ConductorAPI.instance`).
        Raises Stale, InstanceNotFound, NetworkError, DriverError, NotSupported."""

    @call(timeout=NORMAL, allow=CONTROLLER, destructive=True)
    def detach_interface(self, uuid: Uuid, generation: Generation, port: Port) -> None:
        """Take it away; its tap is gone also where the guest does not let go. Raises as `attach_interface`."""

    @call(timeout=LONG, allow=CONTROLLER, destructive=True)
    def change_cdrom(self, uuid: Uuid, generation: Generation) -> None:
        """Make its CD drive what the store says (`ConductorAPI.instance`). Of a guest that runs only the CD changes.
        Raises Stale, InstanceNotFound, NoSpace, ImageUnusable, DriverError, NotSupported."""

    @call(timeout=LONG, allow=CONTROLLER, destructive=True)
    def change_volumes(self, uuid: Uuid, generation: Generation) -> None:
        """Give the guest the volumes that the store says (`ConductorAPI.instance`), and no others. One that runs is
        seen to let go of each. Raises Stale, InstanceNotFound, VolumeError, DriverError, NotSupported."""

    @call(timeout=NORMAL, allow=CONTROLLER, destructive=True)
    def mirror_volume(self, uuid: Uuid, generation: Generation, mirror: Mirror) -> Percent:  # type: ignore[empty-body]
        """Begin it, or say how far it is: 100 only once it is whole. It lasts until `change_volumes` at a later
        generation. Raises as that does; DriverError for one that has failed."""

    @call(timeout=LONG, allow=CONTROLLER, destructive=True)
    def pivot_volume(self, uuid: Uuid, generation: Generation, attachment_id: Uuid) -> None:
        """Pause the guest, and give it the whole mirror on that attachment for its disk. `change_volumes` lets it go
        on if the store agrees, and else cuts its power. Raises as `mirror_volume`."""

    @call(timeout=NORMAL, allow=CONTROLLER)
    def extend_volume(self, uuid: Uuid, attachment_id: Uuid, size_gb: Count) -> None:
        """Tell a guest that runs with that attachment of the size to which its pool has grown the volume. Any other
        finds it at its start. Raises DriverError, NotSupported."""

    @call(timeout=NORMAL, allow=CONTROLLER)
    def freeze(self, uuid: Uuid, generation: Generation) -> bool:  # type: ignore[empty-body]
        """Whether its guest agent holds its file systems still: until `thaw`, and for a minute at most. Raises as
        `pause`."""

    @call(timeout=NORMAL, allow=CONTROLLER)
    def thaw(self, uuid: Uuid) -> bool:  # type: ignore[empty-body]
        """Whether the freeze is known to have lasted until now. Raises DriverError."""

    @call(timeout=NORMAL, allow=CONTROLLER)
    def set_admin_password(self, uuid: Uuid, generation: Generation, password: Name) -> None:
        """By the guest agent, for the image's os_admin_user or root. Raises as `pause`."""

    @call(timeout=NORMAL, allow=CONTROLLER, destructive=True)
    def trigger_crash_dump(self, uuid: Uuid, generation: Generation) -> None:
        """Send the guest a non-maskable interrupt. Raises as `pause`."""

    @call(timeout=SHORT, allow=CONTROLLER, repeatable=True)
    def spans(self, request_id: Word) -> HostSpans:  # type: ignore[empty-body]
        """What this process did for that request of the API, as far as it still knows."""

    @call(timeout=SHORT, allow=CONTROLLER, repeatable=True)
    def diagnostics(self, uuid: Uuid) -> Diagnostics:  # type: ignore[empty-body]
        """The guest's counters. Raises InstanceNotFound, DriverError, NotSupported."""

    @call(timeout=NORMAL, allow=CONTROLLER, repeatable=True)
    def counters(self) -> CountersOfGuests:  # type: ignore[empty-body]
        """Of all guests that are not off. Raises DriverError, NotSupported."""

    @call(timeout=NORMAL, allow=CONTROLLER, repeatable=True)
    def doctor(self) -> Checks:  # type: ignore[empty-body]
        """What `nova0 doctor` finds on this machine now."""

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
        guest that the cloud does not place here or that never ran here or is being moved,
        NetworkError, DriverError."""

    @call(timeout=LONG, allow=SELF)
    def stop_here(self, uuid: Uuid, shutdown_timeout_s: Seconds) -> GuestInfo:  # type: ignore[empty-body]
        """As `stop`, on the word of a person at this machine; it is reported to the controller when that
        answers. Raises InstanceNotFound, DriverError."""

    @call(timeout=LONG, allow=SELF)
    def reboot_here(self, uuid: Uuid, shutdown_timeout_s: Seconds) -> GuestInfo:  # type: ignore[empty-body]
        """`stop_here` and `start_here` as one; with 0 a power cycle. What `start_here` refuses is not stopped."""

    @call(timeout=NORMAL, allow=(CONTROLLER, SELF), repeatable=True)
    def inventory(self) -> dict[Word, list[Line]]:  # type: ignore[empty-body]
        """Everything of this cluster found on the machine, for leak checks:
        {"guests": [uuid], "disks": [uuid], "taps": [name], "bridges": [name], "leases": [mac],
        "rules": [port id], "metadata": [uuid]}."""

    @call(timeout=SHORT, allow=(CONTROLLER, SELF), repeatable=True)
    def host_state(self) -> HostState:  # type: ignore[empty-body]
        """Capacity and nature, measured now."""

    @call(timeout=SHORT, allow=HOST, repeatable=True)
    def vote(self) -> None:
        """The calling host gets no answer from the controller, and counts this one for its majority (decision 39)."""

    @call(timeout=SHORT, allow=CONTROLLER, repeatable=True)
    def since_vote(self, host: HostName) -> Seconds:  # type: ignore[empty-body]
        """For how long it is certain that this one has not voted for that host."""

    @call(timeout=LONG, allow=CONTROLLER, repeatable=True)
    def offer_image(self, image_id: PathPart, digest: bytes, peer: Name) -> Ticket:  # type: ignore[empty-body]
        """A ticket for that node to fetch an image from this host, where it lies verified and with that digest.
        Raises ImageUnusable where it does not."""

    @call(timeout=SHORT, allow=(CONTROLLER, SELF), repeatable=True)
    def console_log(self, uuid: Uuid, most_bytes: Count) -> bytes:  # type: ignore[empty-body]
        """The last `most_bytes` of the guest's serial log. Raises InstanceNotFound, NotSupported."""

    @call(timeout=SHORT, allow=CONTROLLER, repeatable=True)
    def console_kinds(self, uuid: Uuid) -> list[ConsoleKind]:  # type: ignore[empty-body]
        """The consoles that the guest has. Raises InstanceNotFound, DriverError, NotSupported."""

    @call(timeout=NORMAL, allow=CONTROLLER)
    def open_console(self, uuid: Uuid, kind: ConsoleKind, project_id: Name) -> Ticket:  # type: ignore[empty-body]
        """A ticket for a stream with the bytes of its screen (RFB) or its serial port, counted for that project.
        Raises as `console_kinds`, and NotRunning, TooManyConsoles."""

    @call(timeout=NORMAL, allow=SELF)
    def open_console_here(self, uuid: Uuid, kind: ConsoleKind) -> Line:  # type: ignore[empty-body]
        """The same for a person at this machine: the path of a UNIX socket that takes one connection of the host
        process's own user."""

    @call(timeout=NORMAL, allow=(CONTROLLER, SELF), repeatable=True)
    def screenshot(self, uuid: Uuid, project_id: Name) -> bytes:  # type: ignore[empty-body]
        """Its screen as a PNG. Raises as `open_console`."""

    @call(timeout=NORMAL, allow=CONTROLLER)
    def update_metadata(self, instance: Instance) -> None:
        """Replace what the metadata service shows the guest, after its name or properties changed.
        Raises Stale, InstanceNotFound."""

    @call(timeout=SHORT, allow=CONTROLLER, repeatable=True)
    def has_seen_newer_store(self) -> bool:  # type: ignore[empty-body]
        """Return whether this host refuses destructive calls until `nova0 store accept`."""

    @call(timeout=NORMAL, allow=CONTROLLER, repeatable=True)
    def server_copies(self, after: Uuid | None) -> ServerCopies:  # type: ignore[empty-body]
        """Return the next page of this host's guests with their records. An empty page ends the list."""

    @call(timeout=LONG, allow=CONTROLLER, repeatable=True)
    def begin_capture(  # type: ignore[empty-body]
        self, uuid: Uuid, disk: DiskId, capture_id: Uuid, bitmaps: Bitmaps, hold: bool
    ) -> FirmwareState:
        """Start a point-in-time copy of the server's root and ephemeral disks, and return its firmware state.

        With `hold`, the guest stays paused until `resume_capture`, so that its volumes can be captured at the same
        instant. Raises CaptureInterrupted, InstanceNotFound, NoSpace, DriverError, NotSupported."""

    @call(timeout=SHORT, allow=CONTROLLER, repeatable=True)
    def resume_capture(self, capture_id: Uuid) -> None:
        """Let a held guest continue. If this comes too late, the guest has continued and the capture fails."""

    @call(timeout=NORMAL, allow=CONTROLLER, repeatable=True)
    def capture_status(self, capture_id: Uuid) -> CaptureStatus:  # type: ignore[empty-body]
        """Wait up to a second for the capture of a server or a volume. Raises the error that made it fail."""

    @call(timeout=NORMAL, allow=CONTROLLER, repeatable=True)
    def read_capture(self, capture_id: Uuid, device: DeviceName, offset: Size) -> Chunk:  # type: ignore[empty-body]
        """Return the next extents of a finished capture."""

    @call(timeout=NORMAL, allow=CONTROLLER, repeatable=True)
    def end_capture(self, capture_id: Uuid) -> None:
        """Cancel a capture and delete its files. That also happens after five minutes without a call."""
