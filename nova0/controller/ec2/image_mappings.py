"""Reads the volume snapshots that belong to an image, and matches block device mappings by name.

An image lists its snapshots in Nova's property `block_device_mapping`. Nova's `device_name` determines the order of
the disks in the guest, so the name and the type that EC2 shows have keys of their own. Users can edit the property.
"""

from __future__ import annotations

from collections.abc import Sequence

from nova0.controller.db.image_tables import ImageRow
from nova0.controller.ec2 import kinds, volume_settings
from nova0.controller.ec2.account import Account, Item
from nova0.controller.errors import AwsError
from nova0.controller.servers import block_devices

ROOT_DEVICE = "/dev/vda"
ROOT_NAMES = (ROOT_DEVICE, "/dev/xvda", "/dev/sda1", "/dev/sda")
NAME, TYPE, SPEEDS = "ec2_device_name", "ec2_volume_type", "ec2_speeds"
EBS_MEMBERS = " ".join(["DeleteOnTermination Encrypted SnapshotId VolumeSize VolumeType", *volume_settings.SPEEDS])


def is_root(mapping: Item) -> bool:
    return str(mapping.get("boot_index")) == "0"


def name_of(mapping: Item) -> str:
    return ROOT_DEVICE if is_root(mapping) else str(mapping.get(NAME) or mapping.get("device_name") or "")


def snapshot_of(mapping: Item) -> str:
    return kinds.SNAPSHOT.id_of(str(mapping["snapshot_id"])) if mapping.get("snapshot_id") else ""


def settings_of(mapping: Item) -> Item:
    speeds = volume_settings.speeds_in(mapping[SPEEDS]) if isinstance(mapping.get(SPEEDS), dict) else {}
    return volume_settings.defaults(str(mapping.get(TYPE) or "standard")) | speeds


def settings_keys(settings: Item) -> Item:
    """Return the keys under which a mapping stores a volume's settings."""
    return {TYPE: settings["VolumeType"], SPEEDS: volume_settings.speeds_in(settings)}


def local_root(account: Account, image_id: str) -> Item:
    """Return the mapping of an image's own data. It is in the record, so that images of instances do not inherit it."""
    return dict(account.record(image_id).data.get("root", {}))


def images_using(account: Account, key: str, uuid: str) -> list[str]:
    """Return the IDs of the account's images that need a snapshot or a volume. `key` is snapshot_id or volume_id.

    Images of other projects do not count, because anybody could prevent a deletion by naming the ID in an image.
    """
    rows = ImageRow.where("owner = ? AND deleted_at IS NULL ORDER BY created_at, id", account.project_id)
    images = {kinds.image_id(account, row.id, kinds.image_prefix(row)): row for row in rows}
    account.preload(images)
    return [
        id
        for id, row in images.items()
        if any(one.get(key) == uuid for one in (local_root(account, id), *block_devices.listed_in(row, key)))
    ]


def by_device(mappings: Sequence[Item], data_names: Sequence[str]) -> dict[str, Item]:
    """Return a request's mappings by the name of their device. `data_names` lists the existing data volumes.

    Each name of the root device becomes ROOT_DEVICE, unless a data volume has that name. The prefix /dev/ is optional.
    """
    known = {_path(name): name for name in data_names if name} | {ROOT_DEVICE: ROOT_DEVICE}
    found: dict[str, Item] = {}
    for one in mappings:
        given = one.get("DeviceName", "")
        name = known.setdefault(_path(given), ROOT_DEVICE if given in ROOT_NAMES else given)
        if name in found:
            raise bad_mapping(f"The device {given} is named in more than one mapping.")
        if name == ROOT_DEVICE and "NoDevice" in one:
            raise bad_mapping(f"The root device {given} cannot be left out.")
        found[name] = one
    return found


def bad_mapping(message: str) -> AwsError:
    return AwsError("InvalidBlockDeviceMapping", message)


def _path(name: str) -> str:
    return f"/dev/{name.removeprefix('/dev/')}"
