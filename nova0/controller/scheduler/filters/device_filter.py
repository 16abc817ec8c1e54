"""Keeps the hosts that offer the server's firmware, devices and machine type."""

from __future__ import annotations

from collections.abc import Hashable

from nova0.controller.scheduler.filter import Filter
from nova0.controller.scheduler.hosts.host_view import HostView
from nova0.controller.scheduler.request import Request
from nova0.objects.devices import GuestDevices

_DEFAULT = GuestDevices()
_REMEDIES = {
    "hw_firmware_type": "install its UEFI firmware (ovmf)",
    "os_secure_boot": "install its UEFI firmware (ovmf)",
    "hw_tpm_version": "install swtpm and swtpm-tools",
    "keyboard": "upgrade nova0",
}


class DeviceFilter(Filter):
    run_on_rebuild = True

    def applies(self, request: Request) -> bool:
        return request.boot_devices != _DEFAULT or _machine_type(request) != ""

    def key(self, request: Request) -> Hashable:
        return request.boot_devices, _machine_type(request)

    def host_passes(self, host: HostView, request: Request) -> bool:
        return not _missing(host, request)

    def lack(self, host: HostView, request: Request) -> tuple[float, str]:
        missing = _missing(host, request)
        remedy = _REMEDIES.get(missing[0].partition("=")[0]) if missing else None
        remedy = f"{remedy} there and restart nova0" if remedy else "change the image's property"
        if not host.state.hardware.devices and request.boot_devices != _DEFAULT:
            remedy = "upgrade nova0 there"
        return -len(missing), f"{host.host} does not offer {', '.join(missing)}: {remedy}"


def _machine_type(request: Request) -> str:
    """Return the image's machine type, unless it is one that every host of its architecture has."""
    asked = request.image_properties.get("hw_machine_type", "")
    return "" if asked in ("q35", "virt") else asked


def _missing(host: HostView, request: Request) -> list[str]:
    hardware, machine_type = host.state.hardware, _machine_type(request)
    if not hardware.devices and host.state.hypervisor_type != "QEMU":
        return []  # A third-party driver reads the image's properties itself.
    missing = [one for one in request.boot_devices.requirements() if one not in hardware.devices]
    if machine_type and hardware.machine_types and machine_type not in hardware.machine_types:
        missing.append(f"hw_machine_type={machine_type:.80}")
    return missing
