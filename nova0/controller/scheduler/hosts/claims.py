"""Claims: what a server takes on a host. The store decides: one conditional update, so that no host is
promised twice however many conductors ask at once. All functions run inside a transaction."""

from __future__ import annotations

from collections import Counter
from typing import Any

from peewee import JOIN, fn

from nova0.controller.db.compute_tables import ClaimRow, HostRow, InstanceRow
from nova0.controller.db.placement_tables import AllocationRow
from nova0.controller.db.sql.connection import DATABASE
from nova0.controller.hosts import host_records
from nova0.controller.scheduler.hosts import capacity
from nova0.controller.scheduler.hosts.host_view import MOVE, STANDARD, Taken
from nova0.controller.scheduler.request import Request
from nova0.objects.errors import NoValidHost

_TAKE = """
    UPDATE host
    SET vcpus_used = vcpus_used + ?, memory_mb_used = memory_mb_used + ?, disk_gb_used = disk_gb_used + ?,
        servers = servers + 1, resources_used = coalesce(?, resources_used), generation = generation + 1
    WHERE host = ? AND NOT disabled
        AND vcpus_used + ? <= ? AND memory_mb_used + ? <= ? AND disk_gb_used + ? <= ?
"""
_HELD = "SELECT 1 FROM claim WHERE instance_uuid = ? AND host = ? AND purpose = ?"


class ClaimLost(Exception):
    """The host no longer has room (another server took it since it was chosen), or it was disabled."""


def claim(uuid: str, host: str, taken: Taken, limits: dict[str, float], purpose: str = "run") -> None:
    """Take vCPUs, MiB, GiB and custom resources on `host` within `limits` ({"vcpus", "memory_mb", "disk_gb"},
    ratios and reservations already applied). Asked again for the same server, host and purpose: nothing more is
    taken. What it holds elsewhere stays. Raises ClaimLost."""
    if DATABASE.execute_sql(_HELD, (uuid, host, purpose)).fetchone():
        return
    resources = _with_resources(host, taken.resources) if taken.resources else None
    numbers = (taken.vcpus, taken.memory_mb, taken.disk_gb)
    most = (limits["vcpus"], limits["memory_mb"], limits["disk_gb"])
    room = (value for pair in zip(numbers, most, strict=True) for value in pair)
    used = HostRow.resources_used.db_value(resources)
    if HostRow.write(_TAKE, (*numbers, used, host, *room)).rowcount != 1:
        raise ClaimLost(host)
    _create(uuid, host, taken, purpose)


def record_existing(uuid: str, host: str, taken: Taken) -> None:
    """Account for a guest that a host already has, even if the host is full or disabled."""
    row = HostRow.known("host", host)
    HostRow.change(
        {"host": host},
        vcpus_used=row.vcpus_used + taken.vcpus,
        memory_mb_used=row.memory_mb_used + taken.memory_mb,
        disk_gb_used=row.disk_gb_used + taken.disk_gb,
        servers=row.servers + 1,
        resources_used=dict(Counter(row.resources_used) + Counter(taken.resources)),
        generation=row.generation + 1,
    )
    _create(uuid, host, taken, "run")


def resize_disk(uuid: str, disk_gb: int, limit_gb: float) -> None:
    """Change the disk allocation of a server. Raise ClaimLost if an increase takes its host beyond `limit_gb`."""
    for held in ClaimRow.where("instance_uuid = ? AND purpose = 'run'", uuid):
        host = HostRow.known("host", held.host)
        used_gb = host.disk_gb_used + disk_gb - held.disk_gb
        if disk_gb > held.disk_gb and used_gb > limit_gb:
            raise ClaimLost(held.host)
        HostRow.change({"host": held.host}, disk_gb_used=used_gb, generation=host.generation + 1)
        ClaimRow.change({"id": held.id}, disk_gb=disk_gb)


def _create(uuid: str, host: str, taken: Taken, purpose: str) -> None:
    ClaimRow.create(
        instance_uuid=uuid,
        host=host,
        vcpus=taken.vcpus,
        memory_mb=taken.memory_mb,
        disk_gb=taken.disk_gb,
        resources=taken.resources,
        purpose=purpose,
    )


def _with_resources(host: str, wanted: dict[str, int]) -> dict[str, int]:
    """The host's used custom resources with these added. Raises ClaimLost. Read and written in the same
    transaction, which is serializable."""
    row = HostRow.one("host", host)
    if row is None:
        raise ClaimLost(host)
    state = host_records.state_of(row)
    if state is None:
        raise ClaimLost(host)
    there = capacity.custom(state, row.written)
    used = Counter(row.resources_used)
    used.update(wanted)
    if any(used[name] > there.get(name, 0) for name in wanted):
        raise ClaimLost(host)
    return dict(used)


def hold_to_group(request: Request, host: str) -> None:
    """The last word on a group's policy, beside the claim itself: members placed since the choice was made
    are seen here. Raises ClaimLost; NoValidHost while nobody knows where an affinity group will be."""
    group = request.group
    if group is None or request.forced_host:
        return
    rows = ClaimRow.select(ClaimRow.host, ClaimRow.instance_uuid).where(
        ClaimRow.instance_uuid.in_(list(group.others(request.uuid)))
    )
    hosts = [row.host for row in rows]
    if group.policy == "affinity" and len(set(hosts)) > 1 and len({row.instance_uuid for row in rows}) == 1:
        raise NoValidHost(
            f"No valid host was found. Server {rows[0].instance_uuid} in the same affinity group is migrating: try "
            "again when that is confirmed or reverted"
        )
    crowded = group.policy == "anti-affinity" and hosts.count(host) >= group.most_per_host
    apart = group.policy == "affinity" and bool(hosts) and host not in hosts
    if crowded or apart:
        raise ClaimLost(host)


def free(uuid: str, host: str | None = None, purpose: str | None = None) -> None:
    """Give back what the server holds: on all hosts, or on that one; for all purposes, or for that one. Idempotent."""
    for held in ClaimRow.where("instance_uuid = ?", uuid):
        if host in (None, held.host) and purpose in (None, held.purpose):
            _free(held)


def swap(uuid: str) -> None:
    """A server has moved: it runs on what was held for the move, and what it ran on is held for the way back."""
    for old, new in ((MOVE, "swapped"), ("run", MOVE), ("swapped", "run")):
        ClaimRow.change({"instance_uuid": uuid, "purpose": old}, purpose=new)


def _free(held: ClaimRow) -> None:
    more = {}
    if held.resources:
        used = Counter(HostRow.select(HostRow.resources_used).where(HostRow.host == held.host).scalar() or {})
        used.subtract(held.resources)
        more = {"resources_used": dict(+used)}
    HostRow.update(
        vcpus_used=HostRow.vcpus_used - held.vcpus,
        memory_mb_used=HostRow.memory_mb_used - held.memory_mb,
        disk_gb_used=HostRow.disk_gb_used - held.disk_gb,
        servers=HostRow.servers - 1,
        **more,
    ).where(HostRow.host == held.host).execute()
    held.delete_instance()


def audit() -> list[str]:
    """Make every host's sums equal to its claims and allocations, and drop claims of servers that are gone.
    Returns a line for each correction; none is expected. The store does the adding up: there may be ten thousand
    hosts, and nobody else is served meanwhile."""
    corrected = []
    of_server = InstanceRow.uuid == ClaimRow.instance_uuid
    ended = InstanceRow.deleted_at.is_null(False) & InstanceRow.host.is_null()
    claims: Any = ClaimRow.select(ClaimRow.host, ClaimRow.instance_uuid)
    gone = claims.join(InstanceRow, JOIN.LEFT_OUTER, on=of_server).where(InstanceRow.id.is_null() | ended)
    for host, uuid in list(gone.tuples()):
        corrected.append(f"{host}: released the allocation of {uuid}, which no longer exists")
        free(uuid)
    taken = (ClaimRow.vcpus, ClaimRow.memory_mb, ClaimRow.disk_gb)
    summed: Any = ClaimRow.select(ClaimRow.host, *map(fn.SUM, taken), fn.COUNT(ClaimRow.id)).group_by(ClaimRow.host)
    sums = {host: numbers for host, *numbers in summed.tuples()}
    resources: dict[str, Counter[str]] = {}
    some: Any = ClaimRow.select(ClaimRow.host, ClaimRow.resources).where(ClaimRow.resources != {})
    for host, held in some.tuples():
        resources.setdefault(host, Counter()).update(held or {})
    others: Any = AllocationRow.select(HostRow.host, AllocationRow.resource_class, fn.SUM(AllocationRow.used))
    others = others.join(HostRow, on=HostRow.uuid == AllocationRow.provider)
    for host, name, number in others.group_by(HostRow.host, AllocationRow.resource_class).tuples():
        if name in STANDARD:
            sums.setdefault(host, [0, 0, 0, 0])[list(STANDARD).index(name)] += int(number)
        else:
            resources.setdefault(host, Counter())[name] += int(number)
    names = ("vcpus_used", "memory_mb_used", "disk_gb_used", "servers", "resources_used")
    rows: Any = HostRow.select(HostRow.id, HostRow.host, *(getattr(HostRow, name) for name in names))
    for id, host, *used in list(rows.tuples()):
        right = [*sums.get(host, [0, 0, 0, 0]), dict(resources.get(host, {}))]
        if used != right:
            wrong = {name: value for name, value, old in zip(names, right, used, strict=True) if value != old}
            corrected.append(f"{host}: resource usage corrected to {wrong}")
            HostRow.update(**wrong).where(HostRow.id == id).execute()
    return corrected
