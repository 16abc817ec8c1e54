"""Swap and ephemeral disks: those that a boot's mappings name, within the flavor's sizes, or else the flavor's own.
They share their names with volumes. Everything here runs inside a transaction, and raises ApiError."""

from __future__ import annotations

from typing import Any

from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.errors import BadRequest
from nova0.controller.servers import block_devices, preconditions
from nova0.controller.volume.servers import mappings
from nova0.objects import fields
from nova0.objects.flavor import Flavor
from nova0.objects.instance import MOST_BLANK_DISKS, BlankDisk

SERVICE_VERSION = 4  # of hosts that make them


def of_boot(devices: list[dict[str, Any]], flavor: Flavor) -> tuple[BlankDisk, ...]:
    """`devices`: as `block_devices.normalised` gives them. Ephemeral disks come first, then swap, then volumes."""
    asked = [one for one in devices if (one.get("source_type"), one["destination_type"]) == ("blank", "local")]
    swap = [one for one in asked if one["guest_format"] == "swap"]
    ephemeral = [{"volume_size": flavor.ephemeral_gb} | one for one in asked if one not in swap]
    if len(swap) > 1:
        raise BadRequest("More than one swap drive requested.")
    if swap and swap[0].get("volume_size", 0) > flavor.swap_mb:
        raise BadRequest(f"Swap drive requested is larger than flavor {flavor.name} allows: {flavor.swap_mb} MiB.")
    if sum(one["volume_size"] for one in ephemeral) > flavor.ephemeral_gb:
        raise BadRequest(
            f"Ephemeral disks requested are larger than flavor {flavor.name} allows: {flavor.ephemeral_gb} GiB in "
            "total. A disk without a size uses the full amount."
        )
    if (swap and not flavor.swap_mb) or (ephemeral and not flavor.ephemeral_gb):
        raise BadRequest(
            f"Flavor {flavor.name} has no space for the requested swap or ephemeral disk: choose another flavor."
        )
    if len(ephemeral) > MOST_BLANK_DISKS:
        raise BadRequest(
            f"Block Device Mapping is Invalid: a server can have at most {MOST_BLANK_DISKS} ephemeral disks."
        )
    if flavor.ephemeral_gb and not ephemeral:
        ephemeral = [{"guest_format": "ext4", "volume_size": flavor.ephemeral_gb}]
    if flavor.swap_mb and not swap:
        swap = [{"guest_format": "swap"}]
    _check_hosts(flavor)
    if any(one["guest_format"] == "xfs" for one in ephemeral):
        preconditions.all_hosts_have(block_devices.SERVICE_VERSION, "A blank disk with XFS")
    return tuple(
        BlankDisk(
            device=device,
            guest_format=one["guest_format"],
            size_mb=one.get("volume_size", 0) * (1 if one in swap else 1024),
            tag=fields.name(one.get("tag", "")),
        )
        for device, one in zip(mappings.DEVICES, [*ephemeral, *swap], strict=False)
    )


def of_resize(row: InstanceRow, flavor: Flavor) -> tuple[BlankDisk, ...]:
    """Ephemeral disks stay as they are, and swap is the new flavor's."""
    if (had_gb := sum(one.size_mb for one in row.spec.ephemeral_disks) // 1024) > flavor.ephemeral_gb:
        raise BadRequest(
            f"flavorRef: a disk can't shrink: the server has {had_gb} GiB of ephemeral disks, but {flavor.name} has "
            f"{flavor.ephemeral_gb} GiB."
        )
    if not flavor.swap_mb or any(one.is_swap for one in row.spec.blanks):
        return row.spec.blanks
    _check_hosts(flavor)
    return (*row.spec.blanks, BlankDisk(device=mappings.free_device(row.uuid), guest_format="swap", size_mb=0))


def _check_hosts(flavor: Flavor) -> None:
    if flavor.swap_mb or flavor.ephemeral_gb:
        preconditions.all_hosts_have(SERVICE_VERSION, "A server with swap or ephemeral disks")
