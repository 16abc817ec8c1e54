"""Assigns IOMMU groups to servers. The functions block, so the driver calls them on a real thread."""

from __future__ import annotations

from collections import defaultdict
from typing import Any

from nova0.host.virt.libvirt.domain import lookup
from nova0.host.virt.libvirt.library import libvirt
from nova0.host.virt.libvirt.pci import hostdev, inventory, sysfs
from nova0.host.virt.libvirt.pci.inventory import Group, Holder
from nova0.host.virt.libvirt.pci.options import Options
from nova0.objects import pci
from nova0.objects.errors import DriverError, NoSpace
from nova0.objects.instance import Instance


def survey(conn: Any, cluster_id: str, options: Options) -> list[Group]:
    """Return the machine's groups, each with the domains that have it, whether they run or not."""
    functions = sysfs.functions(sysfs.SYSFS)
    # A domain can only be running with a device that is bound to VFIO, so most hosts need not read their domains.
    may_be_held = options.specs or any("vfio" in one.driver for one in functions)
    return inventory.groups(functions, options, _holders(conn, cluster_id) if may_be_held else {})


def wanted(instance: Instance, options: Options) -> dict[str, int]:
    """Return the number of groups to attach for each alias. Raise DriverError if the server requires NUMA affinity."""
    counts = {name: n for name, n in pci.requested(instance.flavor).items() if n and name not in options.counted_only}
    of_image = instance.image_properties.get("hw_pci_numa_affinity_policy")
    policy = instance.flavor.extra_specs.get("hw:pci_numa_affinity_policy") or of_image
    if counts and policy in ("required", "socket"):
        raise DriverError(f"nova0 does not support pci_numa_affinity_policy={policy}: remove it from flavor and image")
    return counts


def choose(groups: list[Group], uuid: str, counts: dict[str, int]) -> dict[str, str]:
    """Return the alias for each address that the server gets. It keeps the groups that it has. Raise NoSpace.

    The caller must hold a lock from `survey` until the domain is defined.
    """
    chosen: dict[str, str] = {}
    for alias, count in counts.items():
        free = [group for group in groups if _is_usable(group, uuid, alias)]
        if len(free) < count:
            raise NoSpace(
                f"the flavor needs {count} of the PCI alias {alias.lower()!r:.80}, but the host has {len(free)} free: "
                "see `nova0 hosts --pci`"
            )
        for group in sorted(free, key=lambda group: not group.holders)[:count]:
            chosen |= dict.fromkeys(group.addresses, alias)
    return chosen


def check_start(domain: Any, cluster_id: str, options: Options) -> None:
    """Raise DriverError if a stopped domain has a device that is no longer offered to it.

    After a hardware change, the address may belong to a device of the host, which libvirt would take from its driver.
    """
    if domain.isActive() or not (assigned := hostdev.assigned(domain.XMLDesc())):
        return
    groups = {address: one for one in survey(domain.connect(), cluster_id, options) for address in one.addresses}
    for address, alias in assigned.items():
        if address not in groups or not _is_usable(groups[address], domain.UUIDString(), alias):
            raise DriverError(
                f"its PCI device {address} is no longer available: see `nova0 hosts --pci`, or hard-reboot the server "
                "to assign another device"
            )


def _is_usable(group: Group, uuid: str, alias: str) -> bool:
    return not group.problem and group.alias.upper() == alias and all(one.uuid == uuid for one in group.holders)


def _holders(conn: Any, cluster_id: str) -> dict[str, set[Holder]]:
    found = defaultdict(set)
    for domain in conn.listAllDomains():
        try:
            # A running domain can have other devices than its next start will have.
            texts = {domain.XMLDesc(), domain.XMLDesc(libvirt.VIR_DOMAIN_XML_INACTIVE)}
            for address in (address for text in texts for address in hostdev.addresses(text)):
                found[address].add(Holder(domain.UUIDString(), domain.name(), bool(lookup.about(domain, cluster_id))))
        except libvirt.libvirtError as error:
            if error.get_error_code() != libvirt.VIR_ERR_NO_DOMAIN:
                raise
    return found
