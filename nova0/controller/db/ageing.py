"""Rows of what was deleted leave the store after a time, in pieces so small that nobody waits for them.

Of a server its actions, events, faults and operations go first, its own row last; what a host that was away and a
report of usage need of it stays (PastInstanceRow). Of servers that are still there go finished operations and all
faults but the newest; their newest MAX_ACTIONS actions stay at any age. Functions that take a cutoff (seconds since the
epoch) run inside a transaction of the store.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from typing import Any

import peewee

from nova0.controller.db.compute_tables import (
    ActionEventRow,
    ActionRow,
    FaultRow,
    FlavorRow,
    InstanceRow,
    KeptCopyRow,
    MigrationRow,
    PastInstanceRow,
)
from nova0.controller.db.image_tables import ImageMemberRow, ImageRow
from nova0.controller.db.operation_tables import UNFINISHED, OperationRow
from nova0.controller.db.store import Store, after_commit

ROWS = 500  # removed in one transaction
SERVERS = 100  # looked at in one transaction
LOOKED_AT = 2000  # rows of the history of living servers
IMAGES, ACTIONS = 20, 50
MAX_ACTIONS = 1000  # A backup plan adds an action to its server with each run.
_SHOWN = ("name", "vcpus", "memory_mb", "root_gb", "ephemeral_gb")  # of a flavor, in reports of usage


@dataclass
class Purge:
    """One run through the store: what it removed so far, and how far it is in the history of living servers.

    `keep` is given a table's name and whole rows, in the transaction that removes them; what it raises undoes that."""

    cutoff: float
    keep: Callable[[str, list[dict[str, Any]]], None] | None = None
    removed: Counter[str] = field(default_factory=Counter)
    _windows: dict[str, int] = field(default_factory=dict)

    def run(self, store: Store, between: Any = lambda: None) -> Counter[str]:
        """Remove everything, piece by piece; `between` is called after each."""
        while store.write(self.piece):
            between()
        return self.removed

    def piece(self) -> bool:
        """In a transaction: remove some. False when nothing was left."""
        return (
            self._servers()
            or self._images()
            or self._rows("flavors", FlavorRow, _aged(FlavorRow, self.cutoff).limit(ROWS))
            or self._window("faults", FaultRow, FaultRow.created_at < self.cutoff, _overtaken())
            or self._window("operations", OperationRow, OperationRow.created_at < self.cutoff, _ended(self.cutoff))
            or self._surplus_actions()
        )

    def _count(self, name: str, number: int) -> None:
        after_commit(lambda: self.removed.update({name: number}))

    def _remove(self, column: Any, values: list[Any]) -> None:
        table = column.model
        if self.keep and (rows := list(table.select().where(column.in_(values)).dicts())):
            self.keep(table._meta.table_name, rows)
        table.delete().where(column.in_(values)).execute()

    def _servers(self) -> bool:
        uuids = [uuid for (uuid,) in _servers(self.cutoff, InstanceRow.uuid).limit(SERVERS).tuples()]
        if not uuids:
            return False
        actions = ActionRow.select(ActionRow.id).where(ActionRow.instance_uuid.in_(uuids))
        for name, table, which in (
            ("events", ActionEventRow, ActionEventRow.action_id.in_(actions)),
            ("actions", ActionRow, ActionRow.instance_uuid.in_(uuids)),
            ("faults", FaultRow, FaultRow.instance_uuid.in_(uuids)),
            ("migrations", MigrationRow, MigrationRow.instance_uuid.in_(uuids)),
            ("operations", OperationRow, OperationRow.subject.in_(uuids)),
        ):
            if self._rows(name, table, table.select(table.id).where(which).limit(ROWS)):
                return True
        for row in InstanceRow.select().where(InstanceRow.uuid.in_(uuids)):
            _remember(row)
        KeptCopyRow.delete().where(KeptCopyRow.instance_uuid.in_(uuids)).execute()
        self._remove(InstanceRow.uuid, uuids)
        self._count("servers", len(uuids))
        return True

    def _surplus_actions(self) -> bool:
        for which in _surplus_actions(self.cutoff):
            if ids := [row.id for row in ActionRow.select(ActionRow.id).where(which).limit(ACTIONS)]:
                events = ActionEventRow.select(ActionEventRow.id).where(ActionEventRow.action_id.in_(ids))
                self._rows("events", ActionEventRow, events)
                return self._rows("actions", ActionRow, ActionRow.select(ActionRow.id).where(ActionRow.id.in_(ids)))
        return False

    def _images(self) -> bool:
        ids = [row.id for row in _images(self.cutoff).limit(IMAGES)]
        self._remove(ImageMemberRow.image_id, ids)
        self._remove(ImageRow.id, ids)
        self._count("images", len(ids))
        return bool(ids)

    def _rows(self, name: str, table: Any, ids: Any) -> bool:
        found = [row.id for row in ids]
        if found:
            self._remove(table.id, found)
            self._count(name, len(found))
        return bool(found)

    def _window(self, name: str, table: Any, old: Any, which: Any) -> bool:
        """The next rows by id, which is by age: True while there are old ones among them."""
        after = self._windows.get(name, 0)
        looked_at = list(table.select(table.id).where(table.id > after, old).order_by(table.id).limit(LOOKED_AT))
        if not looked_at:
            return False
        last = looked_at[-1].id
        after_commit(lambda: self._windows.update({name: last}))
        self._rows(name, table, table.select(table.id).where(table.id > after, table.id <= last, which))
        return True


def count(cutoff: float) -> dict[str, int]:
    """How many rows of each kind a purge would remove; nothing is changed."""
    uuids = _servers(cutoff, InstanceRow.uuid)
    actions = ActionRow.select(ActionRow.id).where(ActionRow.instance_uuid.in_(uuids))
    surplus = [ActionRow.select(ActionRow.id).where(which) for which in _surplus_actions(cutoff)]
    surplus = [one.where(ActionRow.instance_uuid.not_in(uuids)) for one in surplus]
    events = [ActionEventRow.select().where(ActionEventRow.action_id.in_(one)) for one in (actions, *surplus)]
    operations = OperationRow.select().where(OperationRow.subject.in_(uuids) | _ended(cutoff))
    faults = FaultRow.select().where(
        FaultRow.instance_uuid.in_(uuids) | ((FaultRow.created_at < cutoff) & _overtaken())
    )
    return {
        "servers": uuids.count(),
        "actions": sum(one.count() for one in (actions, *surplus)),
        "events": sum(one.count() for one in events),
        "faults": faults.count(),
        "migrations": MigrationRow.select().where(MigrationRow.instance_uuid.in_(uuids)).count(),
        "operations": operations.count(),
        "images": _images(cutoff).count(),
        "flavors": _aged(FlavorRow, cutoff).count(),
    }


def give_back(store: Store, between: Any = lambda: None) -> None:
    """Give the file's free pages back to the file system, piece by piece."""
    while store.shrink():
        between()


def _servers(cutoff: float, *columns: Any) -> Any:
    """Those deleted before, that no host still has to remove and nothing is at work on."""
    at_work = OperationRow.select(OperationRow.subject).where(OperationRow.state.in_(UNFINISHED))
    return InstanceRow.select(*columns).where(
        InstanceRow.deleted_at < cutoff, InstanceRow.host.is_null(), InstanceRow.uuid.not_in(at_work)
    )


def _aged(table: Any, cutoff: float) -> Any:
    return table.select(table.id).where(table.deleted_at < cutoff)


def _images(cutoff: float) -> Any:
    """But not those that a server is made of. Hosts keep their bytes under their ids, which anybody could take."""
    found = _aged(ImageRow, cutoff)
    for column in (InstanceRow.image_id, InstanceRow.kernel_id, InstanceRow.ramdisk_id):
        used = InstanceRow.select(column).where(InstanceRow.deleted_at.is_null(), column.is_null(False))
        found = found.where(ImageRow.id.not_in(used))
    return found.where(ImageRow.id.not_in(_rescue_and_cd_images())) if found.exists() else found


def _rescue_and_cd_images() -> set[str]:
    """Return the IDs of the images that servers use for rescue or as a CD. No column repeats these."""
    ids = set()
    for row in InstanceRow.where("deleted_at IS NULL AND (spec LIKE ? OR spec LIKE ?)", '%"rescue":{%', '%"cdrom":{%'):
        for user in (row.shown_spec.rescue, row.shown_spec.cdrom):
            if user and user.image:
                ids |= {part.id for part in (user.image, user.image.kernel, user.image.ramdisk) if part}
    return ids


def _surplus_actions(cutoff: float) -> Iterator[Any]:
    """Yield, for each server that has too many actions, the condition for the old ones beyond MAX_ACTIONS."""
    servers: Any = ActionRow.select(ActionRow.instance_uuid).group_by(ActionRow.instance_uuid)
    for (uuid,) in list(servers.having(peewee.fn.COUNT(ActionRow.id) > MAX_ACTIONS).tuples()):
        own = ActionRow.instance_uuid == uuid
        newest = ActionRow.select(ActionRow.id).where(own).order_by(ActionRow.id.desc()).offset(MAX_ACTIONS).limit(1)
        yield own & (ActionRow.id <= newest.scalar()) & (ActionRow.finish_time < cutoff)


def _overtaken() -> Any:
    """Faults that are not their server's newest: nobody is shown them."""
    newer: Any = FaultRow.alias()
    return peewee.fn.EXISTS(
        newer.select(newer.id).where(newer.instance_uuid == FaultRow.instance_uuid, newer.id > FaultRow.id)
    )


def _ended(cutoff: float) -> Any:
    return (OperationRow.finished_at < cutoff) & OperationRow.state.not_in(UNFINISHED)


def _remember(row: InstanceRow) -> None:
    names = set(PastInstanceRow._meta.fields) & set(InstanceRow._meta.fields)  # type: ignore[attr-defined]
    kept: dict[str, Any] = {name: getattr(row, name) for name in names}
    kept["flavor"] = {name: getattr(row.shown_spec.flavor, name) for name in _SHOWN}
    kept["terminated_at"] = row.terminated_at or row.deleted_at
    PastInstanceRow.put(**kept)
