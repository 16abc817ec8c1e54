"""Lists of volumes, snapshots and backups: filters, order, pages and counts; and the summary of volumes."""

from __future__ import annotations

import ast
import operator
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import partial
from itertools import islice
from typing import Any

import peewee

from nova0.controller.api import paging
from nova0.controller.api.request import Request
from nova0.controller.api.volume import values, views
from nova0.controller.api.volume.service import route
from nova0.controller.db.sql.pages import FALSE, TRUE, Order, Position, all_of
from nova0.controller.errors import BadRequest, NotFound
from nova0.controller.formats import validation as v
from nova0.controller.formats.times import seconds_of
from nova0.controller.numbers import MOST, whole
from nova0.controller.volume.tables import VolumeBackupRow, VolumeRow, VolumeSnapshotRow

Test = Callable[[Any], bool]
ColumnTest = tuple[str, Test]  # This is a filter that runs in Python on the values of the named column.
# The API's names of what is filtered and sorted by, and their columns.
_SHARED = {name: name for name in ("id", "name", "status", "description", "user_id", "project_id")}
_SHARED |= {"created_at": "created_at", "updated_at": "updated_at", "display_name": "name", "size": "size_gb"}
_COLUMNS: dict[Any, dict[str, str]] = {
    VolumeRow: _SHARED
    | {name: name for name in ("bootable", "multiattach", "snapshot_id")}
    | {"availability_zone": "zone", "volume_type_id": "type_id", "source_volid": "source_volume_id"},
    VolumeSnapshotRow: _SHARED | {"volume_id": "volume_id", "volume_size": "size_gb"},
    VolumeBackupRow: _SHARED
    | {name: name for name in ("volume_id", "snapshot_id", "container", "parent_id")}
    | {"availability_zone": "zone", "data_timestamp": "data_at"},
}
_NOBODY_HAS = ("group_id", "consistencygroup_id", "migration_status", "group_snapshot_id")
_CONTROLS = ("limit", "marker", "offset", "sort", "sort_key", "sort_dir", "with_count", "all_tenants")
_QUERY = dict.fromkeys((*_CONTROLS, "name", "status", "project_id"), v.TEXT) | {"metadata": v.LONG_TEXT}
_COMPARISONS = {"gt": operator.gt, "gte": operator.ge, "eq": operator.eq, "neq": operator.ne, "lt": operator.lt,
                "lte": operator.le}  # fmt: skip


@route("GET", "/volumes", query=_QUERY, query_open=True)
def volumes(request: Request) -> dict[str, Any]:
    return _listed(request, VolumeRow, lambda rows: [views.brief(request, row) for row in rows])


@route("GET", "/volumes/detail", query=_QUERY, query_open=True)
def volumes_in_detail(request: Request) -> dict[str, Any]:
    return _listed(request, VolumeRow, partial(views.volumes, request))


@route("GET", "/snapshots", query=_QUERY, query_open=True)
def snapshots(request: Request) -> dict[str, Any]:
    return _listed(request, VolumeSnapshotRow, lambda rows: [views.snapshot(request, row, whole=False) for row in rows])


@route("GET", "/snapshots/detail", query=_QUERY, query_open=True)
def snapshots_in_detail(request: Request) -> dict[str, Any]:
    return _listed(request, VolumeSnapshotRow, lambda rows: [views.snapshot(request, row) for row in rows])


@route("GET", "/backups", query=_QUERY, query_open=True)
def backups(request: Request) -> dict[str, Any]:
    return _listed(request, VolumeBackupRow, lambda rows: [views.brief(request, row) for row in rows])


@route("GET", "/backups/detail", query=_QUERY, query_open=True)
def backups_in_detail(request: Request) -> dict[str, Any]:
    return _listed(request, VolumeBackupRow, partial(views.backups, request))


@route(
    "GET",
    "/volumes/summary",
    query={"all_tenants": v.TEXT, "project_id": v.TEXT},
    since="3.12",
    returns={"volume-summary": object},
)
def summary(request: Request) -> dict[str, Any]:
    selected, _ = _selection(request, VolumeRow)  # This route accepts no filter that runs in Python.
    rows = request.store.read(lambda: list(VolumeRow.rows_of(selected, ("size_gb", "properties"))))
    shown: dict[str, Any] = {"total_count": len(rows), "total_size": sum(row.size_gb for row in rows)}
    if request.at_least("3.36"):
        shown["metadata"] = {}
        for key, value in sorted({pair for row in rows for pair in row.properties.items()}):
            shown["metadata"].setdefault(key, []).append(value)
    return {"volume-summary": shown}


def _listed(request: Request, table: Any, shown: Callable[[Sequence[Any]], list[dict[str, Any]]]) -> dict[str, Any]:
    name = {VolumeRow: "volumes", VolumeSnapshotRow: "snapshots", VolumeBackupRow: "backups"}[table]
    limit, order = paging.limit_of(request.query), _order(request, table)
    offset = whole(request.query.get("offset") or "0")
    if offset is None:
        raise BadRequest("offset must be an integer, 0 or more.")

    def closure() -> dict[str, Any]:
        selected, tests = _selection(request, table)
        rows_of = partial(_read, tests=tests, columns=[column.name for column in order.columns])
        end = min(offset + limit + 1, MOST - 1)
        found = islice(
            _passing(order.scan(selected, _position(request, table, order), end, rows_of), tests), offset, end
        )
        ids, more = paging.cut([row.id for row in found], limit)
        by_id = {row.id: row for row in table.rows_of(table.select().where(table.id.in_(ids)))}
        page, more = paging.cut_by_bytes([by_id[id] for id in ids], more, _length)
        more = more or len(page) == limit  # as in Cinder, a full page leads on
        request.query.values.pop("offset", None)  # the next page begins at its marker
        links = paging.compute_links(request, name, page, limit, more, page[-1].id if page else "")
        counted = request.at_least("3.45") and values.flag(request, "with_count")
        return {name: shown(page)} | links | ({"count": _count(selected, tests)} if counted else {})

    return request.store.read(closure)


def _count(selected: Any, tests: list[ColumnTest]) -> int:
    return sum(1 for _ in _passing(_read(selected, tests), tests)) if tests else int(selected.count())


def _length(row: Any) -> int:
    return len(str(row.properties)) + len(str(getattr(row, "image_properties", "")))


def _position(request: Request, table: Any, order: Order) -> Position | None:
    """Return the position of the marker, whose row may have left the filter since its page was read."""
    if not (marker := request.query.get("marker")):
        return None
    row = table.one("id", marker)
    if row is None or not request.context.can_see(row.project_id):
        raise NotFound(f"Marker {marker} could not be found.")
    return order.position_of(row)


def _order(request: Request, table: Any) -> Order:
    """Return the requested order. The creation time decides between equal rows."""
    query, columns = request.query, _COLUMNS[table]
    if "sort" in query and ("sort_key" in query or "sort_dir" in query):
        raise BadRequest("The 'sort_key' and 'sort_dir' parameters cannot be used with the 'sort' parameter.")
    text = query.get("sort") or f"{query.get('sort_key') or 'created_at'}:{query.get('sort_dir') or ''}"
    order = []
    for part in text.split(","):
        key, _, way = (word.strip() for word in part.partition(":"))
        if key not in columns:
            raise BadRequest(f"Invalid input received: Invalid sort key {key}: it must be one of {', '.join(columns)}.")
        if way.lower() not in ("", "asc", "desc"):
            raise BadRequest("Invalid input received: Unknown sort direction, must be 'desc' or 'asc'.")
        order.append((getattr(table, columns[key]), way.lower() or "desc"))
    return Order([*order, (table.created_at, order[0][1]), (table.id, order[0][1])], table.id)


def _selection(request: Request, table: Any) -> tuple[Any, list[ColumnTest]]:
    """Select the rows that pass the SQL filters, and return the other filters."""
    context, selected = request.context, table.select()
    if not (context.is_admin and values.flag(request, "all_tenants")):
        selected = selected.where(table.project_id == context.project_id)
    elif project_id := request.query.get("project_id"):
        selected = selected.where(table.project_id == project_id)
    if table is VolumeSnapshotRow and not ("consumes_quota" in request.query and request.at_least("3.65")):
        selected = selected.where(~table.is_managed)
    given = [key for key in request.query if key not in (*_CONTROLS, "project_id")]
    filters = [_filter(request, table, key) for key in given]
    conditions = all_of(one for one in filters if not isinstance(one, tuple))
    return selected.where(conditions), [one for one in filters if isinstance(one, tuple)]


def _read(selected: Any, tests: list[ColumnTest], columns: Iterable[str] = ()) -> Iterable[Any]:
    """Read only the IDs, `columns` and the tested columns of the selected rows."""
    rows: Iterable[Any] = selected.model.rows_of(selected, tuple(sorted({"id", *columns, *dict(tests)})))
    return rows


def _passing(rows: Iterable[Any], tests: list[ColumnTest]) -> Iterator[Any]:
    return (row for row in rows if all(test(getattr(row, column)) for column, test in tests))


def _filter(request: Request, table: Any, key: str) -> peewee.Node | ColumnTest:
    """Return an SQL condition, or a test for a mapping, a time or a substring.

    An unknown filter is ignored before microversion 3.31, and raises BadRequest from then on.
    """
    text, columns, of_volumes = request.query.get(key) or "", _COLUMNS[table], table is VolumeRow
    if key == "metadata" and (of_volumes or request.at_least("3.22")):
        return "properties", _holding(key, text)
    if key == "glance_metadata" and of_volumes and request.at_least("3.4"):
        return "image_properties", _holding(key, text)
    if key in ("created_at", "updated_at") and request.at_least("3.60"):
        return key, _within(key, text)
    if key in ("bootable", "multiattach") and of_volumes:
        return getattr(table, key) == values.flag(request, key)
    if key == "consumes_quota" and request.at_least("3.65"):
        consumes = values.flag(request, key)
        return (TRUE if consumes else FALSE) if of_volumes else table.is_managed != consumes
    if key == "migration_status" and of_volumes and request.context.is_admin:
        return table.migration_status == text
    if key in _NOBODY_HAS:
        return FALSE
    if key == "host" and of_volumes and request.context.is_admin:
        return table.host == text.partition("@")[0]
    if key == "availability_zone" and table is VolumeSnapshotRow:
        return table.volume_id.in_(VolumeRow.select(VolumeRow.id).where(VolumeRow.zone == text))
    if key in columns:
        column = getattr(table, columns[key])
        if isinstance(column, peewee.FloatField):
            return column.name, lambda value: value is not None and str(value) == text
        return (column.cast("TEXT") if isinstance(column, peewee.IntegerField) else column) == text
    if key.endswith("~") and key[:-1] in columns and request.at_least("3.34"):
        return columns[key[:-1]], lambda value: value is not None and text.lower() in str(value).lower()
    if request.at_least("3.31"):
        raise BadRequest(f"Invalid filters {key[:80]} are found in query options.")
    return TRUE


def _holding(key: str, text: str) -> Test:
    """Clients write a mapping as JSON, or as Python prints it."""
    try:
        wanted = ast.literal_eval(text)
    except (ValueError, SyntaxError, TypeError, RecursionError, MemoryError):
        wanted = None
    if not isinstance(wanted, dict):
        raise BadRequest(f"{key} must be a mapping such as {{'key': 'value'}}.")
    return lambda found: all(name in found and found[name] == value for name, value in wanted.items())


def _within(key: str, text: str) -> Test:
    try:
        parts = [part.partition(":") for part in text.split(",")]
        bounds = [(_COMPARISONS[name], seconds_of(time)) for name, _, time in parts]
    except (KeyError, ValueError):
        raise BadRequest(
            f"{key} must be one of {', '.join(_COMPARISONS)}, followed by a colon and an ISO 8601 time."
        ) from None
    return lambda at: at is not None and all(holds(round(at, 6), bound) for holds, bound in bounds)
