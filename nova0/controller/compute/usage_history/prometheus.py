"""Names the series of hosts, pools, servers and volumes for Prometheus."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from nova0.controller.compute.usage_history.full_disks import GIB, StorageReport
from nova0.controller.compute.usage_history.samples import space
from nova0.metrics import Family, Sample, counter, gauge
from nova0.objects.diagnostics import GuestCounters
from nova0.system.threads import let_others

_SERIES = (
    ("cpus", "Number of CPUs."),
    ("cpu_seconds_total", "CPU time used, summed over all CPUs."),
    ("memory_used_bytes", "Memory in use."),
    ("disk_read_bytes_total", "Bytes read from disks."),
    ("disk_written_bytes_total", "Bytes written to disks."),
    ("network_receive_bytes_total", "Bytes received."),
    ("network_transmit_bytes_total", "Bytes sent."),
    ("filesystem_used_bytes", "Used space of the file systems."),
    ("filesystem_size_bytes", "Size of the file systems, without the blocks reserved for root."),
)


def of_objects(kind: str, objects: Iterable[tuple[dict[str, str], GuestCounters]]) -> list[Family]:
    """Return the series nova0_KIND_* for objects with these labels. An unknown value has no sample."""
    found = [(counter if name.endswith("_total") else gauge)(f"nova0_{kind}_{name}", text) for name, text in _SERIES]
    for labels, one in objects:
        let_others()
        values = (
            None if one.cpu_ns is None else one.vcpus,
            None if one.cpu_ns is None else one.cpu_ns / 1e9,
            None if one.memory_mib is None else one.memory_mib << 20,
            *(one.disk_read_bytes, one.disk_write_bytes, one.net_rx_bytes, one.net_tx_bytes),
            *(space(one.file_systems) or (None, None)),
        )
        for family, value in zip(found, values, strict=True):
            if value is not None:
                family.samples.append(Sample(labels, value))
    return [family for family in found if kind != "volume" or "_disk_" in family.name or "_filesystem_" in family.name]


def of_pools(reports: Mapping[str, StorageReport]) -> list[Family]:
    pools = [
        ({"host": host, "pool": pool.backend}, pool.total_gb * GIB, pool.free_gb * GIB)
        for host, report in reports.items()
        for pool in report.pools
        if pool.total_gb
    ]
    return [
        gauge("nova0_pool_size_bytes", "Size of a volume pool.", *(Sample(labels, size) for labels, size, _ in pools)),
        gauge("nova0_pool_free_bytes", "Free space in a pool.", *(Sample(labels, free) for labels, _, free in pools)),
    ]
