"""The domain that a target runs for a guest that comes, and the cookies that go with it. Pure functions.

The source's XML never reaches libvirt. The target takes its own definition, made as the controller ordered, and copies
into it only what a running guest must find unchanged and what reaches nothing of the host: machine type, processor,
controllers, and where each device sits. All raise NotAllowed.
"""

from __future__ import annotations

import re
import xml.etree.ElementTree as ET

from nova0.host.virt.libvirt.domain import clone_memory, cpu_check
from nova0.mesh.errors import NotAllowed
from nova0.system import bounded_xml

_PLAIN = re.compile(r"[A-Za-z0-9_.:+-]{0,64}")
MAX_NODES = 8192
MAX_DEPTH = 7
_CPU = {"model", "vendor", "feature", "topology", "maxphysaddr"}
_CONTROLLER = {"model", "target", "address", "master"}
_CONTROLLERS = {"pci", "usb", "ide", "sata", "scsi", "virtio-serial"}
_ADDRESSES = {"pci", "drive", "isa", "usb", "virtio-serial", "virtio-mmio"}
_ALWAYS_THERE = {("input", "mouse", "ps2"), ("input", "keyboard", "ps2")}
_UNSEEN = {"emulator", "controller", "console", "audio"}  # by a guest, or not as a device of their own
# What a cookie may have. Not a domain to be defined, bitmaps of disks, locks, or a screen or switch to connect to.
_COOKIE = {"name", "uuid", "hostname", "hostuuid", "nbd", "cpu", "allowReboot", "capabilities", "statistics"}


def domain(theirs: bytes, ours: str) -> str:
    """`ours`: the target's definition, as libvirt gives it for a migration."""
    source, made = _parsed(theirs), ET.fromstring(ours)  # noqa: S314  libvirt's own answer
    for path in ("name", "uuid", "memory", "vcpu", "os/type"):
        if source.findtext(path) != made.findtext(path):
            raise NotAllowed(
                f"the guest's {path} is {source.findtext(path)!r:.80}, but {made.findtext(path)} was expected"
            )
    _one(made, "os/type").set("machine", _plain(_one(source, "os/type").get("machine", "")))
    _take_cpu(source, made)
    if clone_memory.has_backend(source):
        clone_memory.set_backend(made)
        if source.find("devices/memballoon[@model='none']") is not None:
            clone_memory.remove_balloon(made)
    devices, wanted = _one(made, "devices"), _devices(source)
    there = _devices(made)
    if differing := sorted(wanted.keys() ^ there.keys()):
        what = " ".join(filter(None, differing[0]))[:100]
        has = "has an unexpected device" if differing[0] in wanted else "lacks an expected device"
        raise NotAllowed(f"the guest {has} ({what}): reboot it with --hard first, or use cold migration")
    for key, device in there.items():
        for address in device.findall("address"):
            device.remove(address)
        device.extend([_copy(address, set()) for address in wanted[key].findall("address")[:1]])
    for controller in devices.findall("controller"):
        devices.remove(controller)
    for controller in source.iterfind("devices/controller"):
        if controller.get("type") not in _CONTROLLERS:
            raise NotAllowed(f"the guest has an unsupported device controller: {controller.get('type')!r:.80}")
        devices.append(_copy(controller, _CONTROLLER))
    return ET.tostring(made, encoding="unicode")


def cookie(theirs: bytes) -> bytes:
    """What libvirt sends along with a call or an answer, without what names anything of a host."""
    if not theirs:
        return b""
    source, made = _parsed(theirs), ET.Element("qemu-migration")
    made.extend([part for part in source if part.tag in _COOKIE])
    for nbd in made.iterfind("nbd"):
        nbd.attrib.pop("port", None)
    return ET.tostring(made) + b"\0"


def disk_bytes(theirs: bytes, target: str) -> int:
    """The size of that disk, as the source's first cookie says."""
    capacity = _one(_parsed(theirs), f"nbd/disk[@target='{target}']").get("capacity", "")
    if not re.fullmatch(r"[1-9][0-9]{0,17}", capacity):
        raise NotAllowed(f"{capacity!r:.80} is not a valid disk size")
    return int(capacity)


def _parsed(text: bytes) -> ET.Element:
    try:
        if b"<!" in text:
            raise ValueError("declarations and comments are not allowed")
        return bounded_xml.parse(text.removesuffix(b"\0"), max_nodes=MAX_NODES, max_depth=MAX_DEPTH)
    except ValueError as error:
        raise NotAllowed(f"the migration XML can't be read: {error}") from None


def _one(parent: ET.Element, path: str) -> ET.Element:
    if (found := parent.find(path)) is None:
        raise NotAllowed(f"the migration XML has no {path}")
    return found


def _take_cpu(source: ET.Element, made: ET.Element) -> None:
    """Give the target's definition the CPU that the guest runs with. Only the NUMA cells stay the target's own."""
    own, theirs = made.find("cpu"), source.find("cpu")
    cpu = ET.Element("cpu") if theirs is None else _copy(theirs, _CPU)
    cpu_check.disable(cpu)
    if own is not None:
        cpu.extend([part for part in own if part.tag not in _CPU])
        made.remove(own)
    if cpu.attrib or len(cpu):
        made.append(cpu)


def _devices(tree: ET.Element) -> dict[tuple[str, ...], ET.Element]:
    """By what tells each from the others in its guest's eyes."""
    found = {}
    for device in _one(tree, "devices"):
        key = (
            device.tag,
            *(device.get(name, "") for name in ("type", "device", "bus", "model") if name in device.attrib),
        )
        if device.tag in _UNSEEN or key in _ALWAYS_THERE:
            continue
        for path, name in (
            ("mac", "address"),
            ("model", "type"),
            ("target", "dev"),
            ("target", "bus"),
            ("target", "name"),
        ):
            key += tuple(part.get(name, "") for part in device.iterfind(path))
        key += tuple(serial.text or "" for serial in device.iterfind("serial"))  # of a disk: which volume it is
        if key in found:
            raise NotAllowed(f"the guest has the same {device.tag!r:.80} twice")
        found[key] = device
    return found


def _copy(element: ET.Element, children: set[str]) -> ET.Element:
    """With those children, and nothing in it but plain words."""
    if element.tag == "address" and element.get("type") not in _ADDRESSES:
        raise NotAllowed(f"a device has the unsupported address type {element.get('type')!r:.80}")
    made = ET.Element(element.tag, {_plain(name): _plain(value) for name, value in element.items()})
    made.text = _plain((element.text or "").strip())
    made.extend([_copy(child, set()) for child in element if child.tag in children])
    return made


def _plain(text: str) -> str:
    if not _PLAIN.fullmatch(text):
        raise NotAllowed(f"{text!r:.80} is not allowed in the migration XML")
    return text
