"""Measures the current CPU and memory use of this machine and of its guests."""

from __future__ import annotations

import os
import time
from collections.abc import Callable
from pathlib import Path

import gevent

from nova0.host.compute.host_metrics import HostMetrics, cpu_ticks
from nova0.host.virt.driver import Driver
from nova0.host.virt.fake_counters import made_up
from nova0.objects.diagnostics import FileSystem, GuestCounters, GuestLoad, HostLoad
from nova0.objects.errors import NotSupported
from nova0.system.threads import offload

SAMPLE_S = 1.0
SECTOR_BYTES = 512
Counters = dict[str, GuestCounters]


def measure(driver: Driver, counters: Callable[[], Counters], proc: Path = Path("/proc")) -> HostLoad:
    """Sample the load for SAMPLE_S seconds. The load of a simulated host is that of its simulated guests."""
    before, ticks_before, began = _or_empty(counters), cpu_ticks(proc), time.monotonic()
    gevent.sleep(SAMPLE_S)
    after, ticks_after, seconds = _or_empty(counters), cpu_ticks(proc), time.monotonic() - began
    guests = {uuid: _guest_load(before.get(uuid, now), now, seconds) for uuid, now in after.items()}
    if driver.simulated:
        busy = sum(one.cpus for one in guests.values()) / max(driver.host_state().vcpus, 1)
        memory_mb = sum(one.memory_mb for one in guests.values())
    else:
        ticks = [max(0, new - old) for old, new in zip(ticks_before, ticks_after, strict=True)]
        idle, iowait = ticks[3:5]
        busy, memory_mb = (sum(ticks) - idle - iowait) / max(sum(ticks), 1), _used_memory_mb(proc)
    return HostLoad(cpu_percent=round(100 * min(busy, 1.0), 1), memory_used_mb=memory_mb, guests=guests)


def host_counters(driver: Driver) -> GuestCounters:
    """Return the counters of the whole machine. A simulated host has simulated counters."""
    if driver.simulated:
        state = driver.host_state()
        return made_up(driver.host.encode().hex()[-4:], state.vcpus, state.memory_mb)
    return offload(machine_counters, driver.state_dir)


def machine_counters(state_dir: Path, proc: Path = Path("/proc"), sys: Path = Path("/sys")) -> GuestCounters:
    """Read the kernel's counters. Only physical disks count, because other block devices repeat their bytes."""
    user, nice, system, _, _, irq, soft, _ = cpu_ticks(proc)
    disks = [(device.parent / "stat").read_text().split() for device in sys.glob("block/*/device")]
    received, sent = HostMetrics(proc, sys).network_bytes()
    return GuestCounters(
        vcpus=os.cpu_count() or 1,
        cpu_ns=(user + nice + system + irq + soft) * 10**9 // os.sysconf("SC_CLK_TCK"),
        memory_mib=_used_memory_mb(proc),
        disk_read_bytes=sum(int(one[2]) for one in disks) * SECTOR_BYTES,
        disk_write_bytes=sum(int(one[6]) for one in disks) * SECTOR_BYTES,
        net_rx_bytes=received,
        net_tx_bytes=sent,
        file_systems=(FileSystem.of(str(state_dir), os.statvfs(state_dir)),),
    )


def _or_empty(counters: Callable[[], Counters]) -> Counters:
    try:
        return counters()
    except NotSupported:
        return {}


def _guest_load(before: GuestCounters, now: GuestCounters, seconds: float) -> GuestLoad:
    cpu_ns = 0 if now.cpu_ns is None or before.cpu_ns is None else max(0, now.cpu_ns - before.cpu_ns)
    return GuestLoad(cpus=round(min(cpu_ns / 1e9 / seconds, now.vcpus), 3), memory_mb=now.memory_mib or 0)


def _used_memory_mb(proc: Path) -> int:
    kib = {words[0]: int(words[1]) for words in map(str.split, (proc / "meminfo").read_text().splitlines())}
    return max(0, kib["MemTotal:"] - kib["MemAvailable:"]) // 1024
