"""Filters, sorts and pages the lists of the DNS API, and formats what all its resources have."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import Any

import msgspec

from nova0.controller.api import paging
from nova0.controller.api.request import Request
from nova0.controller.db.base_table import placeholders
from nova0.controller.db.sql.connection import DATABASE
from nova0.controller.db.store import check_budget
from nova0.controller.dns.api.v2.patterns import Pattern
from nova0.controller.dns.syntax import MAX_TTL
from nova0.controller.dns.tables import spelled
from nova0.controller.errors import BadRequest
from nova0.controller.formats import validation as v
from nova0.controller.formats.times import iso_micro_z

TTL = {"type": "integer", "minimum": 0, "maximum": MAX_TTL}
DESCRIPTION = {"type": ["string", "null"], "maxLength": 160}
RESOURCE = {"id": str, "links": dict}
_SORT_KEYS = {
    "updated_at": "coalesce(updated_at, 0)",
    "ttl": "coalesce(ttl, 0)",
    "zone_id": "coalesce(zone_id, '')",
} | {name: name for name in ("id", "name", "type", "serial", "status", "project_id", "created_at")}


def columns(*names: str) -> dict[str, str]:
    """Return filters, each with its SQL expression, for these columns."""
    return {name: f"CAST({name} AS TEXT)" for name in names}


def declared(key: str, filters: Mapping[str, str]) -> dict[str, Any]:
    """Return the arguments of `route` for a list."""
    query = dict.fromkeys((*filters, "all_projects"), v.LONG_TEXT) | paging.SORTED_QUERY
    return {"query": query, "query_strict": "2.1", "returns": {key: list, "links": dict, "metadata": dict}}


def shown(request: Request, row: Any, path: str, *names: str) -> dict[str, Any]:
    times = {name: (at := getattr(row, name)) and iso_micro_z(at)[:-1] for name in ("created_at", "updated_at")}
    return (
        {name: getattr(row, name) for name in ("id", *names)}
        | ({"name": spelled(row)} if "name" in names else {})
        | times
        | {"links": {"self": f"{request.prefix}{path}/{row.id}"}}
    )


def page(
    request: Request,
    key: str,
    table: Any,
    filters: Mapping[str, str],
    view: Callable[[Any], dict[str, Any]],
    where: str = "TRUE",
    values: Sequence[Any] = (),
) -> dict[str, Any]:
    """Return one page of the rows that match `where` and the query. `view` runs inside the transaction."""
    query, name, values = request.query, table._meta.table_name, list(values)
    limit = (0 if query.get("limit") == "max" else paging.limit_of(query)) or paging.MAX_LIMIT
    allowed = [one for one in _SORT_KEYS if one in table._meta.fields]
    sort_key, way = paging.sort_keys(query, [("created_at", "asc")], allowed)[0]
    patterns = {one: Pattern(query.get(one) or "") for one in filters.keys() & set(query)}
    for one, pattern in list(patterns.items()):
        if len(pattern.parts) == 1 and one != "data":  # The database compares whole values faster.
            where += f" AND lower({filters[one]}) = lower(?)"
            values.append(query.get(one) or "")
            del patterns[one]

    def closure() -> dict[str, Any]:
        order, after, start = _SORT_KEYS[sort_key], "TRUE", ()
        if marker := query.get("marker"):
            if not (found := DATABASE.rows(f"SELECT {order}, id FROM {name} WHERE id = ?", (marker,))):  # noqa: S608
                raise BadRequest(f"The marker {marker} does not exist.", "invalid_marker")
            after, start = f"({order}, id) {'>' if way == 'asc' else '<'} (?, ?)", found[0]
        ordered = f"ORDER BY {order} {way}, id {way}"
        if patterns:
            texts = ", ".join(filters[one] for one in patterns)
            select = f"SELECT id, {after}, {texts} FROM {name} WHERE {where} {ordered}"  # noqa: S608
            matching = [one for one in DATABASE.rows(select, (*start, *values)) if _matches(patterns, one[2:])]
            total, ids = len(matching), [id for id, is_after, *_ in matching if is_after][: limit + 1]
            selected = table.where(f"id IN {placeholders(len(ids))} {ordered}", *ids)
        else:
            [(total,)] = DATABASE.rows(f"SELECT count(*) FROM {name} WHERE {where}", values)  # noqa: S608
            selected = table.where(f"{where} AND {after} {ordered} LIMIT ?", *values, *start, limit + 1)
        rows, more = paging.cut(selected, limit)
        links = {"self": request.prefix + request.path} | (
            {"next": paging.next_url(request, rows[-1].id, limit)} if more else {}
        )
        return {key: list(map(view, rows)), "links": links, "metadata": {"total_count": total}}

    return request.store.read(closure)


def _matches(patterns: Mapping[str, Pattern], texts: Sequence[str | None]) -> bool:
    """Compare the values of one row. The filter `data` needs one matching record in a JSON list."""
    check_budget()
    return all(
        text is not None and any(map(pattern.matches, msgspec.json.decode(text) if name == "data" else [text]))
        for (name, pattern), text in zip(patterns.items(), texts, strict=True)
    )
