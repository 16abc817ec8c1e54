"""Completes the declaration of a driver, or infers one for a driver that was written before declarations existed."""

from __future__ import annotations

from functools import cache

from msgspec.structs import replace

from nova0.host.virt.driver import Driver
from nova0.objects.capabilities import NO_VOLUMES, SOCKET, VM, Capabilities, Operation

# These operations fail with NotSupported unless the driver overrides the method.
_METHODS = {
    Operation.PAUSE: "pause",
    Operation.SUSPEND: "suspend",
    Operation.SNAPSHOT: "export_disk",
    Operation.SERVER_SNAPSHOTS: "snapshots",
    Operation.LIVE_MIGRATION: "live_migration",
    Operation.ATTACH_INTERFACE: "attach_interface",
    Operation.CHANGE_CD: "change_cdrom",
    Operation.ROOT_DISK_GROWTH: "extend_root_disk",
    Operation.SET_PASSWORD: "set_password",
    Operation.CRASH_DUMP: "inject_nmi",
    Operation.DIAGNOSTICS: "diagnostics",
    Operation.CONSOLE_LOG: "console_log",
    Operation.SERIAL_CONSOLE: "consoles",
    Operation.VNC_CONSOLE: "consoles",
}
_NEVER_INFERRED = (
    Operation.HOST_DIRECTORIES,
    Operation.USB_PASSTHROUGH,
    Operation.HOST_FILES,
    Operation.SHARED_VOLUMES,
    Operation.HOST_DEVICES,
    Operation.NESTING,
    Operation.OCI_IMAGES,
    Operation.OCI_OPTIONS,
    Operation.CONTAINER_FILES,
    Operation.CONTAINER_ROOT_VOLUMES,
)


@cache
def of(kind: type[Driver]) -> Capabilities:
    """Return the capabilities of a driver class, with its name and its image formats."""
    declared = kind.capabilities if isinstance(kind.capabilities, Capabilities) else _inferred(kind)
    if "capabilities" not in vars(kind) and declared.vm_mode == VM:  # A subclass may run other kinds of guests.
        declared = replace(declared, vm_mode="")
    name = kind.name or kind.__name__
    return replace(declared, driver=name, formats=tuple(kind.formats), operations=tuple(map(str, declared.operations)))


def _inferred(kind: type[Driver]) -> Capabilities:
    def has(method: str) -> bool:
        return getattr(kind, method) is not getattr(Driver, method)

    return Capabilities(
        vm_mode="",
        volume_kind=SOCKET if has("volumes") else NO_VOLUMES,
        operations=tuple(
            one for one in Operation if (has(_METHODS[one]) if one in _METHODS else one not in _NEVER_INFERRED)
        ),
    )
