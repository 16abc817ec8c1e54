"""Where on a machine a guest's processors and memory are: pinned CPUs, huge pages, NUMA cells.

Pure functions of libvirt's XML. What is taken is read from the definitions of the other domains, so nothing else has to
be remembered.
"""

from __future__ import annotations

import re
import xml.etree.ElementTree as ET
from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass

from nova0.objects.errors import DriverError, NoSpace
from nova0.objects.flavor import Flavor
from nova0.objects.numa import HUGE_PAGES_MB, PCPU, Wanted


@dataclass(kw_only=True)
class Cell:
    """A cell of the machine. `huge_kib`: page size -> memory in such pages, both KiB."""

    id: int
    memory_kib: int
    shared: set[int]
    dedicated: set[int]
    huge_kib: Counter[int]


def cpu_set(text: str) -> set[int]:
    """Of libvirt's and Nova's form: 2-7,^4. Raises DriverError."""
    chosen: set[int] = set()
    for part in filter(None, text.replace(" ", "").split(",")):
        found = re.fullmatch(r"(\^?)([0-9]{1,4})(?:-([0-9]{1,4}))?", part)
        if not found:
            raise DriverError(f"cpu_dedicated_set: {text!r} is not a valid CPU set: use a value such as 2-7,^4")
        these = set(range(int(found[2]), int(found[3] or found[2]) + 1))
        chosen = chosen - these if found[1] else chosen | these
    return chosen


def cells_of(capabilities: str, dedicated: set[int]) -> list[Cell]:
    cells = []
    for cell in ET.fromstring(capabilities).iterfind("host/topology/cells/cell"):  # noqa: S314  libvirt's own answer
        cpus = {int(cpu.attrib["id"]) for cpu in cell.iterfind("cpus/cpu")}
        pages = sorted((int(page.attrib["size"]), int(page.text or 0)) for page in cell.iterfind("pages"))
        huge = Counter({size: size * count for size, count in pages[1:]})
        cells.append(
            Cell(
                id=int(cell.attrib["id"]),
                memory_kib=int(cell.findtext("memory", "0")) - huge.total(),
                shared=cpus - dedicated,
                dedicated=cpus & dedicated,
                huge_kib=huge,
            )
        )
    return cells


def capacity(cells: list[Cell]) -> tuple[list[dict[str, int]], dict[str, int]]:
    """`numa` and `resources` of a HostState."""
    resources: Counter[str] = Counter()
    for cell in cells:
        resources.update({PCPU: len(cell.dedicated), HUGE_PAGES_MB: cell.huge_kib.total() // 1024})
    return [
        {"cpus": len(cell.shared | cell.dedicated), "memory_mb": (cell.memory_kib + cell.huge_kib.total()) // 1024}
        for cell in cells
    ], dict(+resources)


def take(cells: list[Cell], definitions: Iterable[str]) -> None:
    """Take from the cells what these domains hold."""
    for text in definitions:
        domain = ET.fromstring(text)  # noqa: S314  libvirt's own answer
        for cell in cells:
            for pin in domain.iterfind("cputune/vcpupin"):
                cell.dedicated -= cpu_set(pin.attrib["cpuset"])
            for node in domain.iterfind(f"numatune/memnode[@nodeset='{cell.id}']"):
                number = node.attrib["cellid"]
                kib = sum(int(one.attrib["memory"]) for one in domain.iterfind(f"cpu/numa/cell[@id='{number}']"))
                page = domain.find(f"memoryBacking/hugepages/page[@nodeset='{number}']")
                if page is None:
                    cell.memory_kib -= kib
                else:
                    cell.huge_kib[int(page.attrib["size"])] -= kib


def placed(definition: str, flavor: Flavor, wanted: Wanted, cells: list[Cell]) -> str:
    """The definition, bound to what is free of these cells. Raises NoSpace, DriverError."""
    domain = ET.fromstring(definition)  # noqa: S314  our own
    if wanted.cells:
        _bind(domain, flavor, wanted, cells)
    elif shared := {cpu for cell in cells for cpu in cell.shared}:
        domain.findall("vcpu")[0].set("cpuset", _listed(shared))
    else:
        raise NoSpace("all of the host's CPUs are in cpu_dedicated_set: use a flavor with hw:cpu_policy=dedicated")
    ET.indent(domain)
    return ET.tostring(domain, encoding="unicode") + "\n"


def _bind(domain: ET.Element, flavor: Flavor, wanted: Wanted, cells: list[Cell]) -> None:
    if flavor.vcpus % wanted.cells or flavor.memory_mb % wanted.cells:
        raise DriverError(f"flavor {flavor.name} can't be divided into {wanted.cells} cells: change hw:numa_nodes")
    vcpus, kib = flavor.vcpus // wanted.cells, flavor.memory_mb * 1024 // wanted.cells

    def page_kib(cell: Cell) -> int:
        fitting = [size for size, free in cell.huge_kib.items() if free >= kib and not kib % size]
        return max((size for size in fitting if wanted.page_kib in (0, size)), default=0)

    def fits(cell: Cell) -> bool:
        memory = page_kib(cell) > 0 if wanted.huge_pages else cell.memory_kib >= kib
        return memory and len(cell.dedicated if wanted.dedicated else cell.shared) >= vcpus

    chosen = sorted(filter(fits, cells), key=lambda cell: -cell.memory_kib)[: wanted.cells]
    if len(chosen) < wanted.cells:
        raise NoSpace(
            f"{wanted.cells} NUMA cells with {vcpus} free CPUs and {kib // 1024} MiB are needed, but only "
            f"{len(chosen)} fit: check cpu_dedicated_set and the huge pages of that host, or use another flavor"
        )
    cputune, numatune = ET.SubElement(domain, "cputune"), ET.SubElement(domain, "numatune")
    topology = ET.SubElement((domain.findall("cpu") or [ET.SubElement(domain, "cpu")])[0], "numa")
    pages = ET.SubElement(ET.SubElement(domain, "memoryBacking"), "hugepages") if wanted.huge_pages else None
    used: set[int] = set()
    for number, cell in enumerate(chosen):
        own = range(number * vcpus, (number + 1) * vcpus)
        for at, vcpu in enumerate(own):
            cpus = {sorted(cell.dedicated)[at]} if wanted.dedicated else cell.shared
            ET.SubElement(cputune, "vcpupin", vcpu=str(vcpu), cpuset=_listed(cpus))
            used |= cpus
        ET.SubElement(topology, "cell", id=str(number), cpus=_listed(own), memory=str(kib), unit="KiB")
        ET.SubElement(numatune, "memnode", cellid=str(number), mode="strict", nodeset=str(cell.id))
        if pages is not None:
            ET.SubElement(pages, "page", size=str(page_kib(cell)), unit="KiB", nodeset=str(number))
    ET.SubElement(cputune, "emulatorpin", cpuset=_listed(used))


def _listed(numbers: Iterable[int]) -> str:
    return ",".join(map(str, sorted(numbers)))
