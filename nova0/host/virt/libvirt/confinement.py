"""What holds a guest's QEMU in: control groups of the machine, and the files of a guest given to QEMU's user."""

from __future__ import annotations

import contextlib
import xml.etree.ElementTree as ET
from pathlib import Path
from typing import Any

from nova0.host.disk import file_server
from nova0.host.disk.ownership import Owner
from nova0.host.virt.libvirt.library import libvirt

CONTROLLERS = ("cpu", "cpuacct", "memory", "devices")  # what libvirt bounds guests with
CGROUPS = Path("/sys/fs/cgroup")
SPARE_KIB = 2 * 1024**2  # beside a guest's memory: QEMU itself, its screen, the code that emulation makes


def controllers(root: Path = CGROUPS) -> list[str]:
    """Those of CONTROLLERS that this machine has, in either version, and where groups can be made."""
    unified = root / "cgroup.controllers"
    try:
        there = [*unified.read_text().split(), "devices"] if unified.exists() else []
    except OSError:
        there = []
    return [name for name in CONTROLLERS if _takes_groups(root if name in there else root / name)]


def _takes_groups(folder: Path) -> bool:
    probe = folder / "nova0-probe"
    try:
        if not (folder / "cgroup.procs").exists():
            return False
        probe.mkdir(exist_ok=True)
        probe.rmdir()
    except OSError:
        return False
    return True


def bound(domain: Any) -> None:
    """Keep a started guest's QEMU within its memory and some to spare, where the machine can. Afterwards, since a bound
    at the start would have libvirt lock that much memory, which not every machine lets it."""
    with contextlib.suppress(libvirt.libvirtError):
        most = {"hard_limit": domain.maxMemory() + SPARE_KIB}
        domain.setMemoryParameters(most, libvirt.VIR_DOMAIN_AFFECT_LIVE)


def remove_saved_limit(domain: Any) -> None:
    """Remove the limit of `bound` from a suspended guest's saved state, because it would apply at the start."""
    if domain.hasManagedSaveImage():
        saved = ET.fromstring(domain.managedSaveGetXMLDesc(libvirt.VIR_DOMAIN_SAVE_IMAGE_XML_SECURE))  # noqa: S314
        if (limits := saved.find("memtune")) is not None:
            saved.remove(limits)
            domain.managedSaveDefineXML(ET.tostring(saved, encoding="unicode"))


def hand_over(xml: str, folder: Path, owner: Owner) -> None:
    """Give a stopped guest's folder and the files that libvirt names to QEMU's user. Never what a disk's header
    names: that user may have written it. Raises OSError."""
    owner.folder(folder)
    domain = ET.fromstring(xml)  # noqa: S314  libvirt's own answer
    found = [*domain.iterfind("devices/disk/source[@file]"), *domain.iterfind("devices/serial/log[@file]")]
    paths = {Path(element.attrib["file"]) for element in found}
    paths |= {Path(text) for name in ("os/kernel", "os/initrd") if (text := domain.findtext(name))}
    paths |= {Path(text) for text in [domain.findtext("os/nvram")] if text and Path(text).exists()}
    for path in paths:
        if path.parent == folder or file_server.exists(path):
            owner.file(path)
