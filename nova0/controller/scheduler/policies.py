"""Which policy decides: `scheduler_driver`, by name or by class path."""

from __future__ import annotations

from typing import Any, cast

from nova0.config import CONF
from nova0.controller.scheduler import options  # noqa: F401  (declares what is read here)
from nova0.controller.scheduler.class_loader import load
from nova0.controller.scheduler.driver import Driver, SchedulerContext
from nova0.controller.scheduler.storage import StorageView

_DRIVERS = "nova0.controller.scheduler.drivers"
SHORT = {
    "filter": "FilterScheduler",
    "filter_scheduler": "FilterScheduler",
    "caching": "CachingScheduler",
    "caching_scheduler": "CachingScheduler",
    "chance": "ChanceScheduler",
    "chance_scheduler": "ChanceScheduler",
    "simple": "SimpleScheduler",
    "multi": "MultiScheduler",
    "zone": "ZoneScheduler",
    "least_cost": "LeastCostScheduler",
    "vsa": "VsaScheduler",
}


def policy_class(name: str) -> type[Driver]:
    """Raises ValueError that says what there is."""
    return load(SHORT.get(name, name), _DRIVERS, Driver)


def policy(name: str, context: SchedulerContext) -> Driver:
    made: Driver = policy_class(name)(context)
    return made


def for_volumes(hosts: list[StorageView]) -> Driver:
    """The policy that chooses among these. It is told nothing of compute hosts. Raises ValueError."""
    name = CONF.scheduler.scheduler_driver
    own = name if hasattr(policy_class(name), "schedule_create_volume") else "filter"
    return policy(CONF.scheduler.volume_scheduler_driver or own, SchedulerContext(cast(Any, None), lambda: hosts))
