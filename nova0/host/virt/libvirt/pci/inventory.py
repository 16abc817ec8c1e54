"""Decides which IOMMU groups the host offers, and under which alias.

The group is the unit, because the IOMMU does not isolate its functions from each other. Each group counts for one
alias only, so that the scheduler's counts cannot promise it twice.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Mapping
from dataclasses import dataclass
from typing import NamedTuple

from nova0.host.virt.libvirt.pci.options import Options
from nova0.host.virt.libvirt.pci.sysfs import Function
from nova0.objects.host import MOST
from nova0.objects.pci import RESOURCE_PREFIX, PciDevice

_CANDIDATE_CLASSES = ("03", "0b40", "12")  # Display controllers, co-processors and accelerators.


class Holder(NamedTuple):
    """The libvirt domain whose definition has a device."""

    uuid: str
    name: str
    is_server: bool  # It is false for a domain that does not belong to this cluster.


@dataclass(frozen=True, kw_only=True)
class Group:
    functions: tuple[Function, ...]
    is_listed: bool  # Whether device_spec matches any of its functions.
    aliases: tuple[str, ...]  # All aliases that match, in the order of the configuration.
    holders: frozenset[Holder]
    problem: str  # It is empty if the group is offered.

    @property
    def alias(self) -> str:
        return self.aliases[0] if self.aliases else ""

    @property
    def addresses(self) -> list[str]:
        return [one.address for one in self.functions]


def groups(functions: list[Function], options: Options, holders: Mapping[str, set[Holder]]) -> list[Group]:
    """Return all groups of the machine. `holders` has the domains for each address."""
    by_group = defaultdict(list)
    for function in functions:
        by_group[function.iommu_group or function.address].append(function)
    return [_group(members, options, holders) for members in by_group.values()]


def resources(found: list[Group]) -> dict[str, int]:
    """Return the number of offered groups for each resource class, including the groups that servers have."""
    return dict(Counter(RESOURCE_PREFIX + group.alias.upper() for group in found if not group.problem))


def candidates(found: list[Group]) -> tuple[PciDevice, ...]:
    """Return the functions of the groups that are configured or assigned, or that contain a GPU or an accelerator."""
    return tuple(
        PciDevice(
            address=one.address,
            vendor_id=one.vendor_id,
            product_id=one.product_id,
            iommu_group=one.iommu_group,
            alias=group.alias,
            server=min((holder.uuid for holder in group.holders if holder.is_server), default=""),
            problem=group.problem,
        )
        for group in found
        if group.is_listed
        or any(_is_reserved(one) or one.device_class.startswith(_CANDIDATE_CLASSES) for one in group.functions)
        for one in group.functions
    )[:MOST]


def _group(members: list[Function], options: Options, holders: Mapping[str, set[Holder]]) -> Group:
    listed = [one for one in members if any(spec.matches(one) for spec in options.specs)]
    names = [alias.name for alias in options.aliases if any(map(alias.matches, listed))]
    held_by = frozenset(holder for one in members for holder in holders.get(one.address, ()))
    if not listed:
        problem = "the device is not configured: add it to [pci] device_spec"
    elif not members[0].iommu_group:
        problem = "the device has no IOMMU group: enable the IOMMU"
    elif missing := [one.address for one in members if one not in listed]:
        problem = f"its IOMMU group also contains {missing[0]}: add that to [pci] device_spec, or use another slot"
    elif used := next(filter(None, map(_use_by_host, members)), ""):
        problem = used
    elif foreign := sorted(holder.name for holder in held_by if not holder.is_server):
        problem = f"the libvirt domain {foreign[0]!r:.80} has the device: detach it there"
    elif not names:
        is_pf = any(one.device_type == "type-PF" for one in members)
        problem = "no alias matches the device: add a [pci] alias" + " with device_type type-PF" * is_pf
    else:
        problem = ""
    aliases = tuple(dict.fromkeys(names))
    return Group(functions=tuple(members), is_listed=bool(listed), aliases=aliases, holders=held_by, problem=problem)


def _is_reserved(function: Function) -> bool:
    """Return whether the function's driver only keeps it for guests. VFIO has variant drivers such as mlx5_vfio_pci."""
    return function.driver == "pci-stub" or "vfio" in function.driver


def _use_by_host(function: Function) -> str:
    """Return how the host uses a function. Any ordinary driver counts, because it may serve a disk or the network."""
    if function.has_active_vfs:
        return f"{function.address} has active virtual functions: set its sriov_numvfs to 0"
    if _is_reserved(function) or not (function.driver or function.is_boot_display):
        return ""
    user = f"the host's driver {function.driver}" if function.driver else "the host's console"
    return f"{user} uses {function.address}: bind it to vfio-pci if the host does not need it"
