"""What a compute host can be asked. Every call that touches an instance carries its generation."""

from __future__ import annotations

from nova0.mesh.streams.files import FileOffer
from nova0.mesh.streams.tickets import Ticket
from nova0.mesh.surface import CONTROLLER, HOST, LONG, NORMAL, SELF, SHORT, Surface, call
from nova0.objects.backup import Bitmaps, CaptureStatus, Chunk, DiskFormat, DiskOffer
from nova0.objects.console_log import ConsoleLog, LogBytes
from nova0.objects.devices import FirmwareState
from nova0.objects.diagnostics import Checks, CountersOfGuests, Diagnostics, GuestCounters, HostLoad, HostSpans
from nova0.objects.fields import (
    AddressOrNone,
    Count,
    DiskId,
    Generation,
    HostName,
    Instant,
    Line,
    Name,
    PathPart,
    Seconds,
    Size,
    Uuid,
    Word,
)
from nova0.objects.host import Exits, GuestInfo, HeldGuest, HostState, MigrationMode, MigrationProgress
from nova0.objects.image import ImageRef
from nova0.objects.instance import Instance
from nova0.objects.network.connections import TrackedConnections
from nova0.objects.network.topology import NetworkPiece, Port
from nova0.objects.nodes import Enrolment, NodeInfo
from nova0.objects.recovery import ServerCopies
from nova0.objects.share import Share, ShareSource
from nova0.objects.share_files import Entry, Page, Parts, Paths, RelativePath
from nova0.objects.space import Transfer
from nova0.objects.states import ConsoleKind, MigrationWish, SourceState, TargetOrder, TargetState
from nova0.objects.volume import DeviceName, Mirror, Percent, Volume


class ComputeAPI(Surface):
    """The compute agent of a host. `uuid` is an instance's; a call for a lower `generation` than the host has seen is
    refused (Stale), so that a late one undoes nothing."""

    topic = "compute"
    served_by = HOST

    @call(timeout=LONG, allow=CONTROLLER)
    def prepare(self, instance: Instance, networks: list[NetworkPiece], and_start: bool = False) -> GuestInfo:  # type: ignore[empty-body]
        """Fetch the image and create the guest's disks, taps and definition. Idempotent.

        The guest stays off unless `and_start` is set, which needs service version 8 and has the effect of `start`.
        Each entry in `networks` must be a complete view. The host requests any missing networks. Progress: {"stage":
        "image"|"disk"|"network"|"define", "percent": 0..100}. Raises Stale, NoSpace, ImageUnusable, NetworkError,
        DriverError."""

    @call(timeout=NORMAL, allow=CONTROLLER)
    def start(self, uuid: Uuid, generation: Generation) -> GuestInfo:  # type: ignore[empty-body]
        """Start a prepared, stopped or suspended guest within the lease granted by `ConductorAPI.may_start`. Do nothing
        if the guest is running. Raises Stale, InstanceNotFound, StartRefused, NetworkError, DriverError."""

    @call(timeout=LONG, allow=CONTROLLER, destructive=True)
    def stop(self, uuid: Uuid, generation: Generation, shutdown_timeout_s: Seconds) -> GuestInfo:  # type: ignore[empty-body]
        """Request a guest shutdown every 10 s, and power the guest off after `shutdown_timeout_s` (immediately if 0).
        Do nothing if the guest is stopped. Raises Stale, InstanceNotFound, DriverError."""

    @call(timeout=LONG, allow=CONTROLLER, destructive=True)
    def reboot(self, uuid: Uuid, generation: Generation, hard: bool) -> GuestInfo:  # type: ignore[empty-body]
        """Reboot the guest. A soft reboot shuts it down cleanly, and falls back to a hard reboot if it does not
        respond.

        A hard reboot power-cycles the guest with its current definition, starts it if it is stopped, and interrupts
        waiting calls of older generations. Raises Stale, InstanceNotFound, DriverError, and the errors of `start` if
        the guest was off."""

    @call(timeout=NORMAL, allow=CONTROLLER, destructive=True)
    def pause(self, uuid: Uuid, generation: Generation) -> GuestInfo:  # type: ignore[empty-body]
        """Pause the guest's vCPUs. Raises Stale, InstanceNotFound, DriverError, NotSupported."""

    @call(timeout=NORMAL, allow=CONTROLLER)
    def unpause(self, uuid: Uuid, generation: Generation) -> GuestInfo:  # type: ignore[empty-body]
        """Resume the guest's vCPUs. Raises Stale, InstanceNotFound, DriverError, NotSupported."""

    @call(timeout=LONG, allow=CONTROLLER, destructive=True)
    def suspend(self, uuid: Uuid, generation: Generation) -> GuestInfo:  # type: ignore[empty-body]
        """Save the guest's memory on the host and stop the guest. `start` resumes it. Raises the same errors as
        `pause`."""

    @call(timeout=LONG, allow=CONTROLLER, destructive=True)
    def hand_over(self, uuid: Uuid, generation: Generation, shutdown_timeout_s: Seconds) -> None:
        """Stop the guest, if it exists, like `stop`. Afterwards only the controller can start it, not a local operator,
        because it may be running on another host. Raises Stale, DriverError."""

    @call(timeout=LONG, allow=CONTROLLER, repeatable=True)
    def cache_image(self, image: ImageRef) -> None:
        """Fetch an image with its kernel and ramdisk, reporting progress like `prepare`. Raises NoSpace,
        ImageUnusable."""

    @call(timeout=LONG, allow=CONTROLLER, destructive=True)
    def redefine(self, instance: Instance, networks: list[NetworkPiece]) -> None:
        """Prepare the guest like `prepare`, using a root disk that must already be on this host. A running guest is
        powered off."""

    @call(timeout=LONG, allow=CONTROLLER)
    def export_disk(self, uuid: Uuid, generation: Generation, disk: DiskId, copy: DiskId) -> Word:  # type: ignore[empty-body]
        """Create a standalone copy of the root disk and return its format. A running guest keeps running, and is
        quiesced if its guest agent responds. Raises Stale, InstanceNotFound, NoSpace, DriverError, NotSupported."""

    @call(timeout=LONG, allow=CONTROLLER, repeatable=True)
    def offer_disk(self, uuid: Uuid, copy: DiskId, peer: Name) -> FileOffer:  # type: ignore[empty-body]
        """Allow `peer` to fetch a copy from `export_disk` once. Raises DriverError."""

    @call(timeout=LONG, allow=CONTROLLER)
    def receive_disk(self, instance: Instance, disk_format: Word, offer: FileOffer | None, device: Word = "") -> None:
        """Install a copy as the root disk `instance.disk`, grown to the flavor's size, or as the ephemeral disk
        `device`. Without an offer, use a copy exported on this host. Raises FileIncomplete (a new offer resumes the
        transfer), Stale, NoSpace, ImageUnusable, DriverError."""

    @call(timeout=LONG, allow=CONTROLLER)
    def restore_disk(self, instance: Instance, disk_format: DiskFormat, offer: DiskOffer, device: Word = "") -> None:
        """Do the same as `receive_disk` with a disk of a backup, and write it only once. After FileIncomplete, a new
        offer starts again."""

    @call(timeout=NORMAL, allow=CONTROLLER, repeatable=True)
    def read_firmware_state(self, uuid: Uuid, generation: Generation, disk: DiskId) -> FirmwareState:  # type: ignore[empty-body]
        """Return the UEFI variables and the TPM state that belong to a root disk.
        Raises Stale, InstanceNotFound, DriverError, NotSupported."""

    @call(timeout=NORMAL, allow=CONTROLLER, destructive=True)
    def write_firmware_state(self, uuid: Uuid, generation: Generation, disk: DiskId, state: FirmwareState) -> None:
        """Set the UEFI variables and TPM state of the guest defined with `disk`, unless it has already started on this
        host. Raises Stale, InstanceNotFound, NoSpace, DriverError, NotSupported."""

    @call(timeout=NORMAL, allow=CONTROLLER)
    def link_disk(self, instance: Instance, host: HostName, disk: DiskId) -> None:
        """Link `host`'s `disk` on shared storage as the root disk `instance.disk` on this host (decision 39). Raises
        Stale, ImageUnusable, DriverError."""

    @call(timeout=NORMAL, allow=CONTROLLER, destructive=True)
    def unlink_disk(self, uuid: Uuid, host: HostName, disk: DiskId) -> None:
        """Remove an evacuated host's link to a shared disk, so that it cannot start a guest from the disk. Raises
        DriverError."""

    @call(timeout=LONG, allow=CONTROLLER, destructive=True)
    def drop_disk(self, uuid: Uuid, generation: Generation, disk: DiskId) -> None:
        """Remove a disk or copy and its associated blank disks, and cancel calls of older generations. Never raises
        Stale, because disk IDs are not reused. Raises DriverError."""

    @call(timeout=LONG, allow=CONTROLLER, destructive=True)
    def prepare_incoming(self, instance: Instance, networks: list[NetworkPiece], mode: MigrationMode) -> None:
        """Prepare for an incoming live migration like `prepare`, with an empty or linked root disk (decision 38). Also
        raises NotSupported."""

    @call(timeout=NORMAL, allow=CONTROLLER, repeatable=True)
    def offer_incoming(  # type: ignore[empty-body]
        self, uuid: Uuid, generation: Generation, source: HostName, mode: MigrationMode
    ) -> dict[Word, Ticket]:
        """Allow `source` to send the guest once, and return a ticket for each stream. The guest stays paused until the
        source or `end_incoming` confirms that it is off on the source. Raises Stale, InstanceNotFound."""

    @call(timeout=SHORT, allow=HOST)
    def take_connections(self, uuid: Uuid, port_id: Uuid, connections: TrackedConnections) -> None:
        """Track the connections of an incoming guest. Only the migration's source may call this, once for each port.
        Raises NotAllowed, NetworkError."""

    @call(timeout=NORMAL, allow=CONTROLLER, destructive=True)
    def end_incoming(self, uuid: Uuid, generation: Generation, order: TargetOrder, run: bool) -> TargetState:  # type: ignore[empty-body]
        """Stop receiving a migration and discard an incomplete guest. `order` applies to a guest that has arrived
        completely but has not run yet. Raises Stale, DriverError (also while post-copy is still transferring
        memory)."""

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
        """Start migrating a running or paused guest to `target`, which receives its traffic at `tunnel_address`. The
        migration continues without the controller. Raises Stale, InstanceNotFound, DriverError, NotSupported."""

    @call(timeout=SHORT, allow=CONTROLLER, repeatable=True)
    def watch_outgoing(self, uuid: Uuid, generation: Generation, wish: MigrationWish) -> MigrationProgress:  # type: ignore[empty-body]
        """Wait up to half a second for the outgoing migration to end, and return its progress."""

    @call(timeout=NORMAL, allow=CONTROLLER, destructive=True)
    def end_outgoing(self, uuid: Uuid, generation: Generation, run: bool) -> SourceState:  # type: ignore[empty-body]
        """Stop any outgoing migration of an older generation. If the guest is still here, this host owns it again, and
        unpauses it if `run` is set. Raises Stale, DriverError."""

    @call(timeout=NORMAL, allow=CONTROLLER)
    def attach_interface(self, uuid: Uuid, generation: Generation, port_id: Uuid) -> None:
        """Attach a port to the guest, if the database assigns it to the server (`ConductorAPI.instance`). Raises Stale,
        InstanceNotFound, NetworkError, DriverError, NotSupported."""

    @call(timeout=NORMAL, allow=CONTROLLER, destructive=True)
    def detach_interface(self, uuid: Uuid, generation: Generation, port: Port) -> None:
        """Detach a port, and remove its tap even if the guest does not release the device. Raises the same errors as
        `attach_interface`."""

    @call(timeout=LONG, allow=CONTROLLER, destructive=True)
    def change_cdrom(self, uuid: Uuid, generation: Generation) -> None:
        """Update the guest's CD drive to match the database (`ConductorAPI.instance`). In a running guest, only the
        medium changes. Raises Stale, InstanceNotFound, NoSpace, ImageUnusable, DriverError, NotSupported."""

    @call(timeout=LONG, allow=CONTROLLER, destructive=True)
    def change_volumes(self, uuid: Uuid, generation: Generation) -> None:
        """Attach and detach volumes to match the database (`ConductorAPI.instance`), and verify that a running guest
        releases each detached volume. Raises Stale, InstanceNotFound, VolumeError, DriverError, NotSupported."""

    @call(timeout=NORMAL, allow=CONTROLLER, destructive=True)
    def mirror_volume(self, uuid: Uuid, generation: Generation, mirror: Mirror) -> Percent:  # type: ignore[empty-body]
        """Start mirroring a volume, or return the progress, which is 100 only when the mirror is complete. Mirroring
        continues until `change_volumes` is called with a later generation. Raises the same errors as `change_volumes`,
        and DriverError if the mirror has failed."""

    @call(timeout=LONG, allow=CONTROLLER, destructive=True)
    def pivot_volume(self, uuid: Uuid, generation: Generation, attachment_id: Uuid) -> None:
        """Pause the guest and switch its disk to the completed mirror on this attachment. `change_volumes` then resumes
        the guest if the database agrees, and otherwise powers it off. Raises the same errors as `mirror_volume`."""

    @call(timeout=NORMAL, allow=CONTROLLER)
    def extend_root_disk(self, uuid: Uuid, disk: DiskId, size_gb: Count) -> None:
        """Enlarge a local root disk in place. A disk never shrinks, so a late call is harmless. Raises
        InstanceNotFound, NoSpace, DriverError, NotSupported."""

    @call(timeout=NORMAL, allow=CONTROLLER)
    def extend_volume(self, uuid: Uuid, attachment_id: Uuid, size_gb: Count) -> None:
        """Notify a running guest that the attached volume has grown. Other guests see the new size when they start.
        Raises DriverError, NotSupported."""

    @call(timeout=NORMAL, allow=CONTROLLER)
    def freeze(self, uuid: Uuid, generation: Generation) -> bool:  # type: ignore[empty-body]
        """Freeze the guest's file systems through its guest agent, and return whether that succeeded. The freeze lasts
        until `thaw`, or for at most one minute. Raises the same errors as `pause`."""

    @call(timeout=NORMAL, allow=CONTROLLER)
    def thaw(self, uuid: Uuid) -> bool:  # type: ignore[empty-body]
        """Thaw the guest's file systems, and return whether they are known to have stayed frozen until now. Raises
        DriverError."""

    @call(timeout=NORMAL, allow=CONTROLLER)
    def set_admin_password(self, uuid: Uuid, generation: Generation, password: Name) -> None:
        """Set the password of the image's os_admin_user, or root, through the guest agent. Raises the same errors as
        `pause`."""

    @call(timeout=NORMAL, allow=CONTROLLER, destructive=True)
    def trigger_crash_dump(self, uuid: Uuid, generation: Generation) -> None:
        """Send the guest a non-maskable interrupt. Raises the same errors as `pause`."""

    @call(timeout=SHORT, allow=CONTROLLER, repeatable=True)
    def spans(self, request_id: Word) -> HostSpans:  # type: ignore[empty-body]
        """Return the trace spans that this process still has for an API request."""

    @call(timeout=SHORT, allow=CONTROLLER, repeatable=True)
    def diagnostics(self, uuid: Uuid) -> Diagnostics:  # type: ignore[empty-body]
        """Return the guest's diagnostic counters. Raises InstanceNotFound, DriverError, NotSupported."""

    @call(timeout=NORMAL, allow=CONTROLLER, repeatable=True)
    def counters(self) -> CountersOfGuests:  # type: ignore[empty-body]
        """Return the counters of all guests that are not powered off. Raises DriverError, NotSupported."""

    @call(timeout=SHORT, allow=CONTROLLER, repeatable=True)
    def host_counters(self) -> GuestCounters:  # type: ignore[empty-body]
        """Return the counters of the whole machine, with the file system of its state directory."""

    @call(timeout=SHORT, allow=CONTROLLER, repeatable=True)
    def measure_load(self) -> HostLoad:  # type: ignore[empty-body]
        """Measure the CPU and memory use of the host and of its guests for one second. Raises DriverError."""

    @call(timeout=NORMAL, allow=CONTROLLER, repeatable=True)
    def doctor(self) -> Checks:  # type: ignore[empty-body]
        """Run the checks of `nova0 doctor` on this host and return the results."""

    @call(timeout=LONG, allow=CONTROLLER, destructive=True)
    def delete(self, uuid: Uuid, generation: Generation) -> None:
        """Remove the guest and its disks, taps, leases and metadata. Leave a tombstone at `generation`, even if the
        instance is unknown on this host. Idempotent. Raises Stale, DriverError."""

    @call(timeout=SHORT, allow=(CONTROLLER, SELF), repeatable=True)
    def inspect(self, uuid: Uuid) -> GuestInfo | None:
        """Return the guest's current state from the hypervisor, or None if the guest does not exist. Raises
        DriverError."""

    @call(timeout=NORMAL, allow=(CONTROLLER, SELF), repeatable=True)
    def guests(self) -> list[GuestInfo]:  # type: ignore[empty-body]
        """List this cluster's guests on this host. Raises DriverError."""

    @call(timeout=NORMAL, allow=SELF, repeatable=True)
    def held(self) -> list[HeldGuest]:  # type: ignore[empty-body]
        """List all guests and partly created instances on this host, for display. `kept` identifies orphaned guests,
        which the database does not assign to this host and which are not deleted automatically."""

    @call(timeout=LONG, allow=SELF)
    def release(self, uuids: list[Uuid]) -> list[Uuid]:  # type: ignore[empty-body]
        """Remove the given orphaned guests at a local operator's request, and return those that were removed. Raises
        StoreMismatch if the database is not trusted, DriverError."""

    @call(timeout=SHORT, allow=SELF, repeatable=True)
    def nodes(self) -> list[NodeInfo]:  # type: ignore[empty-body]
        """List this agent's bare-metal nodes, without their credentials. Raises NotSupported."""

    @call(timeout=LONG, allow=SELF, repeatable=True)
    def add_node(self, enrolment: Enrolment) -> NodeInfo:  # type: ignore[empty-body]
        """Enrol a bare-metal node, or update its settings. The machine is only read. Raises DriverError,
        NotSupported."""

    @call(timeout=LONG, allow=SELF)
    def remove_node(self, name: PathPart, force: bool) -> None:
        """Forget a bare-metal node. Without `force` it must be available. Raises DriverError, NotSupported."""

    @call(timeout=LONG, allow=SELF)
    def wipe_node(self, name: PathPart) -> NodeInfo:  # type: ignore[empty-body]
        """Start to erase the disks of a bare-metal node that has no server. Raises DriverError, NotSupported."""

    @call(timeout=NORMAL, allow=SELF)
    def start_here(self, uuid: Uuid) -> GuestInfo:  # type: ignore[empty-body]
        """Start a stopped guest at a local operator's request, and report that when the controller is reachable. Do
        nothing if the guest is running. Raises InstanceNotFound, NetworkError, DriverError, and StartRefused if the
        guest is not assigned to this host, never ran here or is being migrated."""

    @call(timeout=LONG, allow=SELF)
    def stop_here(self, uuid: Uuid, shutdown_timeout_s: Seconds) -> GuestInfo:  # type: ignore[empty-body]
        """Stop a guest like `stop` at a local operator's request, and report that when the controller is reachable.
        Raises InstanceNotFound, DriverError."""

    @call(timeout=LONG, allow=SELF)
    def reboot_here(self, uuid: Uuid, shutdown_timeout_s: Seconds) -> GuestInfo:  # type: ignore[empty-body]
        """Run `stop_here` and then `start_here`. A timeout of 0 power-cycles the guest. A guest that `start_here` would
        refuse is not stopped."""

    @call(timeout=NORMAL, allow=(CONTROLLER, SELF), repeatable=True)
    def inventory(self) -> dict[Word, list[Line]]:  # type: ignore[empty-body]
        """List this cluster's resources on the host, for leak checks: {"guests": [uuid], "disks": [uuid], "taps":
        [name], "bridges": [name], "leases": [mac], "rules": [port id], "metadata": [uuid]}."""

    @call(timeout=SHORT, allow=(CONTROLLER, SELF), repeatable=True)
    def host_state(self) -> HostState:  # type: ignore[empty-body]
        """Measure and return the host's capacity and capabilities."""

    @call(timeout=SHORT, allow=HOST, repeatable=True)
    def vote(self) -> None:
        """Vote for the calling host, which cannot reach the controller and counts this host towards its majority
        (decision 39)."""

    @call(timeout=NORMAL, allow=SELF, repeatable=True)
    def suspend_self_fencing(self) -> None:
        """Return once the controller relies on no self-fencing of this host, until its agent restarts. Raises
        ControllerUnavailable."""

    @call(timeout=SHORT, allow=CONTROLLER, repeatable=True)
    def refresh_fences(self) -> None:
        """Fetch `ConductorAPI.fence_state`, and return when it is on disk. Raises DriverError."""

    @call(timeout=SHORT, allow=HOST, repeatable=True)
    def last_fence(self) -> Instant | None:
        """Return the calling host's latest fence, 0 if it has had none, or None if this host has no list of fences."""

    @call(timeout=SHORT, allow=CONTROLLER, repeatable=True)
    def since_vote(self, host: HostName) -> Seconds:  # type: ignore[empty-body]
        """Return the number of seconds for which this host has definitely not voted for `host`."""

    @call(timeout=LONG, allow=CONTROLLER, repeatable=True)
    def offer_image(self, image_id: PathPart, digest: bytes, peer: Name) -> Ticket:  # type: ignore[empty-body]
        """Return a ticket that lets `peer` fetch a cached image. Raises ImageUnusable unless this host has a verified
        copy with that digest."""

    @call(timeout=SHORT, allow=(CONTROLLER, SELF), repeatable=True)
    def console_log(self, uuid: Uuid, most_bytes: Count) -> bytes:  # type: ignore[empty-body]
        """Return the last `most_bytes` bytes of the guest's serial log. Raises InstanceNotFound, NotSupported."""

    @call(timeout=NORMAL, allow=(CONTROLLER, SELF), repeatable=True)
    def read_log(self, uuid: Uuid, max_bytes: LogBytes, lines: Count | None, with_times: bool) -> ConsoleLog:  # type: ignore[empty-body]
        """Return at most the last `lines` lines and `max_bytes` bytes of the guest's console log, and whether there was
        more. Only a container has times. Raises InstanceNotFound, NotSupported."""

    @call(timeout=SHORT, allow=CONTROLLER, repeatable=True)
    def console_kinds(self, uuid: Uuid) -> list[ConsoleKind]:  # type: ignore[empty-body]
        """List the guest's console types. Raises InstanceNotFound, DriverError, NotSupported."""

    @call(timeout=NORMAL, allow=CONTROLLER)
    def open_console(self, uuid: Uuid, kind: ConsoleKind, project_id: Name) -> Ticket:  # type: ignore[empty-body]
        """Return a stream ticket for the guest's VNC (RFB) or serial console. The session counts towards the project's
        limit. Raises NotRunning, TooManyConsoles and the errors of `console_kinds`."""

    @call(timeout=NORMAL, allow=SELF)
    def open_console_here(self, uuid: Uuid, kind: ConsoleKind) -> Line:  # type: ignore[empty-body]
        """Open a console for a local operator. Return the path of a UNIX socket that accepts one connection from the
        user that runs the host process."""

    @call(timeout=NORMAL, allow=(CONTROLLER, SELF), repeatable=True)
    def screenshot(self, uuid: Uuid, project_id: Name) -> bytes:  # type: ignore[empty-body]
        """Return a PNG screenshot of the guest. Raises the same errors as `open_console`."""

    @call(timeout=NORMAL, allow=CONTROLLER)
    def update_metadata(self, instance: Instance) -> None:
        """Update the guest's data in the metadata service after its name or properties change. Raises Stale,
        InstanceNotFound."""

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
        """Resume a guest that `begin_capture` paused. If this call is too late, the guest has already resumed and the
        capture fails."""

    @call(timeout=NORMAL, allow=CONTROLLER, repeatable=True)
    def capture_status(self, capture_id: Uuid) -> CaptureStatus:  # type: ignore[empty-body]
        """Wait up to a second for the capture of a server or a volume. Raises the error that made it fail."""

    @call(timeout=NORMAL, allow=CONTROLLER, repeatable=True)
    def read_capture(self, capture_id: Uuid, device: DeviceName, offset: Size) -> Chunk:  # type: ignore[empty-body]
        """Return the next extents of a finished capture."""

    @call(timeout=NORMAL, allow=CONTROLLER, repeatable=True)
    def end_capture(self, capture_id: Uuid) -> None:
        """Cancel a capture and delete its files. That also happens after five minutes without a call."""

    @call(timeout=NORMAL, allow=CONTROLLER, repeatable=True)
    def snapshot_names(self, uuid: Uuid, generation: Generation) -> list[Name]:  # type: ignore[empty-body]
        """List the snapshots of the server's local disks. `GuestSpec.local_disks` derives these names from an ID."""

    @call(timeout=LONG, allow=CONTROLLER)
    def create_snapshot(  # type: ignore[empty-body]
        self, uuid: Uuid, generation: Generation, disk: DiskId, snapshot: DiskId, hold: bool
    ) -> FirmwareState:
        """Take a snapshot of the server's local disks, and return its firmware state. With `hold`, the guest stays
        paused until `end_hold`, for a minute at most. Raises Stale, NoSpace, DriverError, NotSupported."""

    @call(timeout=NORMAL, allow=CONTROLLER)
    def end_hold(self, uuid: Uuid, generation: Generation) -> bool:  # type: ignore[empty-body]
        """Resume a guest that `create_snapshot` has paused. Return False if it was no longer paused."""

    @call(timeout=LONG, allow=CONTROLLER, destructive=True)
    def restore_snapshot(
        self, uuid: Uuid, generation: Generation, disk: DiskId, disks: dict[DeviceName, DiskId]
    ) -> None:
        """Return each device to the named snapshot, after `hand_over`. Raises Stale, NoSpace, DriverError."""

    @call(timeout=LONG, allow=CONTROLLER, destructive=True)
    def delete_snapshot(self, uuid: Uuid, generation: Generation, snapshot: DiskId) -> None:
        """Delete a snapshot from all local disks. A missing snapshot is not an error. Never raises Stale."""

    @call(timeout=LONG, allow=CONTROLLER)
    def export_snapshot(self, uuid: Uuid, generation: Generation, name: DiskId) -> None:
        """Make a copy of one disk's snapshot, which `offer_disk` and `drop_disk` know by the same name."""

    @call(timeout=LONG, allow=CONTROLLER)
    def receive_snapshot(self, instance: Instance, device: DeviceName, name: DiskId, offer: FileOffer) -> None:
        """Fetch an exported snapshot of a server that is moving here. Raises the same errors as `receive_disk`."""

    @call(timeout=NORMAL, allow=CONTROLLER, repeatable=True)
    def check_restore_space(
        self, uuid: Uuid, disks: dict[DeviceName, DiskId], reverts: list[tuple[Volume, Uuid]]
    ) -> None:
        """Raise NoSpace unless this host can return these disks and volumes to the given snapshots."""

    @call(timeout=NORMAL, allow=CONTROLLER, repeatable=True)
    def measure_disks(self, uuid: Uuid, is_live: bool) -> list[Transfer]:  # type: ignore[empty-body]
        """Return what a move of the server's snapshots and local disks sends, in that order. Raise NoSpace if this
        host cannot store the temporary copies."""

    @call(timeout=NORMAL, allow=CONTROLLER, repeatable=True)
    def measure_volume(self, volume: Volume, is_mirrored: bool) -> Transfer:  # type: ignore[empty-body]
        """Return what a move of the volume sends. Raise NoSpace if this host cannot store the temporary copy."""

    @call(timeout=NORMAL, allow=CONTROLLER, repeatable=True)
    def check_move_space(self, transfers: list[Transfer]) -> None:
        """Raise NoSpace unless this host can receive the transfers one after another."""

    @call(timeout=NORMAL, allow=CONTROLLER, repeatable=True)
    def check_share(self, share: Share) -> Line:  # type: ignore[empty-body]
        """Return the real path of a directory, the path of a character device or the full ID of a USB device. Raises
        DriverError if the host does not have it or does not share it."""

    @call(timeout=NORMAL, allow=CONTROLLER, repeatable=True)
    def find_share(self, share: Share, create: bool) -> ShareSource:  # type: ignore[empty-body]
        """Describe the path of a new share, which may be a directory, a regular file or missing. With `create`, a
        missing path becomes a directory. Raises DriverError if the host does not share the path."""

    @call(timeout=LONG, allow=CONTROLLER, repeatable=True)
    def list_share(self, share: Share, after: RelativePath | None) -> Page:  # type: ignore[empty-body]
        """Return the files of a shared directory that follow a path. This and the next calls follow no link, and raise
        DriverError or NoSpace."""

    @call(timeout=LONG, allow=CONTROLLER, repeatable=True)
    def read_share(self, share: Share, paths: Paths, start: Size) -> Parts:  # type: ignore[empty-body]
        """Return up to 2 MiB of the first few files. Only the first file begins at `start`, and may be incomplete."""

    @call(timeout=LONG, allow=CONTROLLER, repeatable=True)
    def share_has_files(self, share: Share) -> bool:  # type: ignore[empty-body]
        """Return False if a shared directory is missing or empty."""

    @call(timeout=LONG, allow=CONTROLLER, repeatable=True)
    def begin_share_restore(self, share: Share, size: Size) -> None:
        """Create a shared directory if it is missing, and a hidden directory for `size` bytes of files in it."""

    @call(timeout=LONG, allow=CONTROLLER)
    def write_share(self, share: Share, parts: Parts) -> Size:  # type: ignore[empty-body]
        """Write into the hidden directory, and return the number of extended attributes that were refused."""

    @call(timeout=LONG, allow=CONTROLLER, destructive=True)
    def end_share_restore(self, share: Share, top: Entry | None, replace: bool) -> Line:  # type: ignore[empty-body]
        """Move the new files into the share, which gets the attributes of `top`. Without `top`, delete them. With
        `replace`, earlier files move to a hidden directory, whose name is returned."""

    @call(timeout=SHORT, allow=CONTROLLER, repeatable=True)
    def keep_failure(self, uuid: Uuid, exits: Exits) -> None:
        """Report the failure that a stopped guest had on its previous host, until the guest is started or stopped."""

    @call(timeout=SHORT, allow=CONTROLLER, repeatable=True)
    def share_warnings(self, uuid: Uuid) -> list[Line]:  # type: ignore[empty-body]
        """Return a sentence for each shared directory that does not behave in a container as it does on the host.
        Raises InstanceNotFound, DriverError."""
