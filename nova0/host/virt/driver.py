"""The contract of a virt driver. One conformance suite (tests/unit/virt/driver_contract.py) holds every driver.

All methods may block (drivers go through `native.offload` themselves) and are idempotent: asked again
after success they answer the same and change nothing. uuids are instance uuids. A driver touches only
guests that carry this cluster's id. Errors: those of `objects.errors`, with the host's name.
"""

from __future__ import annotations

import secrets
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable
from contextlib import AbstractContextManager, nullcontext
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, ClassVar

from nova0.drivers.findings import OK, Finding, Look, refusal
from nova0.host.disk import file_server, ownership
from nova0.host.disk.ownership import Owner
from nova0.host.virt import compat
from nova0.host.virt.clones import GuestClones
from nova0.host.virt.consoles import GuestConsoles
from nova0.host.virt.live_migration import LiveMigration
from nova0.host.virt.snapshots import DiskSnapshots
from nova0.host.virt.volumes import GuestVolumes
from nova0.objects.backup import Bitmaps
from nova0.objects.capabilities import Capabilities
from nova0.objects.console_log import ConsoleLog
from nova0.objects.devices import FirmwareState
from nova0.objects.diagnostics import Diagnostics, GuestCounters
from nova0.objects.errors import DriverError, NotSupported
from nova0.objects.host import Exits, HostState, Trouble
from nova0.objects.image import ImageRef
from nova0.objects.instance import BlankDisk, GuestSpec, Instance
from nova0.objects.network.topology import Port
from nova0.objects.states import PowerState
from nova0.system import free_space
from nova0.system.packages import local_name
from nova0.trace import spans

if TYPE_CHECKING:
    from nova0.host.virt.baremetal.nodes import Nodes
else:  # A type checker would accept every name of a module that has a __getattr__.
    __getattr__ = compat.DRIVER_ALIASES

# what a request's path shows of a driver: the methods that a request can cause, and that ask the hypervisor
_RECORDED = frozenset(
    [
        "define",
        "start",
        "shut_down",
        "cut_power",
        "reset",
        "pause",
        "unpause",
        "suspend",
        "export_disk",
        "abort_export",
        "grow_disk",
        "check_shared_disk",
        "attach_interface",
        "detach_interface",
        "set_password",
        "inject_nmi",
        "remove",
        "find",
    ]
)

KEPT_DISKS = "kept-*.qcow2"


def disk_name(disk: str) -> str:
    """The file of the disk with that id, in its guest's directory."""
    return f"disk-{disk}.qcow2" if disk else "disk.qcow2"


def kept_name() -> str:
    """Return a new name for a former disk that contains snapshots."""
    return KEPT_DISKS.replace("*", secrets.token_hex(8))


def config_drive_name(disk: str) -> str:
    """That of the config drive that belongs to it."""
    return disk_name(disk).replace(".qcow2", ".config")


def nvram_name(disk: str) -> str:
    """Return the name of the file with the UEFI variables that belong to a disk."""
    return disk_name(disk).replace(".qcow2", ".nvram")


@dataclass(frozen=True, kw_only=True)
class GuestDisks:
    """Files a guest is made of, already on this host. Paths; None where not wanted."""

    directory: Path  # instances/<uuid>
    base: Path | None  # verified image under the disk it boots from; None: it has no image, or that disk is there
    base_format: str  # one of the driver's `formats`
    kernel: Path | None = None
    ramdisk: Path | None = None
    config_drive: Path | None = None
    cdrom: Path | None = None  # the ISO in `Instance.drive`: read-only, and raw whatever its bytes say
    blank: bool = False  # its root disk is to be made empty, where it is not there
    shared: Path | None = None  # the folder on shared storage that has its root disk, which needs no base then
    volumes: dict[str, Path] = field(default_factory=dict)  # by attachment: the socket, which is there at each start
    # A slow `define` calls this regularly. It raises Stale once the server is being deleted.
    check: Callable[[], None] = field(default=lambda: None, compare=False, repr=False)

    def of(self, instance: Instance, blank: BlankDisk) -> Path:
        """The file of that swap or ephemeral disk."""
        return self.directory / disk_name(blank.beside(instance.disk))

    def root(self, instance: Instance) -> Path:
        """The file of its root disk."""
        return (self.shared or self.directory) / disk_name(instance.disk)


@dataclass(frozen=True, kw_only=True)
class Found:
    """A guest as the hypervisor has it."""

    uuid: str
    power_state: PowerState
    generation: int = 0
    reason: str = ""  # why it does not run though nobody here stopped it, in words for people
    disk_error: bool = False  # paused since a disk of its failed: goes on with `unpause` once that works again
    no_space: bool = False  # it failed since it found no room
    waits_for_disk: bool = False  # The driver has paused it for a disk, and resumes it without `unpause`.
    exits: Exits = field(default_factory=Exits)  # Its `failure` is a health issue, unless a stop was requested.


@dataclass(frozen=True, kw_only=True)
class GuestEvent:
    """Something a guest did by itself. kind: started, stopped, paused, resumed, crashed.

    `by_guest` is True only if the guest's operating system has powered it off, and not a signal or its host.
    """

    uuid: str
    kind: str
    by_guest: bool = False


class Driver(ABC):
    """Found by its entry point of the group `nova0.drivers`. Class data, `check` and `diagnose` are asked also where it
    can't run: import foreign libraries in the functions that use them.

    - `name`: that of its entry point.
    - `formats`: of disk images that its guests boot from, in Glance's words; with iso they have CD drives.
    - `capabilities`: its kind of guest, port and volume, and its optional operations. If it is None, the operations
      are inferred from the methods that the class overrides.
    - `export_format`: of the copies of disks that it makes and takes.
    - `network_driver`: linux or none: what its guests need, where the option of that name is auto.
    - `packages`: the programs it runs, each with its Debian package.
    - `guest_options`: GROUP.OPTION of those without whose present values its guests would not be found again.
    - `simulated`: its guests have a state and nothing runs.
    """

    name: ClassVar[str] = ""
    formats: ClassVar[tuple[str, ...]] = ("raw", "qcow2")
    capabilities: ClassVar[Capabilities | None] = None
    export_format: ClassVar[str] = "qcow2"
    network_driver: ClassVar[str] = "linux"
    packages: ClassVar[dict[str, str]] = {}
    guest_options: ClassVar[tuple[str, ...]] = ()
    simulated: ClassVar[bool] = False
    lacks_smbios: ClassVar[bool] = False  # cloud-init in its guests finds only a config drive.
    listener = compat.ListenerAttribute()

    def __init_subclass__(cls) -> None:
        super().__init_subclass__()
        for name in _RECORDED.intersection(vars(cls)):
            setattr(cls, name, spans.recorded("hypervisor")(vars(cls)[name]))

    def __init__(
        self, host: str, cluster_id: str, state_dir: Path, *, address: str = "", tunnel_address: str = ""
    ) -> None:
        """`address`: where other machines reach this host; `tunnel_address`: its end of tunnels, "" without any.
        Touches nothing yet."""
        self.host, self.cluster_id, self.state_dir = host, cluster_id, state_dir
        self.address, self.tunnel_address = address, tunnel_address
        self.on_event: Callable[[GuestEvent], None] = lambda event: None  # called in the loop; must not block
        self.on_capacity: Callable[[], None] = lambda: None  # It reports `host_state` at once, and may block.

    def parts(self) -> list[Driver]:
        """Return the drivers that do the work. There are several only if `compute_driver` lists several."""
        return [self]

    def for_server(self, spec: GuestSpec) -> Driver:
        """Return the one of `parts` that runs this server."""
        return self

    def check(self) -> None:
        """Raises DriverError, with the remedy at its end, where `open` would fail. Asked before `open`; changes
        nothing."""
        for program, package in self.packages.items():
            if Look(self.state_dir).program(program) is None:
                raise DriverError(f"{self.host}: {program} was not found: install {local_name(package)}")

    def diagnose(self, look: Look) -> list[Finding]:
        """What `nova0 doctor` shows of this machine for the driver. Asked before `open`; changes nothing."""
        findings = look.programs(self.packages, f"the {self.name} driver")
        if all(finding.level == OK for finding in findings):
            try:
                self.check()
                findings.append(Finding(f"{self.name} driver", OK, "can run here"))
            except DriverError as error:
                findings.append(refusal(f"{self.name} driver", error.message))
        return findings

    def needs_files(self) -> bool:
        """Whether base images and config drives must be there before `define`; only simulated guests do without."""
        return True

    def keeps_guests(self) -> bool:
        """Whether guests outlive this process; only simulated ones may not."""
        return True

    def owner(self) -> Owner:
        """Whose guests' files must be: the user the hypervisor runs them as. For an open driver."""
        return ownership.ours()

    @abstractmethod
    def open(self) -> list[str]:
        """Connect, start what must run. Returns notes for people ("KVM does not answer; emulating")."""

    @abstractmethod
    def close(self) -> None:
        """Disconnect; guests run on."""

    @abstractmethod
    def host_state(self) -> HostState: ...

    @abstractmethod
    def define(self, instance: Instance, disks: GuestDisks) -> None:
        """Make disks and definition; not started. An existing guest of the same uuid that does not run
        is defined again, one that runs is left alone. A disk that is there stays as it is."""

    @abstractmethod
    def start(self, uuid: str) -> None:
        """A suspended guest goes on where it was. Raises InstanceNotFound if not defined."""

    @abstractmethod
    def shut_down(self, uuid: str) -> None:
        """Ask the guest (ACPI); returns at once."""

    @abstractmethod
    def cut_power(self, uuid: str) -> None: ...

    @abstractmethod
    def reset(self, uuid: str) -> None:
        """Hard reboot: power off if running, start again."""

    def pause(self, uuid: str) -> None:
        raise NotSupported(f"{self.host}: the {self.name} driver cannot pause a server")

    def unpause(self, uuid: str) -> None:
        raise NotSupported(f"{self.host}: the {self.name} driver cannot unpause a server")

    def suspend(self, uuid: str) -> None:
        """Save its memory and stop it: found as SUSPENDED until `start` or `cut_power`."""
        raise NotSupported(f"{self.host}: the {self.name} driver cannot suspend a server")

    def export_disk(self, instance: Instance, disk: Path, target: Path, check: Callable[[], None]) -> None:
        """Write its root disk as it is at this moment into `target`, an empty file of `owner`. `check` is called now
        and then; what it raises ends the copy."""
        raise NotSupported(f"{self.host}: the {self.name} driver cannot copy a server's disk")

    def copy_bytes(self, instance: Instance, disk: Path) -> int:
        """Estimate the bytes that `export_disk` writes. The guest may be running."""
        return file_server.call(free_space.allocated, disk)

    def prepare_image(self, image: ImageRef, file: Path) -> None:  # noqa: B027
        """Do the slow work for a downloaded image now, so that `define` is quick. A rebuilt guest is still running."""

    def create_root_volume(self, image: ImageRef, archive: Path, target: Path, size_gb: int) -> None:
        """Write a raw disk with the files of a container image, from which a volume is then filled.

        Only a driver that declares Operation.CONTAINER_ROOT_VOLUMES has this. Raise ImageUnusable or NoSpace.
        """
        raise NotSupported(f"{self.host}: the {self.name} driver cannot write a container image to a volume")

    def prepare_copy(
        self, instance: Instance, disks: list[Path], check: Callable[[], None]
    ) -> AbstractContextManager[None]:
        """Return a context that surrounds the pause of a guest and its `capture_disks` or `DiskSnapshots.create`.

        A driver can copy data when the context is entered, while the guest still runs. An error of `check` stops that.
        """
        return nullcontext()

    def capture_disks(
        self,
        instance: Instance,
        targets: dict[Path, Path],
        bitmaps: Bitmaps,
        started: Callable[[], None],
        check: Callable[[], None],
    ) -> bool:
        """Copy each disk into its target, and call `started` once later writes no longer affect the copies.

        Return True if only the blocks in the bitmap `bitmaps.since` were copied. By default, whole disks are.
        """
        for disk, target in targets.items():
            self.export_disk(instance, disk, target, check)
        started()
        return False

    def drop_bitmaps(self, uuid: str, disks: list[Path], names: list[str]) -> None:
        """Delete dirty bitmaps that `capture_disks` has created. Missing ones are ignored."""
        return

    def abort_export(self, uuid: str) -> None:  # noqa: B027  (for most the end of the call is the end of the copy)
        """End what an export that was cut short has left going on in the hypervisor."""

    def grow_disk(self, copy: Path, size_gb: int) -> None:
        """Check a copy that any host exported, and grow it to that size (0: as it is)."""
        raise NotSupported(f"{self.host}: the {self.name} driver cannot import a server's disk")

    def unpack_root(self, instance: Instance, archive: Iterable[bytes], size: int) -> bool:
        """Create the root disk `instance.disk` from the bytes of an exported copy, without storing that copy.

        Return False without reading them if the driver needs the copy as a file."""
        return False

    def extend_root_disk(self, uuid: str, disk: Path, size_gb: int) -> None:
        """Enlarge a root disk in place, unless it is already that large. A running guest sees the new size."""
        raise NotSupported(f"{self.host}: the {self.name} driver cannot extend a root disk")

    def check_shared_disk(self, disk: Path) -> None:
        """One that another host has made, and may be writing to. Raises ImageUnusable, OSError."""
        if not self.simulated:
            raise NotSupported(f"{self.host}: the {self.name} driver cannot take over a disk on shared storage")

    def read_firmware_state(self, instance: Instance, disk: str) -> FirmwareState:
        """Return the UEFI variables and the TPM state that belong to one of the server's root disks.

        The controller calls this method and the next only on hosts that report `Hardware.devices`."""
        raise NotSupported(f"{self.host}: the {self.name} driver does not support firmware state")

    def write_firmware_state(self, instance: Instance, state: FirmwareState) -> None:
        """Replace the UEFI variables and the TPM state of a guest that is defined and off."""
        raise NotSupported(f"{self.host}: the {self.name} driver does not support firmware state")

    def drop_tpm_state(self, uuid: str, disk: str) -> None:  # noqa: B027  (most drivers have no TPM)
        """Delete the TPM state that belongs to a root disk, if it is kept outside the guest's directory."""

    def drop_disk(self, uuid: str, disk: str) -> None:  # noqa: B027
        """Delete a former root disk, if it is kept outside the guest's directory. A missing disk is no error."""

    def snapshots(self, instance: Instance, directories: list[Path]) -> DiskSnapshots:
        """Return the snapshots of a server whose disks are in these directories."""
        raise NotSupported(f"{self.host}: the {self.name} driver does not support server snapshots")

    def live_migration(self) -> LiveMigration:
        raise NotSupported(f"{self.host}: the {self.name} driver does not support live migration")

    def consoles(self) -> GuestConsoles:
        raise NotSupported(f"{self.host}: the {self.name} driver has no consoles")

    def volumes(self) -> GuestVolumes:
        raise NotSupported(f"{self.host}: the {self.name} driver does not support volumes")

    def clones(self) -> GuestClones:
        """Return the part of the driver that starts instant servers. Without one, such servers boot normally."""
        raise NotSupported(f"{self.host}: the {self.name} driver does not support instant servers")

    def nodes(self) -> Nodes:
        """Return the machines that a bare-metal driver manages."""
        raise NotSupported(f"{self.host}: the {self.name} driver has no bare-metal nodes: use an agent that has them")

    def attach_interface(self, instance: Instance, port: Port) -> None:
        """To its definition, and to the guest if it runs. The tap is there."""
        raise NotSupported(f"{self.host}: the {self.name} driver cannot attach an interface")

    def detach_interface(self, uuid: str, port: Port) -> None:
        raise NotSupported(f"{self.host}: the {self.name} driver cannot detach an interface")

    def change_cdrom(self, instance: Instance, medium: Path | None) -> None:
        """Put that ISO into the drive of a guest that runs, and of its definition; None: eject."""
        raise NotSupported(f"{self.host}: the {self.name} driver cannot change a CD")

    def set_password(self, uuid: str, user: str, password: str) -> None:
        raise NotSupported(f"{self.host}: the {self.name} driver cannot set a password")

    def inject_nmi(self, uuid: str) -> None:
        raise NotSupported(f"{self.host}: the {self.name} driver cannot trigger a crash dump")

    def diagnostics(self, uuid: str) -> Diagnostics:
        raise NotSupported(f"{self.host}: the {self.name} driver has no diagnostics")

    def counters(self) -> dict[str, GuestCounters]:
        """By uuid, of all guests that are not off, at once. Guests of others may be among them."""
        raise NotSupported(f"{self.host}: the {self.name} driver has no counters")

    @abstractmethod
    def remove(self, uuid: str) -> None:
        """Guest, definition and its disks' directory gone. Idempotent: returns normally when there is nothing to
        remove."""

    def keep_watchdog(self, lease: Path) -> None:
        """See to it that something runs which outlives this process, and ends that lease's guests when it has ended.
        Called every few seconds. Raises also OSError."""
        if not self.simulated:
            raise NotSupported(f"{self.host}: the {self.name} driver has no watchdog")

    def tend(self) -> None:  # noqa: B027  (most have nothing of their own on the machine)
        """Mend what others broke of the hypervisor's own: called every few seconds."""

    def intact(self, uuid: str) -> bool:
        """Whether the files are there that others reach a running guest by. Looks at nothing else: it is asked of each
        guest every few seconds."""
        return True

    def mend(self, uuid: str, taps: list[str]) -> list[str]:
        """Give a running guest back what others took from it: its hold on these taps, which are new, and the files of
        `intact`. Returns what could not be given back, in words for people."""
        return []

    def share_warnings(self, uuid: str) -> list[str]:
        """Return a sentence for each shared directory that does not behave in a container as it does on the host."""
        return []

    def troubles(self) -> list[Trouble]:
        """What is wrong with the hypervisor itself."""
        return []

    @abstractmethod
    def find(self, uuid: str) -> Found | None: ...

    @abstractmethod
    def found(self) -> list[Found]:
        """All guests of this cluster on this host."""

    def sweep(self) -> list[str]:
        """Take every guest of this cluster off the machine; returns a line for each thing removed."""
        removed = []
        for guest in self.found():
            self.remove(guest.uuid)
            removed.append(f"guest {guest.uuid}")
        self.close()
        return removed

    def console_log(self, uuid: str, most_bytes: int) -> bytes:
        raise NotSupported(f"{self.host}: the {self.name} driver keeps no console log")

    def read_log(self, uuid: str, max_bytes: int, lines: int | None, with_times: bool) -> ConsoleLog:
        """Return the end of the console log, as `ComputeAPI.read_log` describes. The default has no times."""
        return ConsoleLog.of_tail(self.console_log(uuid, max_bytes + 1), max_bytes, lines)
