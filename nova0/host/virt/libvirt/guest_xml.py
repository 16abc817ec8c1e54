"""A guest as libvirt's XML: a pure function of the instance, its disks and what the host can do.

No libvirt import, no files, no clock: the golden tests compare its text.
"""

from __future__ import annotations

import re
import xml.etree.ElementTree as ET
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from string import ascii_lowercase

from msgspec import structs

from nova0.host.virt.driver import GuestDisks, disk_name, nvram_name
from nova0.host.virt.libvirt import platform_xml, uefi
from nova0.host.virt.volumes import RbdSource, VolumeSource
from nova0.objects.architecture import AARCH64, X86_64
from nova0.objects.devices import VIF_ALIASES
from nova0.objects.errors import DriverError
from nova0.objects.host import Hardware
from nova0.objects.instance import Instance
from nova0.objects.network.topology import Port
from nova0.objects.volume import AttachedVolume
from nova0.system.packages import local_name

NAMESPACE = "https://nova0.dev/xmlns/guest/1"
CONSOLE_LOG, SCREEN = "console.log", "vnc"
DRIVE = "ua-cdrom"  # the alias that tells its CD drive from a config drive
VOLUME = "ua-volume-"  # with the id of its attachment: the alias of a volume
AGENT_CHANNEL = "org.qemu.guest_agent.0"
PCIE_PORTS = 9  # beside those of its interfaces: three or more stay free for what is attached while it runs
MOST_SOCKET_PATH = 107  # bytes the kernel takes for a UNIX socket's path
DEFAULT_COMMAND_LINE = "console=ttyS0 quiet"
ARM_COMMAND_LINE = "console=ttyAMA0 quiet"

_NOT_XML = re.compile(r"[\x00-\x1f\x7f\ud800-\udfff\ufffe\uffff]")
_WORD = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{0,63}")

ET.register_namespace("nova0", NAMESPACE)


@dataclass(frozen=True, kw_only=True)
class HostCapabilities:
    """What of this host shows in a guest's definition."""

    cluster_id: str
    virt_type: str  # kvm | qemu
    emulator: str  # path of qemu-system-…
    arch: str = "x86_64"
    vnc: bool = True
    hardware: Hardware = field(default_factory=Hardware)
    firmwares: tuple[uefi.Firmware, ...] = ()
    nic_replacements: Mapping[str, str] = field(default_factory=dict)  # for the models that QEMU lacks


def guest_xml(instance: Instance, disks: GuestDisks, capabilities: HostCapabilities) -> str:
    """The whole domain. Taps are there before (`managed='no'`): bridge, rules and addresses are not libvirt's."""
    properties = _properties(instance)
    domain = ET.Element("domain", type=capabilities.virt_type)
    _text(domain, "name", instance.domain_name)
    _text(domain, "uuid", instance.uuid)
    domain.append(_metadata(instance, disks, capabilities))
    _text(domain, "memory", instance.flavor.memory_mb, unit="MiB")
    _text(domain, "vcpu", instance.flavor.vcpus)
    domain.append(_sysinfo(instance))
    domain.append(_os(instance, disks, properties, capabilities))
    features = ET.SubElement(domain, "features")
    ET.SubElement(features, "acpi")
    if capabilities.arch == X86_64:
        ET.SubElement(features, "apic")
    if capabilities.hardware.cpu_mode != "none" or capabilities.hardware.cpu_for(instance).model:
        domain.append(_cpu(instance, capabilities.hardware))
    has_x86_kvm = (capabilities.arch, capabilities.virt_type) == (X86_64, "kvm")
    if instance.cpu_layout:
        platform_xml.add_cpu_layout(domain, instance.cpu_layout, has_x86_kvm)
    ET.SubElement(domain, "clock", offset="utc")
    _text(domain, "on_poweroff", "destroy")
    _text(domain, "on_reboot", "restart")
    _text(domain, "on_crash", "destroy")
    domain.append(_devices(instance, disks, properties, capabilities))
    if firmware := firmware_of(instance, capabilities):
        boot_disk = instance.rescue.disk if instance.rescue else instance.disk
        platform_xml.add_firmware(domain, firmware, disks.directory / nvram_name(boot_disk))
    if instance.devices.windows:
        platform_xml.add_windows_settings(domain, has_x86_kvm)
    _check(domain, instance)
    ET.indent(domain)
    return ET.tostring(domain, encoding="unicode") + "\n"


def _properties(instance: Instance) -> dict[str, str]:
    """Return the image's properties, overridden by those of the rescue image while the server is rescued."""
    rescue = dict(instance.rescue.image.properties) if instance.rescue else {}
    if instance.devices.disk_bus == "ide" or instance.boot_devices.secure_boot == "required":
        rescue.pop("hw_machine_type", None)  # Each of these exists on only one machine type.
    return instance.image_properties | rescue


def firmware_of(instance: Instance, capabilities: HostCapabilities) -> uefi.Firmware | None:
    """Return the guest's UEFI build, or None if it boots with a BIOS. Raise DriverError if the host has none."""
    devices = instance.boot_devices
    if devices.firmware == "bios" and capabilities.arch != AARCH64:
        return None
    board, secure = _board(instance, _properties(instance), capabilities), devices.secure_boot == "required"
    if (firmware := uefi.choose(capabilities.firmwares, board, secure)) is None:
        package = local_name("qemu-efi-aarch64" if capabilities.arch == AARCH64 else "ovmf")
        what = "UEFI firmware with Secure Boot" if secure else "UEFI firmware"
        raise DriverError(f"there is no {what} for the machine type {board}: install {package} and restart nova0")
    return firmware


def _check(domain: ET.Element, instance: Instance) -> None:
    """Raises DriverError for what XML has no place for: libvirt would say no more than that it can't parse it."""
    for element in domain.iter():
        for what, text in ((element.tag, element.text or ""), *element.attrib.items()):
            if _NOT_XML.search(text):
                where = f"server {instance.uuid}: {element.tag} {what}"
                raise DriverError(f"{where}: {text!r:.100} contains control characters")


def _word(properties: dict[str, str], name: str, usual: str) -> str:
    """An image's property that names a kind of device. Raises DriverError."""
    word = properties.get(name, usual)
    if not _WORD.fullmatch(word):
        raise DriverError(f"image property {name}: {word!r:.100} is not a valid device type: change it on the image")
    return word


def metadata_xml(text: str) -> dict[str, str]:
    """cluster, generation, directory … from our element as libvirt returns it; the inverse of `_metadata`."""
    return dict(ET.fromstring(text).attrib)  # noqa: S314  libvirt's own answer


def _metadata(instance: Instance, disks: GuestDisks, capabilities: HostCapabilities) -> ET.Element:
    metadata = ET.Element("metadata")
    ET.SubElement(
        metadata,
        f"{{{NAMESPACE}}}guest",
        cluster=capabilities.cluster_id,
        uuid=instance.uuid,
        generation=str(instance.generation),
        name=_NOT_XML.sub("\N{REPLACEMENT CHARACTER}", instance.name),  # for show
        project=instance.project_id,
        directory=str(disks.directory),
    )
    return metadata


def _sysinfo(instance: Instance) -> ET.Element:
    """What cloud-init knows an OpenStack cloud by; without it, it never asks for metadata, keys and user data."""
    sysinfo = ET.Element("sysinfo", type="smbios")
    system = ET.SubElement(sysinfo, "system")
    for name, value in (
        ("manufacturer", "OpenStack Foundation"),
        ("product", "OpenStack Nova"),
        ("serial", instance.uuid),
        ("uuid", instance.uuid),
        ("family", "Virtual Machine"),
    ):
        _text(system, "entry", value, name=name)
    return sysinfo


def _cpu(instance: Instance, hardware: Hardware) -> ET.Element:
    given = hardware.cpu_for(instance)
    if not given.model:
        return ET.Element("cpu", mode="host-passthrough" if hardware.cpu_mode == "host-passthrough" else "host-model")
    cpu = ET.Element("cpu", mode="custom", match="exact", check="none")  # domain/cpu_check.py says why.
    _text(cpu, "model", given.model, fallback="forbid")
    for name in given.features:
        ET.SubElement(cpu, "feature", policy="require", name=name)
    return cpu


def _os(
    instance: Instance, disks: GuestDisks, properties: dict[str, str], capabilities: HostCapabilities
) -> ET.Element:
    os = ET.Element("os")
    _text(os, "type", "hvm", arch=capabilities.arch, machine=_board(instance, properties, capabilities))
    if disks.kernel is not None:
        _text(os, "kernel", disks.kernel)
        if disks.ramdisk is not None:
            _text(os, "initrd", disks.ramdisk)
        default = ARM_COMMAND_LINE if capabilities.arch == AARCH64 else DEFAULT_COMMAND_LINE
        # An emulator that lacks CPU time delivers too few ticks for Linux's timer test, and the kernel panics.
        prefix = "no_timer_check " if (capabilities.virt_type, capabilities.arch) == ("qemu", "x86_64") else ""
        _text(os, "cmdline", prefix + properties.get("os_command_line", default))
    elif not _disks_say_order(instance):
        ET.SubElement(os, "boot", dev="hd")
    if instance.devices.boot_menu:
        ET.SubElement(os, "bootmenu", enable="yes")
    ET.SubElement(os, "smbios", mode="sysinfo")
    return os


def _board(instance: Instance, properties: dict[str, str], capabilities: HostCapabilities) -> str:
    asked = _word(properties, "hw_machine_type", "pc" if capabilities.arch == "x86_64" else "virt")
    return capabilities.hardware.machine_type_for(instance, properties) or asked


def _devices(
    instance: Instance, disks: GuestDisks, properties: dict[str, str], capabilities: HostCapabilities
) -> ET.Element:
    devices = ET.Element("devices")
    _text(devices, "emulator", capabilities.emulator)
    board = _board(instance, properties, capabilities)
    has_ide = board.startswith("pc") and "q35" not in board
    usual = "ide" if has_ide else "sata" if capabilities.arch == "x86_64" else "virtio"
    wanted = instance.devices
    _add_disks(devices, instance, disks, _word(properties, "hw_cdrom_bus", usual).lower())
    cd_volumes = devices.findall("disk[@type='network'][@device='cdrom']/target")
    for target in cd_volumes:
        if target.get("bus") in ("ide", "virtio"):
            target.set("bus", "scsi" if usual == "virtio" else usual)
    buses = {target.get("bus") for target in devices.iterfind("disk/target")}
    has_usb_input = wanted.windows or wanted.keyboard
    ET.SubElement(devices, "controller", type="usb", model="qemu-xhci" if "usb" in buses or has_usb_input else "none")
    if wanted.scsi_model or ("scsi" in buses and (_is_stable_rescue(instance) or instance.drive or cd_volumes)):
        ET.SubElement(devices, "controller", type="scsi", model=wanted.scsi_model or "virtio-scsi")
    for disk in devices.findall("disk") if wanted.disk_bus != "virtio" or cd_volumes else ():
        platform_xml.add_drive_address(disk, devices)
    if wanted.tpm_version:
        devices.append(platform_xml.tpm(wanted))
    devices.extend([interface(port, properties, capabilities) for port in instance.ports])
    if "q35" in board or board.startswith("virt"):
        ET.SubElement(devices, "controller", type="pci", model="pcie-root")
        controllers = bool(wanted.scsi_model) + has_usb_input + wanted.keyboard
        for _ in range(
            PCIE_PORTS + controllers + len(instance.ports) + len(instance.volumes) + len(instance.blank_disks)
        ):
            ET.SubElement(devices, "controller", type="pci", model="pcie-root-port")
    if instance.image_says("hw_qemu_guest_agent"):
        ET.SubElement(ET.SubElement(devices, "channel", type="unix"), "target", type="virtio", name=AGENT_CHANNEL)
    serial = ET.SubElement(devices, "serial", type="pty")
    ET.SubElement(serial, "log", file=str(disks.directory / CONSOLE_LOG), append="on")
    ET.SubElement(serial, "target", port="0")
    screen = disks.directory / SCREEN
    if capabilities.vnc and fits(screen):
        ET.SubElement(devices, "input", type="tablet", bus="usb" if wanted.windows else "virtio")
        # UEFI has a driver only for USB, which cloud kernels lack. QEMU uses the keyboard that was activated last.
        for bus in ("usb", "virtio") if wanted.keyboard else ():
            ET.SubElement(devices, "input", type="keyboard", bus=bus)
        devices.append(_screen(screen))
        video = ET.SubElement(devices, "video")
        ET.SubElement(video, "model", type=wanted.video_model or ("vga" if capabilities.arch == "x86_64" else "virtio"))
    ET.SubElement(devices, "memballoon", model="virtio")
    rng = ET.SubElement(devices, "rng", model="virtio")
    _text(rng, "backend", "/dev/urandom", model="random")
    if capabilities.arch == "x86_64":
        ET.SubElement(devices, "panic", model="isa")  # a kernel that panics says so, and is not taken for running
    return devices


def interface(port: Port, properties: dict[str, str], capabilities: HostCapabilities) -> ET.Element:
    element = ET.Element("interface", type="ethernet")
    ET.SubElement(element, "mac", address=port.mac)
    ET.SubElement(element, "target", dev=port.tap, managed="no")
    model = _word(properties, "hw_vif_model", "virtio").lower()
    model = VIF_ALIASES.get(model, model)
    ET.SubElement(element, "model", type=capabilities.nic_replacements.get(model, model))
    ET.SubElement(element, "mtu", size=str(port.mtu))
    return element


def _is_stable_rescue(instance: Instance) -> bool:
    """The rescue disk comes last, so that the others keep their names. Else it comes first."""
    properties = instance.rescue.image.properties if instance.rescue and not instance.drive else {}
    return "hw_rescue_device" in properties or "hw_rescue_bus" in properties


def _disks_say_order(instance: Instance) -> bool:
    others = any(volume.boot_index or volume.is_cdrom for volume in instance.volumes) and not instance.rescue
    return bool(_is_stable_rescue(instance) or instance.drive or others)


def _add_disks(devices: ET.Element, instance: Instance, disks: GuestDisks, cdrom_bus: str) -> None:
    drive, disk_bus = instance.drive, instance.devices.disk_bus
    rescue = None if drive else instance.rescue  # a rescue from an ISO has no disk
    if rescue and not _is_stable_rescue(instance):
        _add_disk(devices, disks.directory / disk_name(rescue.disk), "qcow2", "disk", disk_bus, "vd")
    root = None
    if first := next((volume for volume in instance.volumes if volume.boot_index == 0), None):
        root = volume_disk(first, disks.volumes[first.attachment_id], devices)
        devices.append(root)
    elif instance.root_volume:
        raise DriverError(f"server {instance.uuid} has lost its root volume: create a new server from that volume")
    elif disks.base is not None or instance.image or instance.flavor.root_gb:
        root = _add_disk(devices, disks.root(instance), "qcow2", "disk", disk_bus, "vd")
        if disks.shared:  # another host goes on with it, and may have written its header
            root[0].set("cache", "none")
            ET.SubElement(root[1], "seclabel", model="dac", relabel="no")  # it would be root's when the guest ends
            ET.SubElement(root, "backingStore")
    if root is not None and _disks_say_order(instance) and not rescue:
        ET.SubElement(root, "boot", order="2" if drive and drive.boots_first else "1")
    for blank in instance.blank_disks:
        name = _own_name(blank.device, devices)
        added = _add_disk(devices, disks.of(instance, blank), "qcow2", "disk", disk_bus, "vd")
        added.findall("target")[0].set("dev", name)
        _text(added, "serial", blank.serial)
    if disks.config_drive is not None:
        _add_disk(devices, disks.config_drive, "raw", "cdrom", cdrom_bus)
    if drive:  # on a bus on which its CD can be changed
        added = _add_disk(devices, disks.cdrom, "raw", "cdrom", "scsi" if cdrom_bus == "virtio" else cdrom_bus)
        ET.SubElement(added, "boot", order="1" if drive.boots_first else "2")
        ET.SubElement(added, "alias", name=DRIVE)
    if rescue and _is_stable_rescue(instance):
        device = _word(rescue.image.properties, "hw_rescue_device", "disk")
        bus = _word(rescue.image.properties, "hw_rescue_bus", cdrom_bus if device == "cdrom" else "virtio")
        last = _add_disk(devices, disks.directory / disk_name(rescue.disk), "qcow2", device, bus)
        ET.SubElement(last, "boot", order="1")
    for volume in instance.volumes:
        if volume is not first:
            devices.append(volume_disk(volume, disks.volumes[volume.attachment_id], devices))
            if volume.boot_index and not instance.rescue and disks.kernel is None:
                ET.SubElement(devices[-1], "boot", order=str(2 + volume.boot_index))


def volume_disk(volume: AttachedVolume, source: VolumeSource, devices: ET.Element) -> ET.Element:
    """Under its own name, unless a disk among `devices` has that. Any error pauses the guest: a connector passes on no
    more than that a write failed, and one that has died is started again."""
    disk = ET.Element("disk", type="network", device="cdrom" if volume.is_cdrom else "disk")
    ET.SubElement(disk, "driver", name="qemu", type="raw", cache="none", error_policy="stop", discard="unmap")
    disk.append(volume_source(volume.attachment_id, source))
    ET.SubElement(disk, "target", dev=_own_name(volume.device, devices), bus=volume.bus)
    if volume.read_only:
        ET.SubElement(disk, "readonly")
    elif volume.multiattach:
        ET.SubElement(disk, "shareable")
    if limits := {name: most for name, most in structs.asdict(volume.limits).items() if most}:
        iotune = ET.SubElement(disk, "iotune")
        for name, most in limits.items():
            _text(iotune, name, most)
    _text(disk, "serial", volume.volume_id)
    ET.SubElement(disk, "alias", name=VOLUME + volume.attachment_id)
    return disk


def _own_name(device: str, devices: ET.Element) -> str:
    taken = {target.get("dev") for target in devices.iterfind("disk[@type='file']/target")}
    return device.replace("vd", "vdz", 1) if device in taken else device


def volume_source(attachment_id: str, source: VolumeSource) -> ET.Element:
    """The key of an RbdSource is in libvirt's secret that has the attachment's id."""
    if not isinstance(source, RbdSource):
        element = ET.Element("source", protocol="nbd")
        ET.SubElement(element, "host", transport="unix", socket=str(source))
        return element
    element = ET.Element("source", protocol="rbd", name=f"{source.pool}/{source.image}")
    for address, port in source.monitors:
        ET.SubElement(element, "host", name=address, port=str(port))
    ET.SubElement(ET.SubElement(element, "auth", username=source.user), "secret", type="ceph", uuid=attachment_id)
    return element


def with_source(text: str, attachment_id: str, source: VolumeSource) -> str | None:
    """A domain whose disk of that attachment has that source; None where it has that already, or no such disk."""
    domain, new = ET.fromstring(text), volume_source(attachment_id, source)  # noqa: S314  libvirt's own answer
    disk = _volumes(domain).get(attachment_id)
    if disk is None or _parts(old := disk.findall("source")[0]) == _parts(new):
        return None
    disk[list(disk).index(old)] = new
    return ET.tostring(domain, encoding="unicode")


def _parts(source: ET.Element) -> list[tuple[str, dict[str, str]]]:
    return [(part.tag, part.attrib) for part in source.iter()]


def volumes(text: str) -> dict[str, ET.Element]:
    """A domain's disks that are volumes, by attachment."""
    return _volumes(ET.fromstring(text))  # noqa: S314  libvirt's own answer


def _volumes(domain: ET.Element) -> dict[str, ET.Element]:
    """Each is known by its source, which names the attachment: its alias outlasts a swap."""
    found = {}
    for disk in domain.iterfind("devices/disk"):
        if aliases := [one.attrib["name"] for one in disk.iterfind("alias") if one.attrib["name"].startswith(VOLUME)]:
            names = [secret.attrib["uuid"] for secret in disk.iterfind("source/auth/secret")]
            names += [Path(host.attrib["socket"]).name for host in disk.iterfind("source/host[@socket]")]
            found[names[0] if names else aliases[0].removeprefix(VOLUME)] = disk  # somebody may have edited it
    return found


def _add_disk(
    devices: ET.Element, path: Path | None, disk_format: str, device: str, bus: str, prefix: str = ""
) -> ET.Element:
    """Add a disk under the next free name with `prefix`, or with the usual prefix of its bus.

    virtio has no CD-ROMs, so a CD-ROM on that bus becomes a read-only disk."""
    prefix = prefix or {"virtio": "vd", "sata": "sd", "scsi": "sd", "usb": "sd"}.get(bus, "hd")
    taken = {target.get("dev") for target in devices.iterfind("disk/target")}
    disk = ET.SubElement(
        devices, "disk", type="file", device="cdrom" if device == "cdrom" and bus != "virtio" else "disk"
    )
    driver = ET.SubElement(disk, "driver", name="qemu", type=disk_format)
    if path is not None:
        ET.SubElement(disk, "source", file=str(path))
    ET.SubElement(
        disk, "target", dev=next(prefix + letter for letter in ascii_lowercase if prefix + letter not in taken), bus=bus
    )
    if device == "cdrom":
        ET.SubElement(disk, "readonly")
    else:
        driver.set("discard", "unmap")
    return disk


def _screen(path: Path) -> ET.Element:
    graphics = ET.Element("graphics", type="vnc", sharePolicy="ignore")  # no viewer sends the others away
    ET.SubElement(graphics, "listen", type="socket", socket=str(path))
    return graphics


def taps(text: str, names: list[str]) -> dict[str, bool]:
    """Those taps of a domain in the order of its interfaces, and whether each is virtio's."""
    found = {}
    for interface in ET.fromstring(text).iterfind("devices/interface"):  # noqa: S314  libvirt's own answer
        target, model = interface.find("target"), interface.find("model")
        if target is not None and target.get("dev") in names:
            found[str(target.get("dev"))] = model is not None and str(model.get("type")).startswith("virtio")
    return found


def has_screen(text: str) -> bool:
    """Whether a domain has a VNC screen."""
    return ET.fromstring(text).find("devices/graphics[@type='vnc']") is not None  # noqa: S314  libvirt's own answer


def fits(screen: Path) -> bool:
    """Whether a UNIX socket can have that path."""
    return len(str(screen).encode()) <= MOST_SOCKET_PATH


def with_own_screen(text: str, directory: Path) -> str | None:
    """A domain with its VNC as a UNIX socket in its guest's folder, for one whose VNC listens on TCP; else None."""
    domain = ET.fromstring(text)  # noqa: S314  libvirt's own answer
    devices = domain.find("devices")
    for graphics in devices.findall("graphics[@type='vnc']") if devices is not None else ():
        listen = graphics.find("listen")
        if graphics.get("socket") is None and (listen is None or listen.get("type") != "socket"):
            assert devices is not None
            place = list(devices).index(graphics)
            devices.remove(graphics)
            if fits(directory / SCREEN):
                devices.insert(place, _screen(directory / SCREEN))
            return ET.tostring(domain, encoding="unicode")
    return None


def _text(parent: ET.Element, tag: str, text: object, **attributes: str) -> ET.Element:
    element = ET.SubElement(parent, tag, attributes)
    element.text = str(text)
    return element
