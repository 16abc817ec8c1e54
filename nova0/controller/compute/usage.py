"""What projects used in a span of time, counted from servers' own launch and end times.

All functions run inside a transaction of the store. Times are seconds since the epoch.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any

import msgspec

from nova0.controller.db.base_table import DATABASE
from nova0.controller.db.compute_tables import InstanceRow, PastInstanceRow
from nova0.controller.db.sql.pages import TRUE, selective

AT_ONCE = 500  # servers read in one transaction


@dataclass(frozen=True, kw_only=True)
class Span:
    """One server's part in it: `hours` of the span, and what is shown of the server."""

    uuid: str
    name: str
    project_id: str
    flavor: dict[str, Any]
    vm_state: str
    task_state: str | None
    launched_at: float
    terminated_at: float | None
    hours: float


_NAMES = ("uuid", "name", "project_id", "vm_state", "launched_at", "terminated_at")


def of_servers(start: float, stop: float, project_id: str | None, after: str = "", most: int = AT_ONCE) -> list[Span]:
    """The first `most` servers with uuids after `after` that ran at some time within [start, stop], by uuid;
    None: of all projects. Those whose rows have aged out are among them."""
    rows = [
        *_ran(InstanceRow, ("spec", "task_state"), start, stop, project_id, after, most),
        *_ran(PastInstanceRow, ("flavor",), start, stop, project_id, after, most),
    ]
    found = []
    for row in sorted(rows, key=lambda row: str(row.uuid))[:most]:
        there = isinstance(row, InstanceRow)
        values = {name: getattr(row, name) for name in _NAMES}
        ended = min(row.terminated_at or stop, stop)
        span = Span(
            **values,
            flavor=msgspec.to_builtins(row.shown_spec.flavor) if there else row.flavor,
            task_state=row.task_state if there else None,
            hours=max(0.0, ended - max(row.launched_at, start)) / 3600,
        )
        found.append(span)
    return found


def _ran(
    table: Any, more: tuple[str, ...], start: float, stop: float, project_id: str | None, after: str, most: int
) -> list[Any]:
    query = table.select(*(getattr(table, name) for name in (*_NAMES, *more))).where(
        table.uuid > after, table.launched_at.is_null(False), table.launched_at < stop
    )
    query, ended = query.order_by(table.uuid).limit(most), table.terminated_at > start
    by_index = by_filter = TRUE if project_id is None else table.project_id == project_id
    if project_id is not None and DATABASE.dialect == "sqlite":
        by_filter = table.project_id.concat("") == project_id  # The project's index also lists all deleted servers.
    few = selective(table.uuid, ended)
    running = query.where(table.terminated_at.is_null(), by_filter)
    return [*running, *(query.where(ended, by_index) if few is None else query.where(few, by_filter))]


def has(uuid: str) -> bool:
    """Whether there is or was such a server."""
    return any(table.one("uuid", uuid) is not None for table in (InstanceRow, PastInstanceRow))
