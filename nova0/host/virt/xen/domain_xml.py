"""Converts the libvirt driver's definition of a guest into that of a Xen PV domain, without any I/O."""

from __future__ import annotations

import xml.etree.ElementTree as ET
from pathlib import Path
from urllib.parse import quote, unquote

from nova0.host.virt.driver import GuestDisks
from nova0.host.virt.libvirt import guest_xml
from nova0.objects.errors import DriverError
from nova0.objects.instance import Instance
from nova0.objects.network.topology import Port
from nova0.objects.volume import AttachedVolume

GRUB = Path("/usr/lib/grub-xen/grub-x86_64-xen.bin")
VIF_SCRIPT = Path("/etc/xen/scripts/vif-nova0")  # libvirtd's AppArmor profile allows scripts only in this directory.
VOLUME_FILES = Path("/run/nova0-xen")
CONFIG_DRIVE = "xvdzz"  # No volume gets this name.
# Linux passes product_name to the first process, where cloud-init accepts it in place of SMBIOS.
KERNEL_ARGUMENTS = 'console=hvc0 product_name="OpenStack Nova"'
_EMULATED_HARDWARE = {"hw_machine_type", "hw_vif_model", "hw_cdrom_bus"}
_TOPOLOGY = tuple(f"hw{separator}cpu_{part}" for separator in "_:" for part in ("sockets", "cores", "threads", "max_"))
_COMMON = ("name", "uuid", "metadata", "memory", "vcpu", "clock", "on_poweroff", "on_reboot", "on_crash")


def domain_xml(instance: Instance, disks: GuestDisks, cluster_id: str) -> str:
    """Return the domain's XML. Raise DriverError if the server has a device that Xen cannot provide."""
    if unsupported := sorted(_EMULATED_HARDWARE.intersection(instance.image_properties)):
        raise DriverError(f"the xen driver does not support the image property {unsupported[0]}: remove it")
    if any(name.startswith(_TOPOLOGY) for name in (*instance.image_properties, *instance.flavor.extra_specs)):
        raise DriverError("the xen driver does not support a CPU topology: remove it from the image or the flavor")
    for volume in instance.volumes:
        check_volume(volume)
    host = guest_xml.HostCapabilities(cluster_id=cluster_id, virt_type="xen", emulator="", vnc=False)
    full = ET.fromstring(guest_xml.guest_xml(instance, disks, host))  # noqa: S314  nova0 has generated it.
    domain = ET.Element("domain", type="xen")
    domain.extend([one for one in full if one.tag in _COMMON])
    os = ET.SubElement(domain, "os")
    ET.SubElement(os, "type", arch=host.arch, machine="xenpv").text = "xen"
    # Without a kernel, libvirt would run pygrub, which parses the guest's file system in dom0.
    ET.SubElement(os, "kernel").text = str(disks.kernel or GRUB)
    if disks.kernel:
        os.extend(full.findall("os/initrd"))
        ET.SubElement(os, "cmdline").text = f"{full.findtext('os/cmdline')} {KERNEL_ARGUMENTS}"
    devices = ET.SubElement(domain, "devices")
    devices.extend([disk(one) for one in full.iterfind("devices/disk")])
    devices.extend([interface(port) for port in instance.ports])
    ET.SubElement(ET.SubElement(devices, "console", type="pty"), "target", type="xen", port="0")
    return ET.tostring(domain, encoding="unicode")


def check_volume(volume: AttachedVolume) -> None:
    """Raise DriverError for a volume that a Xen guest cannot have."""
    if volume.multiattach:  # The host's page cache would hide the writes of other servers.
        raise DriverError("the xen driver does not support multiattach volumes")
    if volume.read_only:  # QEMU's Xen back end opens only CD-ROMs read-only, and libvirt cannot hot-plug those.
        raise DriverError("the xen driver does not support read-only volumes")


def disk(original: ET.Element) -> ET.Element:
    """Convert a disk of a QEMU domain. A volume becomes a file that `volumes.py` provides."""
    driver, source, target = (original.findall(tag)[0] for tag in ("driver", "source", "target"))
    file = source.get("file") or str(VOLUME_FILES / quote(source[0].attrib["socket"], safe=""))
    name, kind = ("x" + target.attrib["dev"], "disk") if original.find("readonly") is None else (CONFIG_DRIVE, "cdrom")
    element = ET.Element("disk", type="file", device=kind)
    ET.SubElement(element, "driver", name="qemu", type=driver.attrib["type"], discard=driver.get("discard", "ignore"))
    ET.SubElement(element, "source", file=file)
    ET.SubElement(element, "target", dev=name, bus="xen")
    element.extend([one for one in original if one.tag in ("readonly", "iotune", "alias")])
    return element


def volume_paths(element: ET.Element) -> tuple[Path, Path]:
    """Return the file of a volume's disk, and the connector's socket that the file's name encodes."""
    file = Path(element.findall("source")[0].attrib["file"])
    return file, Path(unquote(file.name))


def interface(port: Port) -> ET.Element:
    element = ET.Element("interface", type="ethernet")
    ET.SubElement(element, "mac", address=port.mac)
    ET.SubElement(element, "script", path=str(VIF_SCRIPT))
    ET.SubElement(element, "target", dev=vif_name(port.tap))
    return element


def vif_name(tap: str) -> str:
    return tap.replace("n0t", "n0e", 1)
