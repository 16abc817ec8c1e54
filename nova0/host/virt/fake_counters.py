"""Counters for guests of the fake driver: loads that rise and fall over minutes, each guest in its own rhythm."""

from __future__ import annotations

import math
import time
from collections.abc import Iterable

from nova0.objects.diagnostics import GuestCounters


def made_up(uuid: str, vcpus: int, memory_mb: int, attachments: Iterable[str] = ()) -> GuestCounters:
    now, phase = time.monotonic(), int(uuid[:4], 16)

    def total(mean_per_s: float, slowness_s: float) -> int:
        """The integral of a rate that swings around its mean, and stays above 0."""
        return int(mean_per_s * (now + 0.8 * slowness_s * (1 + math.sin(now / slowness_s + phase))))

    return GuestCounters(
        vcpus=vcpus,
        cpu_ns=total(0.2e9 * vcpus, 150),
        memory_mib=int(memory_mb * (0.5 + 0.1 * math.sin(now / 400 + phase))),
        disk_read_bytes=total(200_000, 70),
        disk_write_bytes=total(80_000, 110),
        net_rx_bytes=total(50_000, 90),
        net_tx_bytes=total(20_000, 130),
        volumes=tuple((id, total(4000, 70), total(2000, 110)) for id in attachments),
    )
