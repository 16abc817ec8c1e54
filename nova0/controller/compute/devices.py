"""Chooses a server's firmware and devices from its image's properties and its flavor's extra specs."""

from __future__ import annotations

import re
from collections.abc import Sequence

import msgspec

from nova0.controller.errors import BadRequest
from nova0.controller.servers.block_devices import Device, is_cdrom
from nova0.objects import architecture
from nova0.objects.devices import CHOICES, VIF_ALIASES, GuestDevices
from nova0.objects.flavor import Flavor
from nova0.objects.instance import TRUE_WORDS, GuestSpec

_EXTRA_SPECS = {
    "os_secure_boot": "os:secure_boot",
    "hw_tpm_version": "hw:tpm_version",
    "hw_tpm_model": "hw:tpm_model",
    "hw_boot_menu": "hw:boot_menu",
    "hw_mem_encryption": "hw:mem_encryption",
    "hw_viommu_model": "hw:viommu_model",
    "hw_ephemeral_encryption": "hw:ephemeral_encryption",
}
# These properties change how a guest boots, and nova0 does not implement them.
_UNSUPPORTED_FLAGS = ("hw_firmware_stateless", "hw_mem_encryption", "hw_ephemeral_encryption")
_UNSUPPORTED = ("hw_emulation_architecture", "hw_viommu_model")
_VIF_MODELS = ("virtio", "e1000", "e1000e", "igb", "rtl8139", "ne2k_pci", "pcnet", "vmxnet3")
_OTHER_QEMU_NICS = re.compile(r"virtio-[a-z-]+|e1000-[a-z0-9]+|i82[a-z0-9]+|ne2k_isa|tulip|usb-net")


def requested(flavor: Flavor, properties: dict[str, str], mappings: Sequence[Device] = ()) -> GuestDevices:
    """Return the devices of a new or rebuilt server. Raise BadRequest that names the unsupported property.

    The bus in the block device mapping of the first boot disk overrides the image's.
    """
    root = next((one for one in mappings if one.get("boot_index", -1) >= 0 and not is_cdrom(one)), {})
    if (bus := root.get("disk_bus")) and bus != properties.get("hw_disk_bus", "").lower():
        properties = ({"hw_scsi_model": "virtio-scsi"} if bus == "scsi" else {}) | properties | {"hw_disk_bus": bus}
    _refuse_unsupported(flavor, properties)
    is_arm = architecture.of_image(properties) == architecture.AARCH64
    is_q35 = "q35" in properties.get("hw_machine_type", "")

    def choice(name: str, default: str = "", choices: tuple[str, ...] = ()) -> str:
        value, choices = _value(name, flavor, properties), choices or CHOICES[name]
        if value and value not in choices:
            raise BadRequest(f"{name}: nova0 does not support {value!r:.80}. Use one of {', '.join(choices)}.")
        return value or default

    firmware, secure_boot = choice("hw_firmware_type"), choice("os_secure_boot")
    if is_arm and firmware == "bios":
        raise BadRequest("hw_firmware_type: an arm64 server can boot only with uefi.")
    if not (is_arm or (firmware == "uefi" and is_q35)):
        if secure_boot == "required":
            raise BadRequest("os_secure_boot: Secure Boot needs hw_firmware_type=uefi and hw_machine_type=q35.")
        secure_boot = ""
    tpm_version = choice("hw_tpm_version")
    tpm_model = choice("hw_tpm_model", "tpm-tis") if tpm_version else ""
    if (tpm_model, tpm_version) == ("tpm-crb", "1.2"):
        raise BadRequest("hw_tpm_model: tpm-crb needs hw_tpm_version=2.0.")
    buses = {name: choice(name, choices=CHOICES["hw_disk_bus"]) for name in ("hw_disk_bus", "hw_cdrom_bus")}
    for name, bus in buses.items():
        if bus == "ide" and (is_q35 or is_arm):
            raise BadRequest(f"{name}: only the machine type pc has an IDE bus. Use sata.")
    default_scsi = "" if buses["hw_disk_bus"] != "scsi" else "virtio-scsi" if is_arm else "lsilogic"
    chosen = {
        "firmware": firmware or "bios",  # An arm64 host changes it: see GuestDevices.on_host.
        "secure_boot": secure_boot or "disabled",
        "tpm_version": tpm_version,
        "tpm_model": tpm_model,
        "disk_bus": buses["hw_disk_bus"] or "virtio",
        "scsi_model": choice("hw_scsi_model", default_scsi),
        "video_model": choice("hw_video_model"),
        "boot_menu": (properties.get("hw_boot_menu") or _value("hw_boot_menu", flavor, {})).lower() in TRUE_WORDS,
        "windows": properties.get("os_type", "").lower() == "windows",
    }
    return msgspec.convert(chosen, GuestDevices)


def check_resize(spec: GuestSpec, flavor: Flavor) -> None:
    """Raise BadRequest if the new flavor asks for firmware or devices that only a rebuild can give the server."""
    has = spec.devices.requirements()
    for name, extra_spec in _EXTRA_SPECS.items():
        value = _value(name, flavor, {})
        is_new = value not in (_value(name, spec.flavor, {}), "", "disabled", "optional", "false", "no", "off", "0")
        if is_new and f"{name}={'true' if value in TRUE_WORDS else value}" not in has:
            raise BadRequest(
                f"flavorRef: flavor {flavor.name} sets {extra_spec}={value:.80}, but a resize does not change a "
                "server's firmware or devices. Create a server with that flavor, or choose another flavor."
            )


def check_block_devices(mappings: list[Device], devices: GuestDevices) -> None:
    """Raise BadRequest if a block device mapping names another bus than the server's."""
    for mapping in mappings:
        if mapping.get("disk_bus", devices.disk_bus) != devices.disk_bus and not is_cdrom(mapping):
            raise BadRequest(
                f"block_device_mapping_v2.disk_bus: all disks of this server are on the {devices.disk_bus} bus. "
                "Leave it out, or set it for the root disk too, or set hw_disk_bus on the image."
            )


def rescue_firmware(properties: dict[str, str], is_own_or_iso: bool) -> str:
    """Return the firmware with which a rescue image boots, or "" for the server's own."""
    stated = properties.get("hw_firmware_type", "").lower()
    if is_own_or_iso or "hw_rescue_bus" in properties or "hw_rescue_device" in properties:
        return ""
    return "uefi" if stated == "uefi" else "bios"


def _refuse_unsupported(flavor: Flavor, properties: dict[str, str]) -> None:
    for name in (*_UNSUPPORTED_FLAGS, *_UNSUPPORTED):
        value = _value(name, flavor, properties)
        if value and (name in _UNSUPPORTED or value in TRUE_WORDS):
            where = f"{name} from the image" if properties.get(name) else f"{_EXTRA_SPECS[name]} from the flavor"
            raise BadRequest(f"{name}: nova0 does not support this property. Remove {where}.")
    model = properties.get("hw_vif_model", "virtio").lower()
    if model not in (*_VIF_MODELS, *VIF_ALIASES) and not _OTHER_QEMU_NICS.fullmatch(model):
        raise BadRequest(f"hw_vif_model: nova0 does not support {model!r:.80}. Use one of {', '.join(_VIF_MODELS)}.")


def _value(name: str, flavor: Flavor, properties: dict[str, str]) -> str:
    """Return the value that the image or the flavor sets, in lower case. Raise BadRequest if they disagree."""
    of_image = properties.get(name, "").strip().lower()
    of_flavor = flavor.extra_specs.get(_EXTRA_SPECS.get(name, ""), "").strip().lower()
    if of_image and of_flavor and of_image != of_flavor:
        raise BadRequest(
            f"{name}: the image sets {of_image!r:.80}, but flavor {flavor.name} sets {of_flavor!r:.80}. "
            "Remove one of them."
        )
    return of_image or of_flavor
