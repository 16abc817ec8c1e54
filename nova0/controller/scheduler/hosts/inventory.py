"""How much a provider has of one resource class, and how what an admin wrote lies over what a host reports."""

from __future__ import annotations

from typing import Any, TypedDict

import msgspec
from msgspec.structs import asdict, replace

MOST = 2**31 - 1  # of any amount
MOST_RATIO = 3.40282e38


class Written(TypedDict, total=False):
    """What an admin wrote of a provider, where it is not what the provider says anyway."""

    inventories: dict[str, dict[str, Any]]  # class -> fields of Inventory
    traits: list[str]
    aggregates: list[str]  # uuids
    aggregates_spelled: dict[str, str]  # those that were written in another form than ours -> that


class Inventory(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    total: int
    reserved: int = 0
    min_unit: int = 1
    max_unit: int = MOST
    step_size: int = 1
    allocation_ratio: float = 1.0

    @property
    def capacity(self) -> float:
        """What may be promised in all."""
        return (self.total - self.reserved) * self.allocation_ratio

    @property
    def whole(self) -> int:
        """The capacity as a count."""
        return max(0, int(self.capacity))

    @property
    def has_units(self) -> bool:
        return (self.min_unit, self.max_unit, self.step_size) != (1, MOST, 1)

    @property
    def units(self) -> str:
        return f"{self.min_unit} to {self.max_unit} in steps of {self.step_size}"

    def allows(self, amount: int) -> bool:
        """Whether one consumer may have that much."""
        return self.min_unit <= amount <= self.max_unit and not amount % self.step_size


def amended(reported: dict[str, Inventory], written: Written) -> dict[str, Inventory]:
    """Field by field. A class that is no longer reported is gone, unless its total was written."""
    found = dict(reported)
    for name, fields in written.get("inventories", {}).items():
        if name in found or "total" in fields:
            found[name] = replace(found.get(name, Inventory(total=0)), **fields)
    return found


def differences(reported: dict[str, Inventory], wanted: dict[str, Inventory]) -> dict[str, dict[str, Any]]:
    """What must be written so that `amended` gives what is wanted."""
    found = {}
    for name, inventory in wanted.items():
        own = asdict(reported[name]) if name in reported else {}
        if fields := {field: value for field, value in asdict(inventory).items() if own.get(field) != value}:
            found[name] = fields
    return found
