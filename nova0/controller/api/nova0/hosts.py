"""Shows the measured load of hosts, plans a rebalance, and creates join tokens."""

from __future__ import annotations

from typing import Any

import msgspec

from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.compute.service import host_load, hosts
from nova0.controller.formats import validation as v
from nova0.controller.hosts import balancing

_CLASSES = {"vcpus": "VCPU", "memory_mb": "MEMORY_MB", "disk_gb": "DISK_GB"}
_REBALANCE = v.obj({"threshold_percent": {"type": "integer", "minimum": 1, "maximum": 100}})


@route("GET", "/hosts", needs="admin", query={"measure": v.BOOLEAN}, query_strict="2.1", returns={"hosts": list})
def index(request: Request) -> dict[str, Any]:
    """List the hosts. Measuring their load takes a second, unless `measure` is false."""
    found = host_load.all_hosts(request, measure=v.truth(request.query.get("measure", "true")))
    return {"hosts": [_view(one) for one in found]}


@route(
    "POST", "/schedule/rebalance", needs="admin", body=_REBALANCE, also=(501,), returns={"moves": list, "hosts": list}
)
def plan_rebalance(request: Request) -> dict[str, Any]:
    """Return the live migrations that would even out the load, and the load before and after. Nothing is moved."""
    plan = host_load.plan_rebalance(request, **request.body)
    return {
        "moves": [one._asdict() | {"server_name": plan.names[one.server_id]} for one in plan.moves],
        "hosts": [
            {"name": before.name, "before": _percentages(before), "after": _percentages(after)}
            for before, after in zip(plan.before, plan.after, strict=True)
        ],
    }


@route("POST", "/join-tokens", needs="admin", raw=True, success=201, also=(409, 501), returns={"join_token": object})
def create_join_token(request: Request) -> dict[str, Any]:
    """Create a token with which one machine can join as a host. It is shown only once."""
    token, is_simulated, drivers = hosts.create_join_token(request)
    about = {"expires_in_s": hosts.JOIN_TOKEN_LIFETIME_S, "simulated": is_simulated, "drivers": drivers}
    return {"join_token": {"token": token, **about}}


def _percentages(host: balancing.Host) -> dict[str, float]:
    return {"cpu_percent": round(100 * host.cpu_share, 1), "memory_percent": round(100 * host.memory_share, 1)}


def _view(host: host_load.Host) -> dict[str, Any]:
    row, state, load, inventories = host.row, host.state, host.load, host.provider.inventories
    return {
        "name": row.host,
        "service_id": row.service_uuid,
        "address": state.address,
        "state": "up" if host.is_up else "down",
        "status": "disabled" if row.disabled else "enabled",
        "disabled_reason": row.disabled_reason,
        "virt_type": state.virt_type,
        "drivers": [one.driver for one in state.drivers],
        "servers": row.servers,
        "cpus": row.vcpus,
        "memory_mb": row.memory_mb,
        "disk_gb": row.disk_gb,
        "disk_free_gb": state.disk_free_gb,
        "cpu_percent": load.cpu_percent if load else None,
        "memory_used_mb": load.memory_used_mb if load else None,
        "allocated": {key: host.provider.used[name] for key, name in _CLASSES.items()},
        "allocatable": {key: inventories[name].whole if name in inventories else 0 for key, name in _CLASSES.items()},
        "pci_devices": [msgspec.structs.asdict(one) for one in state.pci_devices],
        "pools": [
            {
                "name": one.backend,
                "total_gb": one.total_gb,
                "free_gb": one.free_gb,
                "volumes": host.volumes[one.backend],
            }
            for one in state.pools
        ],
    }
