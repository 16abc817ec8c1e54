"""Chooses the virt drivers of a host that joins a cloud."""

from __future__ import annotations

import sys
from pathlib import Path

from nova0.cli.failure import Failure
from nova0.cli.machine.role import Role
from nova0.config import CONF
from nova0.host.virt import driver_loader
from nova0.objects import capabilities
from nova0.objects.errors import DriverError


def of_machine(role: Role) -> list[str]:
    """Return the drivers for a join command, judging only by this machine's settings."""
    names = driver_loader.settled(role.environment.get("NOVA0_COMPUTE_DRIVER", CONF.compute_driver)).split(",")
    return capabilities.for_new_hosts([[{"driver": name} for name in names]])


def of_cloud(state_path: Path, role: Role) -> list[str]:
    """Return the drivers for a join command, from the reports of all hosts in this controller's database."""
    from nova0.controller.db import access
    from nova0.controller.hosts import host_records

    try:
        with access.snapshot(state_path) as store:
            records = [(host, state) for host, state in store.execute_sql('SELECT "host", "state" FROM "host"')]
    except Failure as failure:
        print(f"nova0: the drivers of the other hosts are unknown: {failure.message}", file=sys.stderr)
        records = []
    return host_records.drivers_for_new_hosts(records) if records else of_machine(role)


def usable(names: str, state_path: Path) -> str | None:
    """Return those of the comma-separated drivers that can run here, or None. Warn about each of the others."""
    chosen: list[str] = []
    for name in dict.fromkeys(map(str.strip, names.split(","))):
        try:
            driver_loader.check(",".join([*chosen, name]), CONF.host or "this host", state_path)
            chosen.append(name)
        except DriverError as error:
            print(
                f"nova0: this host will not use the {name} driver: {error.message}. To add it later, run "
                f"`nova0 down` and `nova0 up --driver {','.join([*chosen, name])}`",
                file=sys.stderr,
            )
    return ",".join(chosen) or None
