"""Decides what differs for one server or volume, and which update follows from it. Call these in a transaction."""

from __future__ import annotations

from collections.abc import Callable, Collection
from dataclasses import dataclass, field
from functools import partial
from typing import Any

from nova0.controller.compute.hosts import outdated_servers
from nova0.controller.db.compute_tables import InstanceRow, PastInstanceRow
from nova0.controller.hosts import deferred_calls
from nova0.controller.network import facade as networks
from nova0.controller.recovery import adoption, server_rows, volume_rows
from nova0.controller.recovery.inventory import Inventory
from nova0.controller.servers import instances
from nova0.controller.volume import attachments
from nova0.controller.volume.tables import VolumeRow
from nova0.objects import instant
from nova0.objects.fields import STRIDE
from nova0.objects.recovery import Difference, ServerCopy, VolumeCopy
from nova0.objects.states import PowerState, VmState

BUSY = "has an operation in progress; run the command again when that has ended"
_OFF_IN_STORE = (VmState.STOPPED, VmState.SOFT_DELETED, VmState.SHELVED, VmState.ERROR)


@dataclass
class Finding:
    """`update` changes the store and returns notes. `spare_copies` may be discarded, because another one is in use."""

    difference: Difference
    update: Callable[[], list[str]] | None = None
    is_optional: bool = False
    spare_copies: list[str] = field(default_factory=list)


def of_server(inventory: Inventory, uuid: str, choose: Collection[str]) -> Finding | None:
    """Return how a server differs from its guests, or None if it does not."""
    row, copies = InstanceRow.one("uuid", uuid), dict(inventory.servers.get(uuid, {}))
    if row is None or row.deleted_at is not None:
        deleted = row or PastInstanceRow.one("uuid", uuid)
        newer = {at: one for at, one in copies.items() if not deleted or one.guest.generation > deleted.generation}
        return _new_server(inventory, uuid, newer) if newer else None
    source = migration.source_compute if (migration := instances.unconfirmed_migration(uuid)) else ""
    is_confirmed = source in inventory.answered and source not in copies
    if all(_replacements(one.guest.generation) <= _replacements(row.generation) for one in copies.values()):
        expected = {debt.host for debt in deferred_calls.of_server(uuid)} | {source}
        expected -= {at for at, one in copies.items() if _has_arrived(one, copies.get(row.host or ""))}
        copies = {at: one for at, one in copies.items() if at == row.host or at not in expected}
    names = {at: f"{uuid}@{at}" for at in sorted(copies)}

    def finding(state: Any, detail: str, host: str | None = None) -> Finding:
        shown = Difference(kind="server", id=uuid, name=row.name, state=state, detail=detail, copies=[*names.values()])
        if host and _is_taken_spare(row, copies[host]):
            details = inventory.details(uuid, row.project_id)
            shown.lost = details.lost if details else adoption.UNKNOWN["server"]
            return Finding(shown, partial(server_rows.adopt, uuid, host, copies, details))
        return Finding(shown, partial(server_rows.follow, uuid, host, copies) if host else None)

    if inventory.is_busy(uuid):
        return finding("busy", BUSY)
    if not copies:
        is_missing = row.host and row.host not in inventory.failed and row.launched_at
        return finding("missing", f"was on {row.host}, but no reachable host has it") if is_missing else None
    newest = _newest(copies)
    lead = _replacements(copies[newest].guest.generation) - _replacements(row.generation)
    if list(copies) == [row.host]:
        if _is_taken_spare(row, copies[newest]):
            return finding("changed", "is no longer a spare", newest)
        if is_confirmed and lead == 0:
            return finding("changed", f"can no longer return to {source}, so its move is confirmed", newest)
        is_newer = copies[newest].guest.generation > row.generation
        is_current = is_newer or (lead >= 0 and (newest in inventory.ahead or outdated_servers.is_marked(uuid)))
        changes = _changes(row, copies[newest]) if is_current else []
        return finding("changed", f"differs in its {', '.join(changes)}", newest) if changes else None
    if len(copies) == 1 and (lead > 0 or (lead == 0 and row.host in inventory.answered)):
        return finding("moved", f"is on {newest}, was on {row.host or 'no host'}", newest)
    running = [at for at, one in copies.items() if _runs(one)]
    host = next((at for at, name in names.items() if name in choose), None)
    if host is None and running == [newest] and lead >= 0 and newest != row.host:
        host = newest
    listed = ", ".join(f"{at} ({'running' if at in running else 'stopped'})" for at in names)
    found = finding("conflict", f"has copies on {listed}; the database uses {host or row.host or 'none'}", host)
    found.spare_copies = [name for at, name in names.items() if at != row.host and row.host in copies and not host]
    if names.get(source) in found.spare_copies:
        found.difference.detail += f"; discarding the copy on {source} confirms its move"
    return found


def _new_server(inventory: Inventory, uuid: str, copies: dict[str, ServerCopy]) -> Finding:
    host = _newest(copies)
    instance = copies[host].instance
    details = inventory.details(uuid, instance.project_id) if instance else None
    shown = Difference(
        kind="server",
        id=uuid,
        name=instance.name if instance else "",
        state="new",
        detail=f"is on {host}, and is newer than the database",
        copies=[f"{uuid}@{at}" for at in sorted(copies)],
        lost=details.lost if details else adoption.UNKNOWN["server"],
    )
    return Finding(shown, partial(server_rows.adopt, uuid, host, copies, details), is_optional=True)


def _is_taken_spare(row: InstanceRow, copy: ServerCopy) -> bool:
    """Return whether a request has taken a spare since the backup. Its disk then has a user's data."""
    return instances.is_spare(row) and copy.instance is not None and not instant.is_spare(copy.instance.metadata)


def _replacements(generation: int) -> int:
    """Return how often a server has been given a new guest by a move, a resize or a rebuild."""
    return generation // STRIDE


def _runs(copy: ServerCopy) -> bool:
    return copy.guest.power_state in (PowerState.RUNNING, PowerState.PAUSED)


def _has_arrived(copy: ServerCopy, own: ServerCopy | None) -> bool:
    """Return whether a guest runs in place of `own`, after a live migration whose end the database has lost."""
    is_running = copy.guest.power_state == PowerState.RUNNING
    return is_running and own is not None and not _runs(own) and copy.guest.generation >= own.guest.generation


def _newest(copies: dict[str, ServerCopy]) -> str:
    return max(sorted(copies), key=lambda at: (_replacements(copies[at].guest.generation), _runs(copies[at])))


def _changes(row: InstanceRow, copy: ServerCopy) -> list[str]:
    instance, spec = copy.instance, row.shown_spec
    if instance is None:
        return []
    differs = {
        "disk": (instance.disk, instance.rescue) != (spec.disk, spec.rescue),
        "flavor": instance.flavor.flavor_id != row.flavor_id or instance.flavor.root_gb > row.shown_spec.flavor.root_gb,
        "image": (instance.image.id if instance.image else None) != row.image_id,
        "ports": {one.id for one in instance.ports} != {one.id for one in networks.rows_of(row.uuid)},
        "volumes": {one.attachment_id for one in instance.volumes}
        != {one.id for one in attachments.of_server(row.uuid)},
        "CD": (instance.medium and instance.medium.id) != (spec.medium and spec.medium.id),
        "power state": _runs(copy) and row.vm_state in _OFF_IN_STORE,
    }
    return [name for name, changed in differs.items() if changed]


def of_volume(inventory: Inventory, id: str, choose: Collection[str], is_needed: bool) -> Finding | None:
    """Return how a volume differs from its copies, or None. `is_needed` means that a known server uses it."""
    row = VolumeRow.one("id", id)
    if row is not None and row.is_migration_target:
        return None
    copies = _distinct(inventory.volumes.get(id, []), row)
    labels = [copy.volume.label.name for _, copy in copies.values() if copy.volume.label]
    name = (row.name if row else None) or next(iter(labels), "")

    def finding(state: Any, detail: str, use: str | None = None) -> Finding:
        shown = Difference(kind="volume", id=id, name=name, state=state, detail=detail, copies=sorted(copies))
        return Finding(shown, partial(volume_rows.follow, id, *copies[use]) if use else None)

    if inventory.is_busy(id):
        return finding("busy", BUSY)
    if not copies:
        if row is None or not row.host or row.host in inventory.failed:
            return None
        return finding("missing", f"was on {row.host}, but no reachable host has it")
    newest = max(copies, key=lambda one: copies[one][1].volume.generation)
    host, volume = copies[newest][0], copies[newest][1].volume
    if row is None:
        found = finding("new", f"is on {host}, and is newer than the database")
        details = inventory.details(id, volume.label.project_id) if volume.label else None
        found.update = partial(volume_rows.adopt, id, *copies[newest], details)
        found.difference.lost = details.lost if details else adoption.UNKNOWN["volume"]
        found.is_optional = not is_needed
        found.spare_copies = [] if volume.label or is_needed else list(copies)  # It cannot be adopted.
        return found
    current = f"{row.id_in_pool}@{row.host}"
    if list(copies) == [current]:
        return (
            finding("changed", f"has grown to {volume.size_gb} GiB", newest) if volume.size_gb > row.size_gb else None
        )
    if len(copies) == 1 and copies[newest][1].shared and volume.id == row.id_in_pool:
        return None  # Another host serves the same pool, and takes the volume over when that is necessary.
    if len(copies) == 1 and volume.generation > row.generation:
        return finding("moved", f"is on {host}@{volume.backend}, was on {row.host}@{row.backend}", newest)
    use = next((one for one in copies if one in choose), None)
    if use is None and newest != current and volume.generation > row.generation:
        use = newest
    is_gone = current not in copies and row.host in inventory.answered | inventory.evicted
    in_use = use or ("none" if is_gone else current)
    found = finding("conflict", f"has a conflicting copy; the database uses {in_use}", use)
    found.spare_copies = [one for one in copies if one != current and current in copies and not use]
    return found


def _distinct(copies: list[tuple[str, VolumeCopy]], row: VolumeRow | None) -> dict[str, tuple[str, VolumeCopy]]:
    """Return the copies by ID@HOST. A volume that several hosts see in one shared pool counts once."""
    ordered = sorted(copies, key=lambda one: (row is not None and one[0] == row.host, one[1].volume.generation))
    places = {(copy.volume.id, copy.shared or host): (host, copy) for host, copy in ordered}
    return {f"{copy.volume.id}@{host}": (host, copy) for host, copy in places.values()}
