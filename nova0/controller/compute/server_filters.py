"""Choosing and ordering servers for a list. SQL filters, sorts and pages; a regular expression, which is RE2's and no
database's, is tried on one piece of the rest after the other until the page is full.
"""

from __future__ import annotations

import re
import time
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Any

import re2
from peewee import SQL

from nova0.controller.db.compute_tables import CHANGED_AT
from nova0.controller.db.compute_tables import InstanceRow as I
from nova0.controller.db.sql.pages import TRUE, Order, Position, all_of, selective
from nova0.controller.errors import BadRequest
from nova0.controller.servers import instances

SORT_COLUMNS: dict[str, Any] = {
    "access_ip_v4": I.access_ip_v4,
    "access_ip_v6": I.access_ip_v6,
    "auto_disk_config": I.disk_config,
    "availability_zone": I.availability_zone,
    "config_drive": I.config_drive,
    "created_at": I.created_at,
    "display_description": I.description,
    "display_name": I.name,
    "host": I.host,
    "hostname": I.hostname,
    "image_ref": I.image_id,
    "instance_type_id": I.flavor_id,
    "kernel_id": I.kernel_id,
    "key_name": I.key_name,
    "launch_index": I.launch_index,
    "launched_at": I.launched_at,
    "locked_by": I.locked_by,
    "node": I.node,
    "power_state": I.power_state,
    "progress": I.progress,
    "project_id": I.project_id,
    "ramdisk_id": I.ramdisk_id,
    "root_device_name": I.root_device_name,
    "task_state": I.task_state,
    "terminated_at": I.terminated_at,
    "updated_at": I.updated_at,
    "user_id": I.user_id,
    "uuid": I.uuid,
    "vm_state": I.vm_state,
}
ADMIN_SORT_COLUMNS = {"host", "node"}
_LIVING = "deleted_at IS NULL AND vm_state != 'soft-delete'"
LIVING = SQL(_LIVING)
_USUAL = f"project_id = ? AND {_LIVING} ORDER BY created_at DESC, uuid DESC LIMIT ?"
TRIED = 2000  # servers on which a regular expression is tried in one transaction
_PATTERN_MOST = 255
_PATTERN_MEMORY_BYTES = 256 * 1024  # of the automaton: a pattern that needs more is refused
_PATTERN_MOST_STEPS = 1000  # of RE2's program: the time of one search is at most so many times the text
_PATTERN_MOST_S, _PATTERN_EACH_S = 0.05, 10e-6  # of all searches, and for each more; a usual one takes a third of it
_PLAIN = re.compile(r"[A-Za-z0-9 _-]*")  # finds itself and nothing else


@dataclass(kw_only=True)
class Asked:
    """What a list asks for. `where`: conditions on columns; texts are regular expressions where Nova says so."""

    where: list[Any] = field(default_factory=list)
    changed_since: float | None = None
    name: str | None = None
    texts: dict[str, str] = field(default_factory=dict)  # by key of SORT_COLUMNS, or reservation_id
    ip: str | None = None
    ip6: str | None = None
    sort: list[tuple[str, str]] = field(default_factory=lambda: [("created_at", "desc"), ("uuid", "desc")])
    marker: str | None = None
    limit: int = 1000
    in_project: str | None = None  # None: all


class Search:
    """The pieces of one page; `piece` runs in a transaction of the store. `brief`: rows have only their uuid,
    name and sort keys. Otherwise they have the sort keys and `columns`, or all columns by default.
    Raises BadRequest: bad pattern."""

    def __init__(self, asked: Asked, *, brief: bool, columns: tuple[str, ...] = ()) -> None:
        self._asked = asked
        self._order = Order([(SORT_COLUMNS[key], way) for key, way in asked.sort], I.uuid)
        self._scope = TRUE if asked.in_project is None else I.project_id == asked.in_project
        self._where = [self._scope, *asked.where]
        self._patterns = {name: Pattern(name, text) for name, text in (("ip", asked.ip), ("ip6", asked.ip6)) if text}
        searched = []
        for name, text in (asked.texts | ({"name": asked.name} if asked.name else {})).items():
            column, pattern = SORT_COLUMNS[name] if name in SORT_COLUMNS else getattr(I, name), Pattern(name, text)
            if _PLAIN.fullmatch(text):
                self._where.append(column.contains(text))
            else:
                self._patterns[column.name] = pattern
                searched.append(column)
        self._searched = [column.name for column in searched]
        self._few = list({column.name: column for column in (I.name, *searched, *self._order.columns)}.values())
        self._names = tuple(dict.fromkeys((*columns, *(one.name for one in self._few)))) if brief or columns else ()
        unfiltered = len(self._where) == 2 and self._where[1] is LIVING and not self._patterns
        unfiltered &= asked.changed_since is None
        self.is_usual = unfiltered and asked.in_project is not None and asked.sort == Asked().sort

    def piece(self, position: Position | None, most: int) -> tuple[list[Any], Position | None]:
        """Up to `most` servers after `position` (None: after the marker, which need not pass the filters any more), and
        where to go on; None at the end. ApiError 400: unknown marker."""
        order = self._order
        if position is None and self._asked.marker:
            position = order.position(I.select().where(self._scope), self._asked.marker)
        if position is None and most and self.is_usual:  # written out: peewee takes a quarter of such a request
            rows = I.where(_USUAL, self._asked.in_project, most + 1, names=self._names)
            return rows[:most], [rows[most - 1].created_at, rows[most - 1].uuid] if len(rows) > most else None
        where = all_of(self._where)
        if self._asked.changed_since is not None:
            changed = CHANGED_AT >= self._asked.changed_since  # noqa: SIM300
            where &= selective(I.id, changed) or changed
        if not self._patterns:
            return order.piece(I.select(I.id).where(where), position, most, self._rows)
        named, position = order.piece(I.select(*self._few).where(where).namedtuples(), position, TRIED)
        uuids = self._matching(named)
        if len(uuids) > most:
            position = order.position(I, uuids[most - 1])
        return list(self._rows(order.after(I.select(I.id).where(I.uuid.in_(uuids[:most])), None))), position

    def _rows(self, selected: Any) -> Iterator[I]:
        return I.rows_of(selected, self._names)

    def _matching(self, rows: list[Any]) -> list[str]:
        for name in self._searched:
            rows = [row for row in rows if (text := getattr(row, name)) is not None and self._patterns[name](text)]
        uuids, four, six = [row.uuid for row in rows], self._patterns.get("ip"), self._patterns.get("ip6")
        if four is None and six is None:
            return uuids
        fitting = set()
        for uuid, address in instances.bare_addresses_of(uuids):
            matches = six if ":" in address else four
            if matches is not None and matches(address):
                fitting.add(uuid)
        return [uuid for uuid in uuids if uuid in fitting]


class Pattern:
    """A search by a regular expression of the user's, with RE2: linear in the text whatever it says. BadRequest where
    it is none, where RE2 does not have what it uses, and where its searches take too much of this thread's processor
    time: linear is not yet quick, and everybody waits for the store."""

    def __init__(self, name: str, text: str) -> None:
        if len(text) > _PATTERN_MOST:
            raise BadRequest(f"Invalid filter {name}: a pattern can have at most {_PATTERN_MOST} characters.")
        self._name, self._left_s = name, _PATTERN_MOST_S
        self._plain = text.lower() if _PLAIN.fullmatch(text) else None
        if self._plain is None:
            try:
                read = re2.compile(text, _options())
            except re2.error as error:
                why = error.args[0].decode(errors="replace") if isinstance(error.args[0], bytes) else str(error)
                raise BadRequest(
                    f"Invalid filter {name}: {text} is not a valid RE2 regular expression ({why}). RE2 does not "
                    "support backreferences or look-around."
                ) from None
            if read.programsize > _PATTERN_MOST_STEPS:
                raise BadRequest(f"Invalid filter {name}: this pattern is too large; use a simpler one.")
            self._search = read.search

    def __call__(self, text: str) -> bool:
        if self._plain is not None:
            return self._plain in text.lower()
        begun = time.thread_time()
        found = self._search(text) is not None
        self._left_s += _PATTERN_EACH_S - (time.thread_time() - begun)
        if self._left_s < 0:
            raise BadRequest(f"Invalid filter {self._name}: this pattern takes too long; use a simpler one.")
        return found


def _options() -> Any:
    options = re2.Options()
    options.case_sensitive, options.never_capture, options.log_errors = False, True, False
    options.max_mem = _PATTERN_MEMORY_BYTES
    return options
