"""The firmware and the devices of a server, and the state that its firmware and its TPM keep."""

from __future__ import annotations

from typing import Annotated, Literal

import msgspec

from nova0.objects.fields import Word

MAX_STATE_BYTES = 2 << 20
SECURE_BOOT = "os_secure_boot=required"
UEFI = "hw_firmware_type=uefi"
BIOS = "hw_firmware_type=bios"
KEYBOARD = "keyboard=usb"  # A host offers this if its machines have no built-in keyboard.
CPU_LAYOUT = "cpu_layout=true"  # A host offers this if it applies GuestSpec.cpu_layout.
# The supported values of the image properties that GuestDevices records. A host may offer only some of them.
CHOICES = {
    "hw_firmware_type": ("bios", "uefi"),
    "os_secure_boot": ("disabled", "optional", "required"),
    "hw_tpm_version": ("1.2", "2.0"),
    "hw_tpm_model": ("tpm-tis", "tpm-crb"),
    "hw_disk_bus": ("virtio", "scsi", "sata", "ide", "usb"),
    "hw_scsi_model": ("virtio-scsi", "lsilogic", "lsisas1068", "lsisas1078", "vmpvscsi"),
    "hw_video_model": ("vga", "cirrus", "virtio", "qxl", "vmvga", "bochs", "ramfb", "none"),
    "hw_boot_menu": ("true",),
    "os_type": ("windows",),
}
# Nova also accepts VMware's names for these values of hw_vif_model.
VIF_ALIASES = {
    "virtuale1000": "e1000",
    "virtuale1000e": "e1000e",
    "virtualpcnet32": "pcnet",
    "virtualvmxnet3": "vmxnet3",
}


class GuestDevices(msgspec.Struct, frozen=True, kw_only=True, gc=False, omit_defaults=True):
    """The hardware that the image and the flavor asked for when the server was created or rebuilt.

    The defaults describe the servers of release 0.1.0, which ignored these properties.
    """

    firmware: Literal["bios", "uefi"] = "bios"
    secure_boot: Literal["disabled", "optional", "required"] = "disabled"  # The first host decides "optional".
    tpm_version: Literal["", "1.2", "2.0"] = ""
    tpm_model: Word = ""
    disk_bus: Word = "virtio"
    scsi_model: Word = ""
    video_model: Word = ""  # The architecture's default if empty.
    boot_menu: bool = False
    windows: bool = False
    keyboard: bool = False  # The first host decides this.

    @property
    def keeps_state(self) -> bool:
        """Return whether the server has UEFI variables or a TPM, whose state must follow it to other hosts."""
        return self.firmware == "uefi" or bool(self.tpm_version)

    def requirements(self) -> list[str]:
        """Return what a host must offer beyond the defaults, as PROPERTY=VALUE."""
        values = {
            "hw_firmware_type": self.firmware == "uefi" and "uefi",
            "os_secure_boot": self.secure_boot == "required" and "required",
            "hw_tpm_version": self.tpm_version,
            "hw_tpm_model": self.tpm_model,
            "hw_disk_bus": self.disk_bus != "virtio" and self.disk_bus,
            "hw_scsi_model": self.scsi_model,
            "hw_video_model": self.video_model,
            "hw_boot_menu": self.boot_menu and "true",
            "os_type": self.windows and "windows",
            "keyboard": self.keyboard and "usb",
        }
        return [f"{name}={value}" for name, value in values.items() if value]

    def on_host(self, offered: tuple[str, ...]) -> GuestDevices:
        """Return the devices with the choices made that depend on what the host offers."""
        if not offered:
            return GuestDevices()
        changes: dict[str, object] = {"firmware": "uefi"} if BIOS not in offered else {}
        if KEYBOARD in offered:
            changes["keyboard"] = True
        if self.secure_boot == "optional":
            changes["secure_boot"] = "required" if SECURE_BOOT in offered else "disabled"
        return msgspec.structs.replace(self, **changes)


class FirmwareState(msgspec.Struct, frozen=True, kw_only=True):
    """A server's UEFI variables and TPM state, each compressed with zlib, or empty if there is none yet."""

    variables: Annotated[bytes, msgspec.Meta(max_length=MAX_STATE_BYTES)] = b""
    tpm: Annotated[bytes, msgspec.Meta(max_length=MAX_STATE_BYTES)] = b""

    def __repr__(self) -> str:
        """Leave out the contents, because a TPM holds secrets."""
        return f"FirmwareState({len(self.variables)} and {len(self.tpm)} bytes)"


def offer(name: str, values: tuple[str, ...] | set[str] | None = None) -> list[str]:
    """Return PROPERTY=VALUE for each supported value of a property that is among `values`, or for all of them."""
    return [f"{name}={value}" for value in CHOICES[name] if values is None or value in values]


def device_path(device: str, bus: str) -> str:
    """Return the path that Nova reports for the disk that nova0 calls `device`, for example /dev/sdb for vdb."""
    return "/dev/" + device.replace("vd", {"virtio": "vd", "ide": "hd"}.get(bus, "sd"), 1)
