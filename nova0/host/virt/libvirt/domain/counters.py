"""libvirt's statistics of a running domain, as Diagnostics."""

from __future__ import annotations

from typing import Any

from nova0.host.virt.libvirt.domain import interfaces
from nova0.objects.diagnostics import Diagnostics, DiskCounters, NicCounters

_DISK = {"read_bytes": "rd.bytes", "read_requests": "rd.reqs", "write_bytes": "wr.bytes", "write_requests": "wr.reqs"}
_NIC = {
    f"{way}_{ours}": f"{way}.{theirs}"
    for way in ("rx", "tx")
    for ours, theirs in (("octets", "bytes"), ("packets", "pkts"), ("errors", "errs"), ("drop", "drop"))
}


def read(domain: Any, virt_type: str) -> Diagnostics:
    [(_, stats)] = domain.connect().domainListGetStats([domain])
    macs = {
        target.get("dev"): mac
        for mac, interface in interfaces.by_mac(domain, live=True).items()
        for target in interface.iterfind("target")
    }

    def devices(kind: str, names: dict[str, str]) -> dict[str, dict[str, Any]]:
        return {
            stats[f"{kind}.{n}.name"]: {ours: stats.get(f"{kind}.{n}.{theirs}", 0) for ours, theirs in names.items()}
            for n in range(stats.get(f"{kind}.count", 0))
        }

    memory_kib = stats.get("balloon.maximum", 0)
    return Diagnostics(
        driver="libvirt",
        hypervisor=virt_type,
        memory_mb=memory_kib // 1024,
        memory_used_mb=min(stats.get("balloon.rss", memory_kib), memory_kib) // 1024,
        cpu_times_ns=[stats.get(f"vcpu.{n}.time", 0) for n in range(stats.get("vcpu.current", 0))],
        disks={name: DiskCounters(**values) for name, values in devices("block", _DISK).items()},
        nics={
            tap: NicCounters(mac_address=macs[tap], **one) for tap, one in devices("net", _NIC).items() if tap in macs
        },
    )
