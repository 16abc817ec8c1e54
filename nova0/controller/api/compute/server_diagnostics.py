"""A running guest's counters: under libvirt's names, and from 2.48 in Nova's own schema."""

from __future__ import annotations

from typing import Any

import msgspec

from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.compute import console
from nova0.objects.diagnostics import Diagnostics

_OF_DISK = {"read": "read_bytes", "read_req": "read_requests", "write": "write_bytes", "write_req": "write_requests"}


@route("GET", "/servers/<server_id>/diagnostics", needs="admin", also=(409, 501))
def show(request: Request, server_id: str) -> dict[str, Any]:
    row, found = console.diagnostics(request.services, server_id, request.context)
    if not request.at_least("2.48"):
        return _flat(found)
    return {
        "state": "running",
        "driver": found.driver,
        "hypervisor": found.hypervisor,
        "hypervisor_os": "linux",
        "uptime": found.uptime_s,
        "config_drive": bool(row.config_drive),
        "num_cpus": len(found.cpu_times_ns),
        "num_nics": len(found.nics),
        "num_disks": len(found.disks),
        "memory_details": {"maximum": found.memory_mb, "used": found.memory_used_mb},
        "cpu_details": [{"id": n, "time": ns, "utilisation": None} for n, ns in enumerate(found.cpu_times_ns)],
        "nic_details": [msgspec.to_builtins(nic) | {"rx_rate": None, "tx_rate": None} for nic in found.nics.values()],
        "disk_details": [msgspec.to_builtins(disk) | {"errors_count": None} for disk in found.disks.values()],
    }


def _flat(found: Diagnostics) -> dict[str, Any]:
    view = {"memory": found.memory_mb * 1024, "memory-rss": found.memory_used_mb * 1024}
    view |= {f"cpu{n}_time": ns for n, ns in enumerate(found.cpu_times_ns)}
    for device, disk in found.disks.items():
        view |= {f"{device}_{name}": getattr(disk, ours) for name, ours in _OF_DISK.items()}
    for tap, nic in found.nics.items():
        counters = {name: value for name, value in msgspec.to_builtins(nic).items() if name != "mac_address"}
        view |= {f"{tap}_{name.removesuffix('_octets')}": value for name, value in counters.items()}
    return view
