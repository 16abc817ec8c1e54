"""Remembers the resources that the last `nova0 store accept` found missing, so that `nova0 doctor` can report them.

Call these functions in a transaction."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from nova0.controller.compute.hosts import outdated_servers
from nova0.controller.db.compute_tables import InstanceRow, KeptCopyRow
from nova0.controller.db.operation_tables import FactRow
from nova0.controller.health.issues import Issue
from nova0.controller.services import Services
from nova0.controller.volume.tables import VolumeRow, VolumeSnapshotRow
from nova0.objects.recovery import Difference

FACT = "missing_resources"
REMEDY = "delete them, or restore them with `nova0 restore DIR --disks`; `nova0 store accept` compares them again"
SNAPSHOT_REMEDY = "delete it, because no backup contains snapshots; `nova0 store accept` compares it again"


def record(found: Iterable[Difference], *, is_complete: bool) -> None:
    """Save the missing resources. If a host has not answered, those of the previous comparison are kept too."""
    kinds: dict[str, str] = {one.id: one.kind for one in found if one.state == "missing"}
    _save(kinds if is_complete else _load() | kinds)


def forget(id: str) -> None:
    """Remove a resource that is being restored from the list."""
    _save({other: kind for other, kind in _load().items() if other != id})


def titles() -> list[str]:
    """Return the kind and the name of each missing resource that has not been deleted since."""
    return list(_titles_by_id().values())


def contains(id: str) -> bool:
    """Return whether no host had this resource at the last comparison."""
    return id in _load()


def _titles_by_id() -> dict[str, str]:
    found: dict[str, str] = {}
    for id, kind in _load().items():
        rows: Sequence[InstanceRow | VolumeRow | VolumeSnapshotRow]
        if kind == "server":
            rows = InstanceRow.where("uuid = ? AND deleted_at IS NULL", id, names=("name",))
        else:
            rows = (VolumeRow if kind == "volume" else VolumeSnapshotRow).where("id = ?", id, names=("name",))
        if rows:
            found[id] = f"{kind} {rows[0].name or id}"
    return found


def issues(services: Services) -> list[Issue]:
    """Return one health issue for each missing resource, and for each guest that the database has lost track of.

    This function opens its own transaction."""
    lost, kinds, untracked = services.store.read(lambda: (_titles_by_id(), _load(), _untracked()))
    return [
        Issue(
            "controller",
            f"no host has the data of {one}",
            SNAPSHOT_REMEDY if "snapshot" in kinds[id] else REMEDY,
            key=id,
        )
        for id, one in lost.items()
    ] + untracked


def _untracked() -> list[Issue]:
    found = []
    for copy in KeptCopyRow.where("host IN (SELECT host FROM host WHERE NOT forced_down)"):
        rows = InstanceRow.where("uuid = ? AND deleted_at IS NULL", copy.instance_uuid, names=("name",))
        if rows and outdated_servers.is_marked(copy.instance_uuid):
            what = f"the database does not use the copy of server {rows[0].name} that this host has"
            found.append(Issue(copy.host, what, "run `nova0 store accept`", key=f"copy {copy.instance_uuid}"))
    return found


def _load() -> dict[str, str]:
    row = FactRow.one("name", FACT)
    return row.value if row else {}


def _save(kinds: dict[str, str]) -> None:
    if kinds:
        FactRow.put(name=FACT, value=kinds)
    else:
        FactRow.delete().where(FactRow.name == FACT).execute()
