"""What a host has to give, by resource class: the one reckoning of the scheduler, the claim and the Placement API."""

from __future__ import annotations

from typing import Any

from msgspec.structs import replace
from oslo_config import cfg

from nova0.controller.db.compute_tables import HostRow
from nova0.controller.scheduler.hosts.aggregate_values import smallest_of
from nova0.controller.scheduler.hosts.host_view import STANDARD, HostView
from nova0.controller.scheduler.hosts.inventory import MOST_RATIO, Inventory, Written, amended
from nova0.objects.host import HostState

DISABLED = "COMPUTE_STATUS_DISABLED"  # the trait of a host that takes no servers
_RATIOS = ("cpu_allocation_ratio", "ram_allocation_ratio", "disk_allocation_ratio")
# of a host's report: those that its inventories and traits are made of
FIELDS = (*STANDARD.values(), *(f"reserved_{one}" for one in STANDARD.values()), *_RATIOS, "resources", "traits")


def reported(
    row: HostRow, state: HostState, metadata: dict[str, set[str]], options: cfg.ConfigOpts.GroupAttr
) -> dict[str, Inventory]:
    """Before what an admin wrote. A ratio is by an aggregate, else by the host's own configuration, else by ours."""

    def ratio(option: str) -> float:
        own = getattr(state, option)
        usual = own if own is not None else getattr(options, option)
        if option not in metadata:
            return usual
        given = smallest_of(metadata[option], usual)  # any text that float() reads: "inf", "nan"
        return min(given, MOST_RATIO) if given > 0 else 0.0

    cpu, ram, disk = map(ratio, _RATIOS)
    return _counted(state) | {
        "VCPU": Inventory(total=row.vcpus, reserved=state.reserved_vcpus, allocation_ratio=cpu),
        "MEMORY_MB": Inventory(total=row.memory_mb, reserved=state.reserved_memory_mb, allocation_ratio=ram),
        "DISK_GB": Inventory(total=row.disk_gb, reserved=state.reserved_disk_gb, allocation_ratio=disk),
    }


def custom(state: HostState, written: Written | None) -> dict[str, int]:
    """How much may be promised of each class that has no column."""
    if not written:
        return state.resources
    return {name: one.whole for name, one in amended(_counted(state), written).items() if name not in STANDARD}


def amend(view: HostView, inventories: dict[str, Inventory], written: Written) -> None:
    """Let filters and weighers see what an admin wrote as if the host had reported it."""
    numbers: dict[str, Any] = {}
    for name, column in STANDARD.items():
        numbers |= {column: inventories[name].total, f"reserved_{column}": inventories[name].reserved}
    traits = written.get("traits", [])
    view.state = replace(
        view.state, **numbers, resources=custom(view.state, written), traits=sorted({*view.state.traits, *traits})
    )
    view.units = {name: one for name, one in inventories.items() if one.has_units}
    view.enabled = view.enabled and DISABLED not in traits


def _counted(state: HostState) -> dict[str, Inventory]:
    return {name: Inventory(total=number) for name, number in state.resources.items()}
