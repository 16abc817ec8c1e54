"""Defines the capabilities of a virt driver. Hosts report them, and the scheduler and the API read them."""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress
from enum import StrEnum
from typing import Annotated

import msgspec
from msgspec import Meta

from nova0.objects import numa, oci, share
from nova0.objects.devices import GuestDevices
from nova0.objects.fields import Word
from nova0.objects.instance import GuestSpec

MAX_DRIVERS = 8  # On one host.
LOCAL_DRIVERS = ("libvirt", "lxc", "uml", "xen")  # These need only installed programs, and no settings.
VM, CONTAINER, UML, XEN = "hvm", "exe", "uml", "xen"  # These are the values of the image property hw_vm_mode.
TAP, VETH, EXTERNAL = "tap", "veth", "external"  # An external port has no device on the agent's machine.
SOCKET, NO_VOLUMES = "socket", "none"
MOUNT = "mount"  # The host mounts the file system of a volume, which therefore cannot be multiattach.
# Nova accepts these former names of the modes.
_MODE_ALIASES = {"hv": VM, "baremetal": VM, "pv": XEN}
_ACRONYMS = ("cd", "vnc", "numa", "pci", "usb", "oci")
_MODE_NAMES = {VM: "virtual machines", CONTAINER: "containers", UML: "User-Mode Linux guests", XEN: "Xen PV guests"}


class Operation(StrEnum):
    """An optional action or feature. Every driver can create, start, stop, reboot and delete a server."""

    PAUSE = "pause"
    SUSPEND = "suspend"
    REBUILD = "rebuild"
    SNAPSHOT = "snapshot"
    BACKUP = "backup"
    SHELVE = "shelve"
    RESIZE = "resize"
    COLD_MIGRATION = "cold_migration"
    LIVE_MIGRATION = "live_migration"
    EVACUATE = "evacuate"
    RESCUE = "rescue"
    ATTACH_INTERFACE = "attach_interface"
    CHANGE_CD = "change_cd"
    SET_PASSWORD = "set_password"  # noqa: S105
    CRASH_DUMP = "crash_dump"
    DIAGNOSTICS = "diagnostics"
    CONSOLE_LOG = "console_log"
    SERIAL_CONSOLE = "serial_console"
    VNC_CONSOLE = "vnc_console"
    CONFIG_DRIVE = "config_drive"
    SWAP_AND_EPHEMERAL_DISKS = "swap_and_ephemeral_disks"
    DIRECT_KERNEL_BOOT = "direct_kernel_boot"
    FIRMWARE_AND_DEVICE_MODELS = "firmware_and_device_models"
    NUMA = "numa"
    SHARED_STORAGE = "shared_storage"
    PCI_PASSTHROUGH = "pci_passthrough"
    SERVER_SNAPSHOTS = "server_snapshots"
    HOST_DIRECTORIES = "host_directories"
    HOST_FILES = "host_files"
    SHARED_VOLUMES = "shared_volumes"
    USB_PASSTHROUGH = "usb_passthrough"
    HOST_DEVICES = "host_devices"
    NESTING = "nesting"
    OCI_IMAGES = "oci_images"
    OCI_OPTIONS = (
        "oci_options"  # These are the settings of an OCI container beyond its variables, command and restarts.
    )
    CONTAINER_FILES = "container_files"
    # The driver runs a container from a volume, and converts a container image for the volumes of its host's pools.
    CONTAINER_ROOT_VOLUMES = "container_root_volumes"
    ROOT_DISK_GROWTH = "root_disk_growth"

    @property
    def label(self) -> str:
        """Return the name as messages and the manual print it."""
        return " ".join(word.upper() if word in _ACRONYMS else word for word in self.split("_"))


class Capabilities(msgspec.Struct, frozen=True, kw_only=True):
    """The declaration of one driver. The host adds `driver` and `formats` from the driver's class.

    The fields are plain strings, so that a controller can read the report of a newer host.
    """

    driver: Word = ""
    formats: Annotated[tuple[Word, ...], Meta(max_length=32)] = ()
    vm_mode: Word = VM  # If it is empty, the driver is offered every image.
    port_kind: Word = TAP
    volume_kind: Word = NO_VOLUMES
    operations: Annotated[tuple[Word, ...], Meta(max_length=256)] = ()
    whole_nodes: bool = False  # Each server occupies a physical machine, which its flavor requests by resource class.

    @property
    def shares_volumes(self) -> bool:
        """Return whether a guest may have a multiattach volume, which its host must not cache.

        Xen caches volumes. Hosts of earlier releases report only their mode, so this cannot be a field.
        """
        return self.volume_kind != MOUNT and self.vm_mode != XEN

    @property
    def boots_from_volumes(self) -> bool:
        """Return whether a guest can have its root disk on a volume."""
        if self.volume_kind == MOUNT:
            return Operation.CONTAINER_ROOT_VOLUMES in self.operations
        return self.volume_kind != NO_VOLUMES

    @property
    def mirrors_volumes(self) -> bool:
        """Return whether a volume can be migrated or swapped while its guest runs."""
        return self.volume_kind != MOUNT and self.vm_mode != XEN

    def traits(self) -> set[str]:
        """Return the standard Placement traits that follow from the declaration."""
        traits = {f"COMPUTE_IMAGE_TYPE_{name.upper()}" for name in self.formats if name in _FORMATS_WITH_TRAITS}
        traits.update(trait for operation in self.operations for trait in _TRAITS.get(operation, ()))
        return traits | set(_VOLUME_TRAITS if self.volume_kind != NO_VOLUMES else ())

    def refusal(self, what: str) -> str:
        return f"the {self.driver} driver does not support {what}"


_FORMATS_WITH_TRAITS = ("ami", "iso", "ploop", "qcow2", "raw", "vdi", "vhd", "vhdx", "vmdk")
_VOLUME_TRAITS = ("COMPUTE_VOLUME_ATTACH", "COMPUTE_VOLUME_ATTACH_WITH_TAG", "COMPUTE_VOLUME_EXTEND")
_TRAITS: dict[str, tuple[str, ...]] = {
    Operation.ATTACH_INTERFACE: ("COMPUTE_NET_ATTACH_INTERFACE", "COMPUTE_NET_ATTACH_INTERFACE_WITH_TAG"),
    Operation.DIRECT_KERNEL_BOOT: ("COMPUTE_IMAGE_TYPE_AKI", "COMPUTE_IMAGE_TYPE_ARI"),
}


def vm_mode(properties: dict[str, str]) -> str:
    """Return the kind of guest that an image with these properties is for."""
    mode = properties.get("hw_vm_mode", "").strip().lower() or VM
    return _MODE_ALIASES.get(mode, mode)


def mode_name(mode: str) -> str:
    return _MODE_NAMES.get(mode, f"images with hw_vm_mode={mode:.80}")


def serving(drivers: Iterable[Capabilities], mode: str) -> Capabilities | None:
    """Return the one of a host's drivers that runs this kind of guest."""
    by_mode = {one.vm_mode: one for one in drivers}
    return by_mode.get(mode) or by_mode.get("")


def required(spec: GuestSpec) -> tuple[Operation, ...]:
    """Return the features without which a driver cannot define this server."""
    used = {
        Operation.CONFIG_DRIVE: spec.config_drive,
        Operation.SWAP_AND_EPHEMERAL_DISKS: spec.blank_disks,
        Operation.DIRECT_KERNEL_BOOT: spec.origin.kernel or spec.origin.ramdisk,
        Operation.FIRMWARE_AND_DEVICE_MODELS: spec.devices != GuestDevices(),
        Operation.NUMA: numa.wanted(spec.flavor, spec.image_properties).cells,
        Operation.PCI_PASSTHROUGH: spec.flavor.extra_specs.get("pci_passthrough:alias"),
        Operation.HOST_DIRECTORIES: any(one.kind == share.DIRECTORY for one in spec.shares),
        Operation.HOST_FILES: any(one.kind == share.FILE for one in spec.shares),
        Operation.USB_PASSTHROUGH: any(one.kind == share.USB for one in spec.shares),
        Operation.HOST_DEVICES: any(one.kind == share.DEVICE for one in spec.shares),
        Operation.NESTING: any(one.kind == share.NESTING for one in spec.shares),
        Operation.OCI_IMAGES: oci.is_oci(spec.image_properties),
    }
    return tuple(operation for operation, is_used in used.items() if is_used)


def for_new_hosts(reports: Iterable[object]) -> list[str]:
    """Return the drivers that a new host should try, given the unchecked field `drivers` of each host's record.

    The list is empty if the default driver suffices. It has only constant names, so a shell command may contain it.
    """
    used: set[str] = set()
    for report in reports:
        with suppress(msgspec.ValidationError):  # Hosts of the first releases report no drivers, and run libvirt.
            used |= {one.driver for one in msgspec.convert(report or (), tuple[Capabilities, ...])} or {"libvirt"}
    names = [name for name in LOCAL_DRIVERS if name in used]
    return [] if names == ["libvirt"] else names
