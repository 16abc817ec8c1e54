"""The pools that hosts report, with what the store has promised of each."""

from __future__ import annotations

import contextlib
import math
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

import msgspec
from oslo_config import cfg

from nova0.config import CONF, declare
from nova0.controller.db.compute_tables import HostRow
from nova0.controller.db.sql.connection import DATABASE
from nova0.controller.hosts import host_records, zones
from nova0.controller.volume.type_tables import VolumeServiceRow
from nova0.objects.volume import Pool

declare(
    [
        cfg.FloatOpt(
            "max_over_subscription_ratio",
            default=20.0,
            min=1,
            max=1000,
            help="Maximum ratio of provisioned volume and snapshot size to pool capacity. Volumes are "
            "thin-provisioned. 1 disables oversubscription.",
        ),
        cfg.FloatOpt(
            "replicated_over_subscription_ratio",
            default=1.0,
            min=1,
            max=1000,
            help="Replaces max_over_subscription_ratio for the pool of the Ceph add-on. All replicated servers hang "
            "while that pool is full.",
        ),
        cfg.IntOpt(
            "reserved_percentage",
            default=0,
            min=0,
            max=100,
            help="Percentage of each pool that is reserved and never allocated.",
        ),
    ],
    group="volume",
)

_PROMISED = """
    SELECT 'volumes', host, backend, count(*), sum(size_gb) FROM volume WHERE host IS NOT NULL GROUP BY host, backend
    UNION ALL SELECT 'snapshots', v.host, v.backend, count(*), sum(s.size_gb) FROM volume_snapshot AS s
        JOIN volume AS v ON v.id = s.volume_id GROUP BY v.host, v.backend
"""


@dataclass(frozen=True, kw_only=True)
class PoolView:
    """`allocated_gb`: the sizes of its volumes; `provisioned_gb`: with those of their snapshots."""

    host: str
    pool: Pool
    zone: str
    alive: bool
    disabled: bool
    disabled_reason: str | None
    reported_at: float
    volumes: int
    allocated_gb: int
    provisioned_gb: int

    @property
    def service(self) -> str:
        return f"{self.host}@{self.pool.backend}"

    @property
    def name(self) -> str:
        return f"{self.service}#{self.pool.backend}"

    @property
    def ratio(self) -> float:
        """Return the limit on the provisioned size, as a multiple of the capacity."""
        options, is_replicated = CONF.volume, self.pool.is_replicated
        return float(
            options.replicated_over_subscription_ratio if is_replicated else options.max_over_subscription_ratio
        )

    @property
    def room_gb(self) -> int:
        """What may still be promised: by the store's count, and by what its disk has left. Below 0: too much is."""
        ratio, reserved = self.ratio, self.pool.total_gb * CONF.volume.reserved_percentage
        total, free = self.pool.total_gb - reserved / 100, self.pool.free_gb - reserved / 100
        return math.floor(min(total * ratio - self.provisioned_gb, free * ratio))

    @property
    def capabilities(self) -> dict[str, Any]:
        """Under Cinder's names: what admins are shown, and extra specs are compared with."""
        return {
            "pool_name": self.pool.backend,
            "volume_backend_name": self.pool.backend,
            "drive_type": self.pool.backend,
            "vendor_name": "nova0",
            "driver_version": "1",
            "storage_protocol": self.pool.driver,
            "backend_state": "down" if self.pool.trouble else "up",
            "total_capacity_gb": self.pool.total_gb,
            "free_capacity_gb": self.pool.free_gb,
            "allocated_capacity_gb": self.allocated_gb,
            "provisioned_capacity_gb": self.provisioned_gb,
            "total_volumes": self.volumes,
            "max_over_subscription_ratio": self.ratio,
            "reserved_percentage": CONF.volume.reserved_percentage,
            "thin_provisioning_support": True,
            "thick_provisioning_support": False,
            "multiattach": True,
            "online_extend_support": self.pool.extends_online,
            "replication_enabled": self.pool.is_replicated,
            "QoS_support": False,
        }


def everything(is_alive: Callable[[str], bool]) -> list[PoolView]:
    """By the names of their hosts. A pool that several name is there for each, with what all have promised of it."""
    reported = [(host, pool) for host, some in host_records.reported("pools").items() for pool in _checked(some)]
    same = {(host, pool.backend): pool.shared or (host, pool.backend) for host, pool in reported}
    count: Counter[tuple[str, object]] = Counter()
    size: Counter[tuple[str, object]] = Counter()
    for what, host, backend, number, size_gb in DATABASE.rows(_PROMISED, ()):
        count[what, same.get((host, backend))] += int(number)
        size[what, same.get((host, backend))] += int(size_gb)
    named = zones.zones_of_hosts()
    hosts = {row.host: row for row in HostRow.where("1 = 1", names=("host", "forced_down", "updated_at"))}
    disabled = {row.name: row.disabled_reason for row in VolumeServiceRow.select()}
    return [
        PoolView(
            host=host,
            pool=pool,
            zone=named.get(host, zones.default_zone()),
            alive=not hosts[host].forced_down and is_alive(host),
            disabled=f"{host}@{pool.backend}" in disabled,
            disabled_reason=disabled.get(f"{host}@{pool.backend}"),
            reported_at=hosts[host].updated_at,
            volumes=count["volumes", key],
            allocated_gb=size["volumes", key],
            provisioned_gb=size["volumes", key] + size["snapshots", key],
        )
        for host, pool in reported
        for key in [same[host, pool.backend]]
    ]


def _checked(reported: Any) -> tuple[Pool, ...]:
    with contextlib.suppress(msgspec.ValidationError):  # `host_records.state_of` logs it
        return msgspec.convert(reported, tuple[Pool, ...])
    return ()
