"""What a flavor and an image ask of a machine's processors and memory, as scheduler and driver both read it."""

from __future__ import annotations

import re
from dataclasses import dataclass

from nova0.objects.flavor import Flavor

PCPU, HUGE_PAGES_MB = "PCPU", "HUGE_PAGES_MB"  # resource classes: dedicated processors, and MiB in huge pages
SMALL_KIB = 4
_KIB = {"": 1, "k": 1, "m": 1024, "g": 1024**2}


@dataclass(frozen=True, kw_only=True)
class Wanted:
    """`cells`: of the guest, each on a cell of the machine; 0 for a guest that may be anywhere. `page_kib`: the size of
    its huge pages, 0 for any."""

    cells: int
    dedicated: bool
    huge_pages: bool
    page_kib: int


def wanted(flavor: Flavor, image_properties: dict[str, str]) -> Wanted:
    """By hw:numa_nodes, hw:cpu_policy and hw:mem_page_size. The image has a say in the first two where the flavor is
    silent; huge pages only a flavor gives."""

    def asked(name: str) -> str:
        return (flavor.extra_specs.get(f"hw:{name}") or image_properties.get(f"hw_{name}", "")).lower()

    pages = flavor.extra_specs.get("hw:mem_page_size", "").lower()
    size = re.fullmatch(r"([0-9]{1,9})([kmg]?)i?b?", pages)
    page_kib = int(size[1]) * _KIB[size[2]] if size else 0
    huge, dedicated = pages == "large" or page_kib > SMALL_KIB, asked("cpu_policy") == "dedicated"
    cells = int(asked("numa_nodes")) if re.fullmatch(r"[0-9]{1,4}", asked("numa_nodes")) else 0
    return Wanted(cells=cells or int(huge or dedicated), dedicated=dedicated, huge_pages=huge, page_kib=page_kib)
