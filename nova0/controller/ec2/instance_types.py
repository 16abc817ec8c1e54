"""Maps instance types to flavors. A flavor's own name is also an instance type, and takes precedence."""

from __future__ import annotations

from nova0.controller.compute import flavors
from nova0.controller.compute.service import flavors as service
from nova0.controller.db.compute_tables import FlavorRow, InstanceRow
from nova0.controller.ec2 import kinds
from nova0.controller.ec2.account import Account, invalid
from nova0.controller.errors import AwsError, Forbidden

MIN_ROOT_GB = 8  # Amazon's images have a root disk of this size.
_BURSTABLE = {"nano": 512, "micro": 1024, "small": 2048, "medium": 4096, "large": 8192}
_SIZES = {"large": 2, "xlarge": 4, "2xlarge": 8, "4xlarge": 16}
_FAMILIES = {
    1920: "c4",
    2048: "c5 c5a c6a c6i c7a c7i c7i-flex c8a c8i c8i-flex",
    4096: "m4 m5 m5a m6a m6i m7a m7i m7i-flex m8a m8i m8i-flex",
    7808: "r4",
    8192: "r5 r5a r6a r6i r7a r7i r8a r8i r8i-flex",
}
# These are the x86 types of AWS's free tier. Only older accounts get t2.micro, but many tutorials require it.
FREE_TIER = ("t2.micro", "t3.micro", "t3.small", "t8i.micro", "t8i.small", "c7i-flex.large", "m7i-flex.large")
# Each type has a number of vCPUs and its memory in MiB.
TYPES = {
    f"{family}.{size}": (vcpus, vcpus * memory_mb)
    for memory_mb, families in _FAMILIES.items()
    for family in families.split()
    for size, vcpus in _SIZES.items()
}
for _family in ("t2", "t3", "t3a"):
    TYPES |= {f"{_family}.{size}": (1 if _family == "t2" and mb < 4096 else 2, mb) for size, mb in _BURSTABLE.items()}
    TYPES |= {f"{_family}.xlarge": (4, 16_384), f"{_family}.2xlarge": (8, 32_768)}
TYPES |= {f"t8i.{size}": (2, mb) for size, mb in _BURSTABLE.items() if size != "large"}


def sizes(account: Account) -> dict[str, tuple[int, int]]:
    """Return the vCPUs and the memory of every type that the account can use."""
    return TYPES | {row.name: (row.vcpus, row.memory_mb) for row in _flavors(account)}


def flavor_for(account: Account, name: str, root_gb: int) -> FlavorRow:
    """Return the flavor for a type. For one of AWS's types, it has a root disk of at least `root_gb`."""
    for row in _flavors(account, "name = ?", name):
        return row
    if name not in TYPES:
        raise invalid(f"nova0 does not have the instance type {name}. DescribeInstanceTypes lists the available types.")
    vcpus, memory_mb = TYPES[name]
    try:
        return service.of_size(account.caller, vcpus=vcpus, memory_mb=memory_mb, root_gb=max(root_gb, MIN_ROOT_GB))
    except Forbidden as error:
        raise (error if error.kind == "OverQuota" else AwsError("Unsupported", f"{name}: {error.message}")) from None


def of(account: Account, row: InstanceRow) -> str:
    """Return the type that was requested for an instance's flavor, or else the flavor's name."""
    return str(
        account.record(kinds.instance_id(row)).data.get("types", {}).get(row.flavor_id, row.shown_spec.flavor.name)
    )


def _flavors(account: Account, condition: str = "TRUE", *values: str) -> list[FlavorRow]:
    rows = FlavorRow.where(f"deleted_at IS NULL AND NOT disabled AND {condition}", *values)
    return [row for row in rows if flavors.visible(row, account.caller.context)]
