"""Finds another type for a restored volume if no available pool supports its type. Call these in a transaction."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from itertools import count

from nova0.controller.db.base_table import new_id, now
from nova0.controller.errors import BadRequest, NotFound
from nova0.controller.volume import types
from nova0.controller.volume.scheduler import pool_selection, pools
from nova0.controller.volume.scheduler.pools import PoolView
from nova0.controller.volume.tables import VolumeRow
from nova0.controller.volume.type_tables import VolumeTypeRow
from nova0.objects.backup_copy import TEST_PROJECT
from nova0.objects.errors import NoValidHost

IsAlive = Callable[[str], bool]


def is_needed(volume: VolumeRow, is_alive: IsAlive) -> bool:
    """Return whether pools are available, but none supports the volume's type. A boot test never changes a type."""
    kind, available = types.of(volume.type_id), _available(is_alive)
    zones, specs = types.zones(kind), kind.extra_specs.items()
    in_zones = [view for view in available if not zones or view.zone in zones]
    is_supported = any(all(pool_selection.offers(view, *spec) for spec in specs) for view in in_zones)
    return bool(available) and not is_supported and volume.project_id != TEST_PROJECT


def choose(volume: VolumeRow, is_alive: IsAlive) -> VolumeTypeRow:
    """Return a type that a pool can store, with the same encryption and multiattach setting as the volume's type.

    The project's default type is preferred. If no type fits, this creates a copy of the volume's type without the
    extra specs that the pools do not support.
    """
    old, candidates = types.of(volume.type_id), types.everything()
    with suppress(NotFound):
        candidates.insert(0, types.default_of(volume.project_id))
    for one in candidates:
        if types.are_alike(one, old) and (one.is_public or volume.project_id in one.projects):
            with suppress(BadRequest, NoValidHost):
                types.check_size(one, volume.size_gb)
                place(volume, one.id, is_alive)
                return one
    available, taken = _available(is_alive), {one.name for one in candidates}
    names = (f"{old.name[:200]}-restored{f'-{number}' * (number > 1)}" for number in count(1))
    specs = {
        key: value
        for key, value in old.extra_specs.items()
        if key != types.ZONES and all(pool_selection.offers(view, key, value) for view in available)
    }
    copy = VolumeTypeRow(
        name=next(name for name in names if name not in taken),
        description=f"Replaces the type {old.name} for restored volumes",
        is_public=old.is_public,
        projects=sorted({*old.projects, *([] if old.is_public else [volume.project_id])}),
        extra_specs=specs,
        qos_id=old.qos_id,
        encryption=old.encryption and old.encryption | {"encryption_id": new_id(), "created_at": now()},
    )
    return types.save(copy)


def place(volume: VolumeRow, type_id: str, is_alive: IsAlive) -> tuple[str, str]:
    """Return the host and the pool for the volume with this type, in any zone. Raise NoValidHost."""
    wanted = VolumeRow(project_id=volume.project_id, type_id=type_id, size_gb=volume.size_gb, zone="")
    return pool_selection.choose(wanted, is_alive)


def describe(old: VolumeTypeRow, new: VolumeTypeRow) -> str:
    """Return the warning about a volume whose type was replaced."""
    loss = "is no longer replicated, and " * types.is_replicated(old)
    return f"no available pool supports the type {old.name}, so the volume {loss}now has the type {new.name}"


def _available(is_alive: IsAlive) -> list[PoolView]:
    return [view for view in pools.everything(is_alive) if view.alive and not (view.pool.trouble or view.pool.has_luns)]
