"""Reads the machine's PCI functions from sysfs. It never binds or unbinds a driver."""

from __future__ import annotations

from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

SYSFS = Path("/sys")
_BRIDGE = "0604"  # VFIO accepts a PCI bridge in a group, and cannot pass it through.


@dataclass(frozen=True, kw_only=True)
class Function:
    """One PCI function. IDs and the class are hexadecimal digits in lower case."""

    address: str
    vendor_id: str
    product_id: str
    device_class: str
    device_type: str  # It is type-PCI, type-PF or type-VF, as in Nova.
    iommu_group: str  # It is empty without an IOMMU.
    driver: str
    is_boot_display: bool
    has_active_vfs: bool


def functions(sysfs: Path) -> list[Function]:
    """Return all functions except bridges, ordered by address."""
    found = []
    for path in sorted(sysfs.glob("bus/pci/devices/*")):
        with suppress(FileNotFoundError):  # The device was removed during the scan.
            found.append(_function(path))
    return [one for one in found if not one.device_class.startswith(_BRIDGE)]


def has_iommu(sysfs: Path) -> bool:
    return any(map(_isolates, sysfs.glob("kernel/iommu_groups/*")))


def _isolates(group: Path) -> bool:
    """Return whether an IOMMU backs the group. VFIO's unsafe mode creates groups without one."""
    return group.exists() and _optional(group / "name") != "vfio-noiommu"


def _function(path: Path) -> Function:
    def digits(name: str) -> str:
        return (path / name).read_text().strip().removeprefix("0x")

    is_vf, is_pf = (path / "physfn").exists(), (path / "sriov_totalvfs").exists()
    return Function(
        address=path.name,
        vendor_id=digits("vendor"),
        product_id=digits("device"),
        device_class=digits("class"),
        device_type="type-VF" if is_vf else "type-PF" if is_pf else "type-PCI",
        iommu_group=(path / "iommu_group").readlink().name if _isolates(path / "iommu_group") else "",
        driver=(path / "driver").readlink().name if (path / "driver").is_symlink() else "",
        is_boot_display=_optional(path / "boot_vga") == "1",
        has_active_vfs=(path / "virtfn0").exists(),
    )


def _optional(path: Path) -> str:
    return path.read_text().strip() if path.exists() else ""
