"""Stores the type and the provisioned speed of a volume. AWS's values select only a price, so they have no effect.

The settings are a structure with the member VolumeType, and the members of SPEEDS that apply to that type.
"""

from __future__ import annotations

from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.ec2.account import Account, Item, bad_combination, invalid
from nova0.controller.volume.tables import VolumeRow

AWS_TYPES = ("gp2", "gp3", "gp3a", "io1", "io2", "io2a", "sc1", "st1", "standard")
DEFAULT: Item = {"VolumeType": "standard"}
SPEEDS = ("Iops", "Throughput", "VolumeInitializationRate")
_DEFAULT_SPEEDS = {"Iops": 3000, "Throughput": 125}
_RANGES = {
    "gp3": {"Iops": (3000, 80_000), "Throughput": (125, 2000)},
    "gp3a": {"Iops": (1000, 80_000), "Throughput": (125, 2000)},
    "io1": {"Iops": (100, 64_000)},
    "io2": {"Iops": (100, 256_000)},
    "io2a": {"Iops": (100, 256_000)},
}


def defaults(type_name: str) -> Item:
    return {"VolumeType": type_name} | {name: _DEFAULT_SPEEDS[name] for name in _RANGES.get(type_name, ())}


def changed(current: Item, wanted: Item) -> Item:
    """Return the settings with the members of a request applied. A new type starts with its default speeds."""
    type_name = wanted.get("VolumeType") or current["VolumeType"]
    ranges = _RANGES.get(type_name, {}) | {"VolumeInitializationRate": (100, 300)}
    for name, value in (given := speeds_in(wanted)).items():
        if name not in ranges:
            raise bad_combination(f"The parameter {name} is not supported for {type_name} volumes.")
        if not ranges[name][0] <= value <= ranges[name][1]:
            raise invalid(f"{name} must be between {ranges[name][0]} and {ranges[name][1]} for {type_name} volumes.")
    return (current if type_name == current["VolumeType"] else defaults(type_name)) | given


def speeds_in(item: Item) -> Item:
    return {name: item[name] for name in SPEEDS if type(item.get(name)) is int and 0 < abs(item[name]) < 2**31}


def of(account: Account, id: str, row: VolumeRow | InstanceRow) -> Item:
    """Return the settings of a volume or a local root disk. A volume loses them when it is retyped."""
    data = account.record(id).data
    name, type_id = data.get("type", ("", ""))
    return defaults(name) | data.get("speeds", {}) if name and type_id == _type_id(row) else DEFAULT


def save(account: Account, id: str, row: VolumeRow | InstanceRow, settings: Item) -> None:
    account.save(id, type=(settings["VolumeType"], _type_id(row)), speeds=speeds_in(settings))


def shown(settings: Item, size_gb: int) -> Item:
    """Return the members that describe a volume. AWS derives the IOPS of gp2 from the size."""
    baseline = {"Iops": min(max(3 * size_gb, 100), 16_000)} if settings["VolumeType"] == "gp2" else {}
    return settings | baseline | {"Size": size_gb}


def _type_id(row: VolumeRow | InstanceRow) -> str | None:
    return row.type_id if isinstance(row, VolumeRow) else None
