"""Describes the Ceph add-on to administrators."""

from __future__ import annotations

from contextlib import suppress
from typing import NamedTuple

from nova0.controller.ceph import tables
from nova0.controller.ceph.tables import LEAVING, READY, RETIRED, CephRow, MemberRow
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.health.issues import Issue
from nova0.controller.hosts import host_records
from nova0.controller.services import Services
from nova0.controller.volume.scheduler import pools
from nova0.controller.volume.servers import replication
from nova0.mesh.errors import MeshError
from nova0.objects.ceph import COPIES, ClusterStatus
from nova0.objects.instance import REPLICATED_PROPERTY, is_replicated


class Disk(NamedTuple):
    id: str
    host: str
    disk: str
    size_bytes: int
    used_bytes: int | None
    has_monitor: bool
    state: str
    is_up: bool | None  # It is None if Ceph does not answer.
    version: str
    error: str


class Status(NamedTuple):
    status: str = "disabled"
    error: str = ""
    data: str = "unknown"  # It is "safe", "degraded", "down", "checking" or "unknown".
    capacity_gb: int | None = None  # It is None until a host reports the pool.
    provisioned_gb: int = 0
    disks: tuple[Disk, ...] = ()


def pool_of(services: Services) -> pools.PoolView | None:
    """Return the best report of the add-on's pool."""
    views = (one for one in services.store.read(lambda: pools.everything(lambda _: True)) if one.pool.is_replicated)
    return max(views, key=lambda one: (services.hosts.is_alive(one.host), not one.pool.trouble), default=None)


def of_cluster(services: Services, rows: list[MemberRow]) -> ClusterStatus | None:
    """Request the state from a member, and return None if Ceph does not answer."""
    hosts = [one.host for one in sorted(rows, key=lambda one: one.state != READY) if one.state != RETIRED]
    for host in [one for one in hosts if services.hosts.is_alive(one)][:2]:
        with suppress(MeshError):
            return services.guests.ceph_cluster_status(host)
    return None


def current(services: Services) -> Status:
    row, rows = services.store.read(lambda: (CephRow.get_or_none(), tables.members()))
    if row is None:
        return Status()
    cluster, pool = of_cluster(services, rows), pool_of(services)
    return Status(
        status=row.status,
        error=row.error,
        data=_data(cluster) if cluster else "unknown",
        capacity_gb=pool.pool.total_gb if pool and not pool.pool.trouble else None,
        provisioned_gb=pool.provisioned_gb if pool else 0,
        disks=tuple(_disk(services, one, cluster) for one in rows),
    )


def _data(cluster: ClusterStatus) -> str:
    is_safe = cluster.is_clean and len(cluster.quorum) >= COPIES
    flags = {"safe": is_safe, "degraded": cluster.is_active, "down": cluster.is_down}
    return next((word for word, is_set in flags.items() if is_set), "checking")


def _disk(services: Services, row: MemberRow, cluster: ClusterStatus | None) -> Disk:
    osd, error = cluster.osds.get(row.id) if cluster else None, "the host is unreachable"
    with suppress(MeshError):
        if services.hosts.is_alive(row.host):
            error = services.guests.ceph_member_status(row.host).error
    if cluster and row.state == READY and row.has_monitor and row.member().name not in cluster.quorum:
        error = error or "its monitor is outside the quorum"
    is_up = bool(osd and osd.is_up) if cluster else None
    used, version = (osd.used_bytes, osd.version) if osd and osd.is_up else (None, "")
    return Disk(row.id, row.host, row.disk, row.size_bytes, used, row.has_monitor, row.state, is_up, version, error)


def issues(services: Services) -> list[Issue]:
    row, rows, hosts = services.store.read(
        lambda: (CephRow.get_or_none(), tables.members(), host_records.reported("address"))
    )
    found, staying = [], [one.host for one in rows if one.state not in LEAVING]
    if row and row.error:
        what, remedy = f"a change of the Ceph add-on cannot continue: {row.error}", "see `nova0 ceph status`"
        found.append(Issue("controller", what, remedy, is_expected=True, key="change"))
    if row and row.status == "running" and len(staying) < COPIES:
        what = f"the replicated storage has only {len(staying)} hosts, so the next failure stops it"
        found.append(Issue("controller", what, "run `nova0 ceph add HOST`", key="hosts"))
    for host in staying:
        if host not in hosts or host in services.hosts.evicted():
            what = "the host has left the cloud, but the replicated storage still expects it"
            remedy = f"run `nova0 ceph rm {host}`, and then `nova0 ceph add HOST`"
            found.append(Issue(host, what, remedy, key="departed"))
    return found + services.store.read(_tied_servers)


def _tied_servers() -> list[Issue]:
    """Report the replicated servers that a rebuild or a restore has given a local part."""
    rows = InstanceRow.where("deleted_at IS NULL AND host IS NOT NULL AND metadata LIKE ?", f"%{REPLICATED_PROPERTY}%")
    return [
        Issue(
            str(row.host),
            f"server {row.name} would not survive the loss of its host, because it has {' and '.join(ties)}",
            f"run `nova0 replicate {row.uuid}`, with --off if the cloud has no replicated storage",
            server=row.uuid,
            key="tied",
            title=f"Server {row.name} would not survive the loss of its host",
        )
        for row in rows
        if is_replicated(row.metadata) and (ties := replication.ties(row))
    ]
