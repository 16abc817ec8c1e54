"""Turns off libvirt's comparison of a named CPU model with the host's CPU.

For a KVM guest, libvirt defaults to check="partial", which compares libvirt's own description of the model with the
host. That description can have features that QEMU's model lacks, such as mpx, so libvirt refuses models that QEMU
reports as usable. nova0 chooses only usable models, and checks their features in `Hardware.lacks`.
"""

from __future__ import annotations

import xml.etree.ElementTree as ET


def disable(cpu: ET.Element | None) -> bool:
    """Set check="none" on the element of a named model, and return whether that changed the element.

    A running guest has check="full", which stays: it verifies that a migration preserves the guest's CPU.
    """
    if cpu is None or cpu.get("mode", "custom") != "custom" or cpu.find("model") is None:
        return False
    if cpu.get("check") in ("none", "full"):
        return False
    cpu.set("check", "none")
    return True


def disabled_in(definition: str) -> str | None:
    """Return a stored definition with the comparison turned off, or None if it needs no change."""
    domain = ET.fromstring(definition)  # noqa: S314 - libvirt wrote it.
    return ET.tostring(domain, encoding="unicode") if disable(domain.find("cpu")) else None
