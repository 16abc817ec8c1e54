"""Reports the capacity and the measured load of hosts, and plans migrations that even it out."""

from __future__ import annotations

from collections import Counter
from typing import NamedTuple

from msgspec.structs import replace

from nova0.controller.caller import Caller, service_call
from nova0.controller.db.compute_tables import HostRow, InstanceRow
from nova0.controller.errors import ApiError
from nova0.controller.hosts import balancing, host_records
from nova0.controller.placement import providers
from nova0.controller.scheduler.request import Request
from nova0.controller.servers.driver_support import has_pci_devices
from nova0.controller.volume.tables import VolumeRow
from nova0.objects.diagnostics import HostLoad
from nova0.objects.errors import NotSupported, NoValidHost
from nova0.objects.host import HostState
from nova0.objects.states import VmState
from nova0.system.threads import let_others


class Host(NamedTuple):
    row: HostRow
    state: HostState
    is_up: bool
    load: HostLoad | None
    provider: providers.Provider
    volumes: dict[str, int]  # The number of volumes in each of its pools.


class Plan(NamedTuple):
    moves: list[balancing.Move]
    names: dict[str, str]  # The names of the servers, by ID.
    before: list[balancing.Host]
    after: list[balancing.Host]


@service_call("compute GET /hosts", needs="admin", resource="host")
def all_hosts(caller: Caller, *, measure: bool = True) -> list[Host]:
    return _hosts(caller, measure=measure)


@service_call("compute POST /schedule/rebalance", needs="admin", resource="host")
def plan_rebalance(caller: Caller, *, threshold_percent: int = 10) -> Plan:
    """Measure the enabled hosts, and return the live migrations that would even out their load. Nothing is changed."""
    placement = caller.services.placement
    if placement is None:
        raise ApiError(501, "This process has no scheduler: send the request to the controller.")
    measured = [(one, one.load) for one in _hosts(caller, measure=True) if one.load and not one.row.disabled]
    rows = caller.store.read(_movable_servers)

    def destinations(server_id: str) -> list[str]:
        let_others()
        request = caller.store.read(lambda: Request.of(rows[server_id], tried=(rows[server_id].host or "",)))
        try:
            return placement.explain(replace(request, forced_host=None, wanted_host=None)).ranked()
        except NoValidHost:
            return []
        except NotSupported as error:
            raise ApiError(501, error.message) from error

    before = [
        balancing.Host(
            name=host.row.host,
            cpus=host.row.vcpus,
            memory_mb=host.row.memory_mb,
            cpus_used=load.cpu_percent / 100 * host.row.vcpus,
            memory_used_mb=load.memory_used_mb,
            movable={id: one for id, one in load.guests.items() if id in rows and rows[id].host == host.row.host},
        )
        for host, load in measured
    ]
    moves, after = balancing.plan(before, destinations, threshold_percent / 100)
    return Plan(moves, {one.server_id: rows[one.server_id].name for one in moves}, before, after)


def _movable_servers() -> dict[str, InstanceRow]:
    """Return the running, idle and unlocked servers, except members of a server group and those with PCI devices."""
    rows = InstanceRow.select().where(
        InstanceRow.deleted_at.is_null(), InstanceRow.vm_state == VmState.ACTIVE, InstanceRow.task_state.is_null()
    )
    return {row.uuid: row for row in rows if not (row.locked_by or row.spec.hints.get("group") or has_pci_devices(row))}


def _hosts(caller: Caller, *, measure: bool) -> list[Host]:
    def read() -> tuple[list[HostRow], list[providers.Provider], Counter[tuple[str | None, str | None]]]:
        volumes = VolumeRow.where("host IS NOT NULL", names=("host", "backend"))
        rows = list(HostRow.select().order_by(HostRow.host))
        return rows, providers.of_hosts(rows), Counter((one.host, one.backend) for one in volumes)

    rows, capacities, volumes = caller.store.read(read)
    up = {row.host for row in rows if caller.services.hosts.is_alive(row.host) and not row.forced_down}
    loads = caller.services.guests.loads(sorted(up)) if measure else {}
    return [
        Host(
            row=row,
            state=state,
            is_up=row.host in up,
            load=loads.get(row.host),
            provider=provider,
            volumes={pool.backend: volumes[row.host, pool.backend] for pool in state.pools},
        )
        for row, provider in zip(rows, capacities, strict=True)
        if (state := host_records.state_of(row))
    ]
