"""Lists the resources that a restore removes, because they are newer than the backup."""

from __future__ import annotations

from itertools import groupby

import msgspec

from nova0.controller.db.sql.connection import Connection
from nova0.controller.specs import registry

_ADOPTED = ("servers", "volumes", "volume snapshots")


class Discarded(msgspec.Struct, frozen=True, order=True):
    """`project` is a name, and `kind` is the plural that the service declares."""

    project: str
    kind: str
    name: str
    id: str


def find(replaced: Connection, backup: Connection) -> list[Discarded]:
    """Return the resources of all declared kinds that only the replaced database has. Both have the current schema."""
    projects, found = dict(replaced.rows("SELECT id, name FROM project")), []
    for kind in (kind for spec in registry.specs() for kind in spec.owned):
        source = f'FROM "{kind.table}" WHERE ({kind.live}) AND NOT ({kind.deleting})'
        kept = {id for (id,) in backup.rows(f"SELECT {kind.id} {source}")}
        found += [
            Discarded(projects.get(owner) or owner or "(none)", kind.name, name or "", id)
            for id, owner, name in replaced.rows(f"SELECT {kind.id}, {kind.owner}, {kind.title} {source}")
            if id not in kept
        ]
    return sorted(found)


def describe(found: list[Discarded]) -> list[str]:
    """Return one line for each project and kind."""
    return [
        f"project {project}, {kind}: "
        + ", ".join(one.id if one.name in ("", one.id) else f"{one.name} ({one.id})" for one in group)
        + "; `nova0 store accept --adopt` brings back those that a host has" * (kind in _ADOPTED)
        for (project, kind), group in groupby(found, lambda one: (one.project, one.kind))
    ]
