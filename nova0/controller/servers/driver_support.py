"""Refuses an action that the driver of a server cannot do, before anything changes. Call these in a transaction."""

from __future__ import annotations

import msgspec

from nova0.controller.db.compute_tables import HostRow, InstanceRow
from nova0.controller.errors import BadRequest, Conflict, Unimplemented
from nova0.controller.hosts import host_records
from nova0.objects import oci, pci
from nova0.objects.capabilities import NO_VOLUMES, Capabilities, Operation, mode_name, serving, vm_mode
from nova0.objects.image import ImageRef
from nova0.objects.share import on_hosts

_BY_KIND = {
    "attach_interface": Operation.ATTACH_INTERFACE,
    "backup": Operation.SNAPSHOT,
    "change_cdrom": Operation.CHANGE_CD,
    "change_password": Operation.SET_PASSWORD,
    "create_snapshot": Operation.SERVER_SNAPSHOTS,
    "detach_interface": Operation.ATTACH_INTERFACE,
    "evacuate": Operation.EVACUATE,
    "extend_root_disk": Operation.ROOT_DISK_GROWTH,
    "live_migrate": Operation.LIVE_MIGRATION,
    "migrate": Operation.COLD_MIGRATION,
    "pause": Operation.PAUSE,
    "rebuild": Operation.REBUILD,
    "rescue": Operation.RESCUE,
    "resize": Operation.RESIZE,
    "restore_plan_backup": Operation.REBUILD,
    "shelve": Operation.SHELVE,
    "snapshot": Operation.SNAPSHOT,
    "suspend": Operation.SUSPEND,
    "trigger_crash_dump": Operation.CRASH_DUMP,
}
# The hypervisor cannot save the state of a passed-through device. Each operation has its alternative.
_NOT_WITH_PCI_DEVICES = {"live_migrate": "Use a cold migration instead.", "suspend": "Stop or shelve it instead."}
_NOT_WITH_SHARES = dict.fromkeys(("migrate", "live_migrate", "evacuate", "cell_move"), "move") | {
    "suspend": "be suspended"
}


def driver_of(row: InstanceRow) -> Capabilities | None:
    """Return the driver of a server. Return None if it has no host, or if the host reports no capabilities."""
    return serving(drivers_of(row.host), vm_mode(row.spec.image_properties))


def drivers_of(host: str | None) -> tuple[Capabilities, ...]:
    """Return the drivers that a host has reported."""
    reported = host_records.reported("drivers", HostRow.host == host).get(host, ()) if host else ()
    try:
        return msgspec.convert(reported, tuple[Capabilities, ...])
    except msgspec.ValidationError:  # The scheduler logs an unreadable report.
        return ()


def hosts_with(operation: Operation) -> set[str]:
    """Return the hosts that have a driver with this operation."""
    hosts = (row.host for row in HostRow.select(HostRow.host))
    return {host for host in hosts if any(operation in one.operations for one in drivers_of(host))}


def mirrors_volumes(row: InstanceRow) -> bool:
    """Return whether the server's volumes can be migrated or swapped while it runs."""
    return (driver := driver_of(row)) is None or driver.mirrors_volumes


def has_pci_devices(row: InstanceRow) -> bool:
    """Return whether a server has real PCI devices. An alias that only `custom_resources` counts has none."""
    aliases = {alias for alias, count in pci.requested(row.spec.flavor).items() if count}
    if not (aliases and row.host):
        return False
    reported = host_records.reported("pci_devices", HostRow.host == row.host).get(row.host, ())
    try:
        devices = msgspec.convert(reported, tuple[pci.PciDevice, ...])
    except msgspec.ValidationError:  # The scheduler logs an unreadable report.
        return False
    return any(one.server == row.uuid or one.alias.upper() in aliases for one in devices)


def require(row: InstanceRow, operation: Operation) -> None:
    """Raise Unimplemented if the server's driver lacks the operation."""
    if (driver := driver_of(row)) and operation not in driver.operations:
        has_cold = operation is Operation.LIVE_MIGRATION and Operation.COLD_MIGRATION in driver.operations
        raise _refusal(row, driver, operation.label + (". Use a cold migration instead" if has_cold else ""))


def require_for(row: InstanceRow, kind: str) -> None:
    """Raise Unimplemented if the server's driver cannot run an operation of this kind."""
    if kind in _NOT_WITH_SHARES and (names := [one.name for one in on_hosts(row.spec.shares)]):
        raise Conflict(
            f"Instance {row.uuid} cannot {_NOT_WITH_SHARES[kind]}, because it uses a file, a character device, a "
            f"directory or a USB device of its host ({', '.join(names)}). Run `nova0 share detach {names[0]} "
            f"{row.uuid}` first."
        )
    if kind == "attach_volume":
        if (driver := driver_of(row)) and driver.volume_kind == NO_VOLUMES:
            raise _refusal(row, driver, "volumes")
    elif kind == "swap_volume":
        if (driver := driver_of(row)) and not driver.mirrors_volumes:
            raise _refusal(row, driver, "swapping a volume. Detach the volume and attach the other one instead")
    elif kind in _BY_KIND and not (_BY_KIND[kind] is Operation.SNAPSHOT and row.spec.root_volume):
        require(row, _BY_KIND[kind])
    if kind in _NOT_WITH_PCI_DEVICES and has_pci_devices(row):
        raise Unimplemented(
            f"Instance {row.uuid} has a PCI passthrough device, so it does not support {_BY_KIND[kind].label}. "
            f"{_NOT_WITH_PCI_DEVICES[kind]}"
        )


def require_settings(row: InstanceRow, image_properties: dict[str, str], user_data: str | None) -> None:
    """Raise Conflict if the server's host could not read this user data of an OCI container."""
    driver = driver_of(row) if oci.readable_settings(image_properties, user_data).has_options else None
    if driver and Operation.OCI_OPTIONS not in driver.operations:
        raise Conflict(
            f"The host of {row.name} runs an earlier release, which supports only the variables, the command and the "
            "restart policy of an OCI container. Upgrade that host first."
        )


def check_same_mode(row: InstanceRow, image: ImageRef) -> None:
    """Raise BadRequest if the image is for another kind of guest, because a server keeps its driver."""
    has, wanted = vm_mode(row.spec.image_properties), vm_mode(image.properties)
    if has != wanted and (driver := driver_of(row)) and driver != serving(drivers_of(row.host), wanted):
        raise BadRequest(
            f"Image {image.id} is for {mode_name(wanted)}, but the server's {driver.driver} driver runs "
            f"{mode_name(has)}. Create a new server from the image instead."
        )


def _refusal(row: InstanceRow, driver: Capabilities, what: str) -> Unimplemented:
    return Unimplemented(f"Instance {row.uuid} cannot do that: {driver.refusal(what)}.")
