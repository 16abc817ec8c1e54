"""libvirt's statistics of running domains."""

from __future__ import annotations

from contextlib import suppress
from typing import Any

from nova0.host.virt.libvirt.domain import interfaces, volumes
from nova0.host.virt.libvirt.library import libvirt
from nova0.objects.diagnostics import Diagnostics, DiskCounters, GuestCounters, NicCounters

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


def of_all(conn: Any) -> dict[str, GuestCounters]:
    """In one call, which waits for no guest that is busy: some of its counters are unknown then."""
    groups = sum(getattr(libvirt, f"VIR_DOMAIN_STATS_{name}") for name in ("VCPU", "BALLOON", "BLOCK", "INTERFACE"))
    flags = libvirt.VIR_CONNECT_GET_ALL_DOMAINS_STATS_ACTIVE | libvirt.VIR_CONNECT_GET_ALL_DOMAINS_STATS_NOWAIT
    return {domain.UUIDString(): _sums(domain, stats) for domain, stats in conn.getAllDomainStats(groups, flags)}


def _volumes(domain: Any, stats: dict[str, Any]) -> tuple[tuple[str, int, int], ...]:
    disks = [f"block.{n}" for n in range(stats.get("block.count", 0))]
    remote = [one for one in disks if f"{one}.path" not in stats and f"{one}.rd.bytes" in stats]
    with suppress(libvirt.libvirtError):  # The guest has just been deleted.
        ids = volumes.attachments_by_device(domain) if remote else {}
        return tuple(
            (ids[stats[f"{one}.name"]], stats[f"{one}.rd.bytes"], stats.get(f"{one}.wr.bytes", 0))
            for one in remote
            if stats[f"{one}.name"] in ids
        )
    return ()


def _sums(domain: Any, stats: dict[str, Any]) -> GuestCounters:
    def total(kind: str, name: str, count: str = "count") -> int | None:
        keys = [f"{kind}.{n}.{name}" for n in range(stats.get(f"{kind}.{count}", 0))]
        known = [stats[key] for key in keys if key in stats]  # an empty drive has none
        return sum(known) if known else None

    rss_kib = stats.get("balloon.rss")
    return GuestCounters(
        vcpus=stats.get("vcpu.current", 1),
        cpu_ns=total("vcpu", "time", "current"),
        memory_mib=None if rss_kib is None else min(rss_kib, stats.get("balloon.maximum", rss_kib)) // 1024,
        disk_read_bytes=total("block", "rd.bytes"),
        disk_write_bytes=total("block", "wr.bytes"),
        net_rx_bytes=total("net", "rx.bytes"),
        net_tx_bytes=total("net", "tx.bytes"),
        volumes=_volumes(domain, stats),
    )
