"""Decides whether a server can be cloned, and gives the reason if it cannot."""

from __future__ import annotations

import platform

from nova0.config import CONF
from nova0.objects import instant, numa
from nova0.objects.architecture import X86_64
from nova0.objects.instance import TRUE_WORDS, Instance, storage_of


class CannotClone(Exception):
    """A server must boot normally. Its user reads the message, which continues a sentence after "because"."""


def check(instance: Instance) -> None:
    """Raise CannotClone if the host, the image or the server's hardware rules out cloning."""
    properties, devices = instance.image_properties, instance.devices
    is_spare = instant.is_spare(instance.metadata)
    if (value := instant.requested_value(instance.metadata, properties)) not in TRUE_WORDS and not is_spare:
        raise CannotClone(
            f"{instant.SERVER_PROPERTY} and {instant.IMAGE_PROPERTY} accept true or false, not {value!a:.40}"
        )
    if not CONF.instant.max_templates:
        raise CannotClone("instant servers are disabled on its host ([instant] max_templates is 0)")
    unsupported = {
        "hosts other than x86-64": platform.machine() != X86_64,
        "volumes at the first boot": instance.volumes or instance.root_volume,
        "host directories and USB devices": instance.shares,
        "config drives": instance.config_drive,
        "CD drives": instance.drive,
        "swap and ephemeral disks": instance.blank_disks,
        "root disks on shared storage": storage_of(instance.disk),
        "UEFI": devices.firmware != "bios",
        "TPMs": devices.tpm_version,
        "disk buses other than virtio": devices.disk_bus != "virtio",
        "NIC models other than virtio": properties.get("hw_vif_model", "virtio").lower() != "virtio",
        "NUMA topologies and dedicated CPUs": numa.wanted(instance.flavor, properties).cells,
        "PCI passthrough": instance.flavor.extra_specs.get("pci_passthrough:alias"),
    }
    if feature := next((name for name, is_used in unsupported.items() if is_used), None):
        raise CannotClone(f"instant servers do not support {feature}")
    if instance.image is None or properties.get(instant.PROTOCOL_PROPERTY) != instant.PROTOCOL:
        raise CannotClone(
            f"its image lacks the property {instant.PROTOCOL_PROPERTY}={instant.PROTOCOL}: use an image from a "
            "current `nova0 image build NAME`"
        )
