"""The PCI devices that a flavor requests and that a host reports."""

from __future__ import annotations

import re
from collections import Counter

import msgspec

from nova0.objects.fields import Line, Word
from nova0.objects.flavor import Flavor

RESOURCE_PREFIX = "CUSTOM_PCI_"  # Each alias is counted as the custom resource class with this prefix.
_MAX_COUNT = 2**31 - 1


class PciDevice(msgspec.Struct, frozen=True, kw_only=True):
    """A PCI function of a host that is offered for passthrough, or that is a candidate for it."""

    address: Word  # For example 0000:01:00.0.
    vendor_id: Word
    product_id: Word
    iommu_group: Word = ""
    alias: Word = ""  # The alias of its IOMMU group, as the host's configuration spells it.
    server: Word = ""  # The UUID of the server that has it.
    problem: Line = ""  # The reason why it is not offered, and the remedy.


def requested(flavor: Flavor) -> dict[str, int]:
    """Return the number of devices for each alias, in upper case, of `pci_passthrough:alias = gpu:1, nic:2`."""
    found: Counter[str] = Counter()
    for part in flavor.extra_specs.get("pci_passthrough:alias", "").split(","):
        alias, colon, number = part.strip().upper().rpartition(":")
        if colon:
            found[alias] += int(number) if re.fullmatch("[0-9]{1,19}", number) and int(number) <= _MAX_COUNT else 1
        elif number:
            found[number] += 1
    return dict(found)
