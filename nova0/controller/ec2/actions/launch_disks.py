"""Merges the block device mappings of RunInstances with those of the image."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.db.image_tables import ImageRow
from nova0.controller.ec2 import image_mappings, instance_types
from nova0.controller.ec2.account import Account, Item
from nova0.controller.ec2.actions import images, tags, volumes
from nova0.controller.ec2.image_mappings import ROOT_DEVICE, bad_mapping
from nova0.controller.ec2.kinds import SNAPSHOT, VOLUME
from nova0.controller.servers import block_devices
from nova0.controller.servers.block_devices import Device
from nova0.controller.volume import attachments


class Disk(NamedTuple):
    """A volume of a new instance, with the device name and the volume type that EC2 shows."""

    name: str
    type_name: str
    device: Device


def merged(account: Account, image: ImageRow, mappings: Sequence[Item]) -> list[Disk]:
    """Return the volumes in the guest's order: the root, those of the image, and then the additional ones.

    A mapping changes only the members that it gives. A mapping for a local root disk makes that disk a volume.
    """
    existing = _of_image(image)
    changes = image_mappings.by_device(mappings, [one.name for one in existing])
    new = [_new(image, name) for name in changes if name not in {one.name for one in existing}]
    disks = []
    for disk in existing + new:
        is_shadowed = disk.name == ROOT_DEVICE and disk.device["boot_index"] != 0
        mapping = {} if is_shadowed else changes.get(disk.name, {})
        if "NoDevice" not in mapping:
            disks.append(_changed(account, disk, mapping.get("Ebs", {})))
    if len(disks) > block_devices.MOST:
        raise bad_mapping(f"An instance can have at most {block_devices.MOST} volumes.")
    return sorted(disks, key=lambda one: (one.device["boot_index"] < 0, one.device["boot_index"]))


def name_volumes(account: Account, row: InstanceRow, disks: list[Disk], wanted_tags: list[Item]) -> dict[str, str]:
    """Tag the new volumes and record their types. Return the device names by attachment."""
    attached = sorted(attachments.of_server(row.uuid), key=lambda one: one.device or "")
    has_root = bool(disks) and disks[0].device["boot_index"] == 0  # A flavor can also make the root disk a volume.
    names = {}
    for attachment, disk in zip([one for one in attached if has_root or one.boot_index != 0], disks, strict=True):
        id = VOLUME.id_of(attachment.volume_id)
        account.save(id, type=(disk.type_name, account.get(VOLUME, id).type_id))
        if attachment.boot_index != 0 and disk.name:
            names[attachment.id] = disk.name
    for attachment in attached:
        tags.add(account, VOLUME.id_of(attachment.volume_id), wanted_tags)
    return names


def _of_image(image: ImageRow) -> list[Disk]:
    text = image.properties.get(block_devices.PROPERTY)
    found = [(one, device) for one, device in block_devices.of_image(text or "[]") if "uuid" in device]
    found.sort(key=lambda pair: pair[1].get("device_name", ""))
    # Devices without a name keep the order in which they are given to the Compute service.
    return [
        Disk(image_mappings.name_of(one), image_mappings.type_of(one), device | {"device_name": None})
        for one, device in found
    ]


def _new(image: ImageRow, name: str) -> Disk:
    device = {"source_type": "blank", "destination_type": "volume", "boot_index": -1, "delete_on_termination": True}
    if name == ROOT_DEVICE:
        size_gb = max(images.root_gb(image), instance_types.MIN_ROOT_GB)
        device |= {"source_type": "image", "uuid": image.id, "boot_index": 0, "volume_size": size_gb}
    return Disk(volumes.checked_device(name), "", device)


def _changed(account: Account, disk: Disk, ebs: Item) -> Disk:
    device = dict(disk.device)
    if ebs.get("SnapshotId") and (uuid := account.get(SNAPSHOT, ebs["SnapshotId"]).id) != device.get("uuid"):
        device |= {"source_type": "snapshot", "uuid": uuid, "volume_size": None}
    if "VolumeSize" in ebs:
        device["volume_size"] = volumes.checked_size(ebs["VolumeSize"])
    if ebs.get("VolumeType") or ebs.get("Encrypted"):
        device["volume_type"] = volumes.type_for(account, ebs.get("VolumeType", ""), ebs.get("Encrypted", False))
    if "DeleteOnTermination" in ebs:
        device["delete_on_termination"] = ebs["DeleteOnTermination"]
    if device["source_type"] == "blank" and not device.get("volume_size"):
        raise bad_mapping(f"The mapping for {disk.name} needs a VolumeSize or a SnapshotId.")
    return Disk(disk.name, ebs.get("VolumeType") or disk.type_name, device)
