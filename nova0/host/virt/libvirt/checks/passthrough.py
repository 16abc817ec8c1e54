"""Checks the IOMMU, and that the devices in the `[pci]` options can be passed through."""

from __future__ import annotations

from collections.abc import Iterator

from nova0.drivers.findings import OK, WARNING, Finding, Look
from nova0.host.virt.libvirt.pci import inventory, sysfs
from nova0.host.virt.libvirt.pci.options import Options

_ENABLE = "enable VT-d, AMD-Vi or the SMMU in the firmware; with an Intel CPU, also boot with intel_iommu=on"


def check(look: Look, options: Options) -> list[Finding]:
    """Return the findings. A missing IOMMU is a warning only on a host that is configured for passthrough."""
    is_configured = bool(options.specs or options.aliases)
    if sysfs.has_iommu(look.root / "sys"):
        return [Finding("IOMMU", OK, "enabled"), *(_devices(look, options) if is_configured else ())]
    if is_configured:
        return [Finding("IOMMU", WARNING, "not enabled, so no PCI device can be passed through", _ENABLE)]
    return [Finding("IOMMU", OK, "not enabled (only PCI passthrough needs it)")]


def _devices(look: Look, options: Options) -> Iterator[Finding]:
    groups = [one for one in inventory.groups(sysfs.functions(look.root / "sys"), options, {}) if one.is_listed]
    for group in groups:
        subject = f"PCI {group.addresses[0]}"
        if group.problem:
            found, _, remedy = group.problem.rpartition(": ")
            yield Finding(subject, WARNING, found, remedy)
        elif len(group.aliases) > 1:
            found = f"the aliases {' and '.join(group.aliases)} match its group, which counts only as {group.alias}"
            yield Finding(subject, WARNING, found, "keep one [pci] alias for each IOMMU group")
        else:
            yield Finding(subject, OK, f"offered as {group.alias}")
    matched = {name for group in groups for name in group.aliases}
    for name in dict.fromkeys(alias.name for alias in options.aliases if alias.name not in matched):
        remedy = "compare the [pci] options with the output of `lspci -nn`"
        yield Finding(f"PCI alias {name}", WARNING, "no device in [pci] device_spec matches it", remedy)
