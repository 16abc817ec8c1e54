"""Reads the volume snapshots that belong to an image, and matches block device mappings by name.

An image lists its snapshots in Nova's property `block_device_mapping`. Nova's `device_name` determines the order of
the disks in the guest, so the name and the type that EC2 shows have keys of their own. Users can edit the property.
"""

from __future__ import annotations

from collections.abc import Sequence

from nova0.controller.db.image_tables import ImageRow
from nova0.controller.ec2 import kinds
from nova0.controller.ec2.account import Account, Item
from nova0.controller.errors import AwsError
from nova0.controller.servers import block_devices

ROOT_DEVICE = "/dev/vda"
ROOT_NAMES = (ROOT_DEVICE, "/dev/xvda", "/dev/sda1", "/dev/sda")
NAME, TYPE = "ec2_device_name", "ec2_volume_type"


def is_root(mapping: Item) -> bool:
    return str(mapping.get("boot_index")) == "0"


def name_of(mapping: Item) -> str:
    return ROOT_DEVICE if is_root(mapping) else str(mapping.get(NAME) or mapping.get("device_name") or "")


def type_of(mapping: Item) -> str:
    return str(mapping.get(TYPE) or "standard")


def images_using(account: Account, key: str, uuid: str) -> list[str]:
    """Return the IDs of the account's images that need a snapshot or a volume. `key` is snapshot_id or volume_id.

    Images of other projects do not count, because anybody could prevent a deletion by naming the ID in an image.
    """
    rows = ImageRow.where("owner = ? AND deleted_at IS NULL ORDER BY created_at, id", account.project_id)
    return [
        kinds.image_id(account, row.id, kinds.image_prefix(row))
        for row in rows
        if any(one[key] == uuid for one in block_devices.listed_in(row, key))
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
