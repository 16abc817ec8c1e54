"""What every order to a volume's host bears, and what to make of a host that knows a later one."""

from __future__ import annotations

from nova0.controller.volume.tables import VolumeRow
from nova0.mesh.errors import MeshError
from nova0.objects import fields
from nova0.objects.errors import Stale
from nova0.objects.volume import Volume, VolumeLabel

HIGHEST_ADOPTED = 1 << 50  # a generation that a host names must leave room to count on


def newer(error: MeshError, generation: int) -> int:
    """The later generation that a host says it knows, or 0: a store that was restored is behind it."""
    known = error.data.get("known") if isinstance(error, Stale) else None
    return known if isinstance(known, int) and generation < known < HIGHEST_ADOPTED else 0


def on_the_wire(row: VolumeRow) -> Volume:
    """As its host is told of it."""
    backend, encrypted = row.backend or "", row.key_id is not None
    return Volume(
        id=row.id_in_pool,
        generation=row.generation,
        backend=backend,
        size_gb=row.size_gb,
        encrypted=encrypted,
        label=None if row.is_migration_target else label_of(row),
        lun=row.lun,
    )


def label_of(row: VolumeRow) -> VolumeLabel:
    """Return what a host remembers about the volume's identity."""
    return VolumeLabel(
        id=row.id,
        project_id=row.project_id,
        user_id=row.user_id,
        name=fields.name(row.name or ""),
        type_id=row.type_id,
        bootable=bool(row.bootable),
    )
