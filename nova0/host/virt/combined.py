"""Runs several drivers on one machine, for example virtual machines and containers."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Any, ClassVar

from nova0.drivers.findings import Finding, Look
from nova0.host.virt import capabilities, compat
from nova0.host.virt.consoles import GuestConsoles
from nova0.host.virt.driver import Driver, Found, GuestDisks
from nova0.host.virt.snapshots import DiskSnapshots
from nova0.objects.capabilities import EXTERNAL, MAX_DRIVERS, NO_VOLUMES, VM, Operation, mode_name, vm_mode
from nova0.objects.diagnostics import GuestCounters
from nova0.objects.errors import DriverError, NotSupported
from nova0.objects.host import HostState, Trouble
from nova0.objects.image import ImageRef
from nova0.objects.instance import GuestSpec, Instance
from nova0.objects.states import ConsoleKind
from nova0.relay import End

# The first argument of these methods is a server or its UUID, and selects the driver.
_BY_SERVER = (
    "abort_export", "attach_interface", "capture_disks", "change_cdrom", "console_log", "cut_power", "detach_interface",
    "diagnostics", "drop_bitmaps", "drop_disk", "drop_tpm_state", "export_disk", "inject_nmi", "intact", "mend",
    "pause", "read_firmware_state", "reset", "set_password", "shut_down", "start", "suspend", "unpause",
    "write_firmware_state", "extend_root_disk", "prepare_copy", "share_warnings", "copy_bytes", "read_log",
)  # fmt: skip
# Only the driver of virtual machines has these features.
_OF_FIRST = (
    "check_shared_disk", "clones", "grow_disk", "keeps_guests", "live_migration", "needs_files", "nodes", "owner",
    "volumes",
)  # fmt: skip


def combine(kinds: list[type[Driver]]) -> type[Driver]:
    """Return a driver class that passes each call to one of `kinds`. Raise DriverError if they cannot share a host."""
    by_mode: dict[str, type[Driver]] = {}
    for kind in kinds:
        declared = capabilities.of(kind)
        if declared.port_kind == EXTERNAL:
            raise DriverError(f"the {kind.name} driver manages other machines: run it in an agent of its own")
        if other := by_mode.get(mode := declared.vm_mode or VM):
            raise DriverError(f"{other.name} and {kind.name} both run {mode_name(mode)}: choose one of them")
        by_mode[mode] = kind
    if len(kinds) > MAX_DRIVERS:
        raise DriverError(f"a host can have at most {MAX_DRIVERS} drivers: remove some")
    kinds = [by_mode[mode] for mode in sorted(by_mode, key=lambda mode: mode != VM)]
    members = {
        "kinds": tuple(kinds),
        "name": ",".join(kind.name for kind in kinds),
        "formats": tuple(dict.fromkeys(name for kind in kinds for name in kind.formats)),
        "capabilities": capabilities.of(kinds[0]),
        "export_format": kinds[0].export_format,
        "network_driver": "linux" if any(kind.network_driver == "linux" for kind in kinds) else "none",
        "packages": {program: package for kind in kinds for program, package in kind.packages.items()},
        "guest_options": tuple(option for kind in kinds for option in kind.guest_options),
        "simulated": all(kind.simulated for kind in kinds),
    }
    return type(Combined.__name__, (Combined,), members)


def _by_server(name: str) -> Callable[..., Any]:
    def call(self: Combined, server: Instance | str, *arguments: Any, **named: Any) -> Any:
        driver = self.holder(server if isinstance(server, str) else server.uuid)
        return getattr(driver, name)(server, *arguments, **named)

    return call


def _of_first(name: str) -> Callable[..., Any]:
    return lambda self, *arguments, **named: getattr(self.parts()[0], name)(*arguments, **named)


_Forwarding: Any = type(
    "_Forwarding", (), {name: _by_server(name) for name in _BY_SERVER} | {name: _of_first(name) for name in _OF_FIRST}
)


class Combined(_Forwarding, Driver):
    """The drivers share the machine's capacity, which the first one measures. The image selects a server's driver."""

    kinds: ClassVar[tuple[type[Driver], ...]]

    def __init__(self, host: str, cluster_id: str, state_dir: Path, **addresses: str) -> None:
        super().__init__(host, cluster_id, state_dir, **addresses)
        self._parts: list[Driver] = [
            compat.construct(kind, host, cluster_id, state_dir, **addresses) for kind in self.kinds
        ]
        for part in self._parts:
            part.on_event = lambda event: self.on_event(event)

    def parts(self) -> list[Driver]:
        return self._parts

    def for_server(self, spec: GuestSpec) -> Driver:
        mode = vm_mode(spec.image_properties)
        return next((one for one in self._parts[1:] if capabilities.of(type(one)).vm_mode == mode), self._parts[0])

    def holder(self, uuid: str) -> Driver:
        """Return the driver that has a guest, or else the first driver, which then reports it as missing."""
        return next((one for one in self._parts[1:] if one.find(uuid)), self._parts[0])

    def check(self) -> None:
        for part in self._parts:
            part.check()

    def diagnose(self, look: Look) -> list[Finding]:
        return list(dict.fromkeys(finding for part in self._parts for finding in part.diagnose(look)))

    def open(self) -> list[str]:
        return [note for part in self._parts for note in part.open()]

    def close(self) -> None:
        for part in self._parts:
            part.close()

    def host_state(self) -> HostState:
        state, *others = (part.host_state() for part in self._parts)
        for other in others:
            state.supported = [*state.supported, *other.supported]
            state.traits, state.notes = [*state.traits, *other.traits], [*state.notes, *other.notes]
        return state

    def snapshots(self, instance: Instance, directories: list[Path]) -> DiskSnapshots:
        return self.for_server(instance).snapshots(instance, directories)  # The guest may not be defined yet.

    def unpack_root(self, instance: Instance, archive: Iterable[bytes], size: int) -> bool:
        return self.for_server(instance).unpack_root(instance, archive, size)

    def define(self, instance: Instance, disks: GuestDisks) -> None:
        self.for_server(instance).define(instance, disks)

    def prepare_image(self, image: ImageRef, file: Path) -> None:
        for part in self._parts:
            part.prepare_image(image, file)

    def create_root_volume(self, image: ImageRef, archive: Path, target: Path, size_gb: int) -> None:
        able = (one for one in self._parts if Operation.CONTAINER_ROOT_VOLUMES in capabilities.of(type(one)).operations)
        next(able, self._parts[0]).create_root_volume(image, archive, target, size_gb)

    def keep_watchdog(self, lease: Path) -> None:
        """Keep the watchdog of each driver whose servers can have a root disk that outlives this host."""
        for part in self._parts:
            declared = capabilities.of(type(part))
            if declared.volume_kind != NO_VOLUMES or Operation.SHARED_STORAGE in declared.operations:
                part.keep_watchdog(lease)

    def remove(self, uuid: str) -> None:
        for part in reversed(self._parts):  # A definition that failed may have left files without a guest.
            part.remove(uuid)

    def consoles(self) -> GuestConsoles:
        return _Consoles(self)

    def counters(self) -> dict[str, GuestCounters]:
        found: dict[str, GuestCounters] = {}
        for part in self._parts:
            try:
                found |= part.counters()
            except NotSupported:
                continue
        return found

    def tend(self) -> None:
        for part in self._parts:
            part.tend()

    def troubles(self) -> list[Trouble]:
        return [trouble for part in self._parts for trouble in part.troubles()]

    def find(self, uuid: str) -> Found | None:
        return next(filter(None, (part.find(uuid) for part in reversed(self._parts))), None)

    def found(self) -> list[Found]:
        return [guest for part in self._parts for guest in part.found()]

    def sweep(self) -> list[str]:
        return [line for part in self._parts for line in part.sweep()]


class _Consoles(GuestConsoles):
    def __init__(self, driver: Combined) -> None:
        self._driver = driver

    def kinds(self, uuid: str) -> list[ConsoleKind]:
        return self._driver.holder(uuid).consoles().kinds(uuid)

    def open(self, uuid: str, kind: ConsoleKind) -> End:
        return self._driver.holder(uuid).consoles().open(uuid, kind)
