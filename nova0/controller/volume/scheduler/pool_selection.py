"""The choice of a volume's pool. What a volume can't do without takes pools away, whatever the policy; among the hosts
that are left the policy chooses, and of its pools the one with most room is taken.

Choose and write the volume's `host` in one transaction: what is promised is counted from the rows, so no two fill the
same room. No message here names a host: members read them."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from typing import Any

from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.scheduler import policies
from nova0.controller.scheduler.driver import dispatch
from nova0.controller.scheduler.storage import Drives, StorageView, VolumeRequest
from nova0.controller.scheduler.values import operators
from nova0.controller.scheduler.values.hints import as_list
from nova0.controller.volume import types
from nova0.controller.volume.scheduler import pools
from nova0.controller.volume.scheduler.pools import PoolView
from nova0.controller.volume.tables import VolumeRow, VolumeSnapshotRow
from nova0.controller.volume.type_tables import VolumeTypeRow
from nova0.objects.ceph import POOL
from nova0.objects.errors import NoValidHost

HINTS = ("same_host", "different_host", "local_to_instance")
Condition = tuple[Callable[[PoolView], bool], str]  # and what to say where it leaves none


def choose(
    volume: VolumeRow,
    is_alive: Callable[[str], bool],
    hints: Mapping[str, Any] | None = None,
    also: Sequence[Condition] = (),
    preferred_host: str | None = None,
) -> tuple[str, str]:
    """(host, backend). A copy stays in the pool of its source, and one that has a pool in that: so this also says
    whether a volume may have the `size_gb` or `type_id` just written. An empty `zone` is any. Raises NoValidHost.

    `preferred_host` is chosen if it has a suitable pool and the policy accepts it."""
    type_, known = types.of(volume.type_id), pools.everything(is_alive)
    if not known:
        raise NoValidHost(
            "No valid host was found. No host provides volume storage: ask an admin to set volume_backends on one. "
            "A host that runs only containers needs qemu-img and qemu-storage-daemon for its default pool."
        )
    left = known
    for holds, why in (*also, *_conditions(volume, type_, hints or {})):
        before, left = len(left), [view for view in left if holds(view)]
        if not left:
            raise NoValidHost(f"No valid host was found. Of {before} pool(s), {why}.")
    if volume.host is None and _bound_to(volume) is None:
        host = None
        if nearby := [view for view in left if view.host == preferred_host]:
            with suppress(NoValidHost):
                host = _by_policy(volume, type_, nearby, known)
        host = host or _by_policy(volume, type_, left, known)
        left = [view for view in left if view.host == host]
    best = max(left, key=lambda view: view.room_gb)
    return best.host, best.pool.backend


def offers(view: PoolView, key: str, wanted: str) -> bool:
    """Whether a pool meets an extra spec. One of a scope other than `capabilities:` is not ours."""
    scope, _, name = key.rpartition(":")
    if key == "provisioning:type":
        return wanted == "thin"
    if scope not in ("", "capabilities"):
        return True
    value, words = view.capabilities.get(name), wanted.lower().split()
    if name == "multiattach" and words == ["<is>", "false"]:
        return True
    if isinstance(value, bool):
        return words in (["<is>", str(value).lower()], [str(value).lower()])
    return value is not None and operators.matches(value, wanted)


def _conditions(volume: VolumeRow, type_: VolumeTypeRow, hints: Mapping[str, Any]) -> Iterator[Condition]:
    if bound := _bound_to(volume):
        yield lambda view: (view.host, view.pool.backend) == bound, "none contains the volume or its source"
    yield lambda view: not view.pool.has_luns, "none can create volumes: an iSCSI pool has only existing LUNs"
    yield lambda view: view.alive, "none is on a host that is up: ask an admin to check `nova0 agents`"
    if volume.host is None:
        yield lambda view: not view.disabled, "none is enabled: ask an admin to check `openstack volume service list`"
    yield lambda view: not view.pool.trouble, "none is healthy: ask an admin to run `nova0 doctor`"
    if volume.zone and not bound:
        yield lambda view: view.zone == volume.zone, f"none is in the zone {volume.zone}: use another zone"
    if confined := types.zones(type_):
        yield lambda view: view.zone in confined, f"none is in a zone of the type {type_.name}: use another type"
    yield (
        lambda view: all(offers(view, key, wanted) for key, wanted in type_.extra_specs.items()),
        f"none matches the extra specs of the type {type_.name}: use another type",
    )
    if not types.is_replicated(type_):  # The replicated pool is slow and small, so a volume must ask for it.
        yield lambda view: not view.pool.is_replicated, f"none stores unreplicated volumes: use the type {POOL}"
    yield from _hinted(volume.project_id, hints)
    more_gb = 0 if volume.host else volume.size_gb  # one that has a pool is counted there
    yield (
        lambda view: view.room_gb >= more_gb,
        f"none has capacity for {volume.size_gb} GiB: request a smaller size, or delete volumes or snapshots",
    )


def _bound_to(volume: VolumeRow) -> tuple[str | None, str | None] | None:
    if volume.host is not None:
        return volume.host, volume.backend
    if not volume.snapshot_id and not volume.source_volume_id:
        return None
    snapshot = VolumeSnapshotRow.one("id", volume.snapshot_id) if volume.snapshot_id else None
    source = VolumeRow.one("id", snapshot.volume_id if snapshot else volume.source_volume_id or "")
    return (source.host, source.backend) if source else (None, None)


def _hinted(project_id: str, hints: Mapping[str, Any]) -> Iterator[Condition]:
    """What is another project's is nowhere: no hint tells where that lies."""

    def hosts_of(hint: str) -> set[str | None]:
        named = VolumeRow.id.in_(as_list(hints[hint]))
        return {row.host for row in VolumeRow.select(VolumeRow.host).where(named, VolumeRow.project_id == project_id)}

    if hints.get("same_host"):
        same = hosts_of("same_host")
        yield lambda view: view.host in same, "none satisfies the hint same_host"
    if hints.get("different_host"):
        others = hosts_of("different_host")
        yield lambda view: view.host not in others, "none satisfies the hint different_host"
    if hints.get("local_to_instance"):
        named = InstanceRow.uuid.in_(as_list(hints["local_to_instance"])) & InstanceRow.deleted_at.is_null()
        local = {
            row.host for row in InstanceRow.select(InstanceRow.host).where(named, InstanceRow.project_id == project_id)
        }
        yield lambda view: view.host in local, "none satisfies the hint local_to_instance"


def _by_policy(volume: VolumeRow, type_: VolumeTypeRow, left: list[PoolView], known: list[PoolView]) -> str:
    allocated: Counter[str] = Counter()
    for view in known:
        allocated[view.host] += view.allocated_gb
    hosts: dict[str, StorageView] = {}
    for view in left:
        host = hosts.setdefault(view.host, StorageView(host=view.host, zone=view.zone, volumes_gb=allocated[view.host]))
        host.drives[view.pool.backend] = Drives(free_gb=view.room_gb)
    asked = (type_.extra_specs.get(key) for key in ("drive_type", "volume_backend_name"))
    request = VolumeRequest(
        size_gb=volume.size_gb,
        zone=volume.zone or None,
        drive_type=next((name for name in asked if any(name in host.drives for host in hosts.values())), None) or "",
    )
    policy = policies.for_volumes(list(hosts.values()))
    chosen = dispatch(policy, "create_volume", request, topic="volume")
    if not chosen or chosen[0] not in hosts:  # a policy of one's own may say anything
        raise NoValidHost(f"No valid host was found. {type(policy).__name__} returned no eligible host for the volume.")
    return chosen[0]
