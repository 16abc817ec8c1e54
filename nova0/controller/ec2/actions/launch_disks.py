"""Merges the block device mappings of RunInstances with those of the image."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.db.image_tables import ImageRow
from nova0.controller.ec2 import image_mappings, instance_types, root_disks, volume_settings
from nova0.controller.ec2.account import Account, Item, missing
from nova0.controller.ec2.actions import images, snapshots, tags, volumes
from nova0.controller.ec2.image_mappings import ROOT_DEVICE, bad_mapping
from nova0.controller.ec2.kinds import VOLUME
from nova0.controller.servers import block_devices
from nova0.controller.servers.block_devices import Device
from nova0.controller.volume import attachments


class Disk(NamedTuple):
    """A volume of a new instance, with the device name, the settings and the snapshot that EC2 shows."""

    name: str
    settings: Item
    device: Device
    snapshot_id: str = ""


def merged(account: Account, image: ImageRow, root: Item, mappings: Sequence[Item]) -> list[Disk]:
    """Return the volumes in the guest's order: the root, those of the image, and then the additional ones.

    A mapping changes only the members that it gives. A mapping for a local root disk makes that disk a volume.
    `root` is the result of `image_mappings.local_root`.
    """
    existing = _of_image(image)
    changes = image_mappings.by_device(mappings, [one.name for one in existing])
    new = [_new(image, root, name) for name in changes if name not in {one.name for one in existing}]
    disks = []
    for disk in existing + new:
        is_shadowed = disk.name == ROOT_DEVICE and disk.device["boot_index"] != 0
        mapping = {} if is_shadowed else changes.get(disk.name, {})
        if "NoDevice" not in mapping:
            if disk.device["source_type"] == "blank" and "Ebs" not in mapping:
                raise missing(f"Ebs or NoDevice for the device {disk.name}")
            if mapping.get("DeviceName") in image_mappings.ROOT_NAMES:
                disk = disk._replace(name=mapping["DeviceName"])
            disks.append(_changed(account, disk, mapping.get("Ebs", {})))
    if len(disks) > block_devices.MOST:
        raise bad_mapping(f"An instance can have at most {block_devices.MOST} volumes.")
    return sorted(disks, key=lambda one: (one.device["boot_index"] < 0, one.device["boot_index"]))


def name_root_disk(account: Account, row: InstanceRow, root: Item, wanted_tags: list[Item]) -> None:
    """Tag a local root disk, and give it the settings of the image's root mapping."""
    if id := root_disks.id_of(row):
        tags.add(account, id, wanted_tags)
        if root:
            volume_settings.save(account, id, row, image_mappings.settings_of(root))
            account.save(id, snapshot=image_mappings.snapshot_of(root))


def name_volumes(
    account: Account, row: InstanceRow, disks: list[Disk], wanted_tags: list[Item], zone: tuple[str, str] | None
) -> dict[str, str]:
    """Tag the new volumes and record their types. Return the device names by attachment."""
    attached = sorted(attachments.of_server(row.uuid), key=lambda one: one.device or "")
    has_root = bool(disks) and disks[0].device["boot_index"] == 0  # A flavor can also make the root disk a volume.
    names = {}
    for attachment, disk in zip([one for one in attached if has_root or one.boot_index != 0], disks, strict=True):
        id = VOLUME.id_of(attachment.volume_id)
        volume_settings.save(account, id, account.get(VOLUME, id), disk.settings)
        account.save(id, zone=zone, snapshot=disk.snapshot_id)
        if disk.name and (attachment.boot_index != 0 or disk.name != ROOT_DEVICE):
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
        Disk(
            image_mappings.name_of(one),
            image_mappings.settings_of(one),
            device | {"device_name": None},
            image_mappings.snapshot_of(one),
        )
        for one, device in found
    ]


def _new(image: ImageRow, root: Item, name: str) -> Disk:
    device = {"source_type": "blank", "destination_type": "volume", "boot_index": -1, "delete_on_termination": True}
    if name == ROOT_DEVICE:
        size_gb = max(images.root_gb(image), instance_types.MIN_ROOT_GB)
        device |= {"source_type": "image", "uuid": image.id, "boot_index": 0, "volume_size": size_gb}
        return Disk(name, image_mappings.settings_of(root), device, image_mappings.snapshot_of(root))
    return Disk(volumes.checked_device(name), volume_settings.DEFAULT, device)


def _changed(account: Account, disk: Disk, ebs: Item) -> Disk:
    device = dict(disk.device)
    if (snapshot_id := ebs.get("SnapshotId") or disk.snapshot_id) != disk.snapshot_id:
        source = snapshots.source(account, snapshot_id, ebs.get("VolumeSize"))
        device |= {"source_type": source.type, "uuid": source.uuid, "volume_size": source.size_gb}
    if "VolumeSize" in ebs:
        device["volume_size"] = volumes.checked_size(ebs["VolumeSize"])
    if ebs.get("VolumeType") or ebs.get("Encrypted"):
        device["volume_type"] = volumes.type_for(account, ebs.get("VolumeType", ""), ebs.get("Encrypted", False))
    if "DeleteOnTermination" in ebs:
        device["delete_on_termination"] = ebs["DeleteOnTermination"]
    if device["source_type"] == "blank" and not device.get("volume_size"):
        raise bad_mapping(f"The mapping for {disk.name} needs a VolumeSize or a SnapshotId.")
    return Disk(disk.name, volume_settings.changed(disk.settings, ebs), device, snapshot_id)
