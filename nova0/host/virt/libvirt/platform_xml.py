"""The parts of a domain's XML that describe its firmware, CPUs, clock, TPM and disk addresses, as pure functions."""

from __future__ import annotations

import xml.etree.ElementTree as ET
from itertools import count
from pathlib import Path

from nova0.host.virt.libvirt.uefi import Firmware
from nova0.objects.devices import GuestDevices
from nova0.objects.errors import DriverError
from nova0.objects.instance import CpuLayout

# Nova enables the same Hyper-V enlightenments for Windows.
_HYPERV = ("relaxed", "vapic", "spinlocks", "vpindex", "runtime", "synic", "reset", "frequencies", "tlbflush", "ipi")
_IDE_DRIVES, _SATA_PORTS, _NARROW_SCSI_UNITS = 4, 6, 7


def add_firmware(domain: ET.Element, firmware: Firmware, variables: Path) -> None:
    """Make the domain boot with that UEFI build, and keep its variables in the given file."""
    os = domain.findall("os")[0]
    loader = ET.SubElement(os, "loader", readonly="yes", secure="yes" if firmware.needs_smm else "no", type="pflash")
    loader.text = str(firmware.code)
    ET.SubElement(os, "nvram", template=str(firmware.template)).text = str(variables)
    if firmware.needs_smm:
        ET.SubElement(domain.findall("features")[0], "smm", state="on")


def add_cpu_layout(domain: ET.Element, layout: CpuLayout, has_x86_kvm: bool) -> None:
    """Add the topology, and with KVM on x86 the address width. QEMU can set the width of no other CPU."""
    cpu = (domain.findall("cpu") or [ET.SubElement(domain, "cpu")])[0]
    ET.SubElement(cpu, "topology", sockets=str(layout.sockets), cores=str(layout.cores), threads=str(layout.threads))
    if layout.address_mode and has_x86_kvm:
        bits = {"bits": str(layout.address_bits)} if layout.address_bits else {}
        ET.SubElement(cpu, "maxphysaddr", {"mode": layout.address_mode} | bits)


def add_windows_settings(domain: ET.Element, has_x86_kvm: bool) -> None:
    """Run the clock on local time, and with KVM on x86 add the timers and enlightenments that Windows expects."""
    clock = domain.findall("clock")[0]
    clock.set("offset", "localtime")
    if not has_x86_kvm:
        return
    ET.SubElement(clock, "timer", name="pit", tickpolicy="delay")
    ET.SubElement(clock, "timer", name="rtc", tickpolicy="catchup")
    ET.SubElement(clock, "timer", name="hpet", present="no")
    ET.SubElement(clock, "timer", name="hypervclock", present="yes")
    hyperv = ET.SubElement(domain.findall("features")[0], "hyperv")
    for name in _HYPERV:
        ET.SubElement(hyperv, name, {"state": "on"} | ({"retries": "8191"} if name == "spinlocks" else {}))


def tpm(devices: GuestDevices) -> ET.Element:
    """Return the element of a TPM that swtpm emulates."""
    element = ET.Element("tpm", model=devices.tpm_model)
    ET.SubElement(element, "backend", type="emulator", version=devices.tpm_version)
    return element


def add_drive_address(disk: ET.Element, devices: ET.Element) -> None:
    """Give a disk the first address on its bus that no disk among `devices` has.

    Disks keep the names vda, vdb and so on whatever their bus is. libvirt would derive the address from the name, and
    give the first disk the address of the first CD-ROM.
    """
    bus = disk.findall("target")[0].get("bus")
    if bus not in ("ide", "sata", "scsi"):
        return
    taken = {
        tuple(int(address.get(part, "0")) for part in ("controller", "bus", "unit"))
        for address in devices.iterfind(f"disk/target[@bus='{bus}']/../address")
    }
    slot = next(slot for slot in count() if _address(bus, slot) not in taken)
    is_narrow = bus == "scsi" and devices.find("controller[@model='virtio-scsi']") is None
    if (bus == "ide" and slot >= _IDE_DRIVES) or (is_narrow and slot >= _NARROW_SCSI_UNITS):
        raise DriverError(f"the server's {bus} bus takes only {slot} drives: use fewer disks, or another hw_disk_bus")
    controller, channel, unit = map(str, _address(bus, slot))
    ET.SubElement(disk, "address", type="drive", controller=controller, bus=channel, target="0", unit=unit)


def _address(bus: str, slot: int) -> tuple[int, int, int]:
    """Return the controller, the channel and the unit of a bus's nth drive."""
    if bus == "ide":
        return 0, *divmod(slot, 2)
    return (slot // _SATA_PORTS, 0, slot % _SATA_PORTS) if bus == "sata" else (0, 0, slot)
