"""Filters, sorts and pages the lists of the DNS API, and formats what all its resources have."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import Any

import msgspec

from nova0.controller.api import paging
from nova0.controller.api.request import Request
from nova0.controller.db.sql.connection import DATABASE
from nova0.controller.dns.syntax import MAX_TTL
from nova0.controller.dns.tables import spelled
from nova0.controller.errors import BadRequest
from nova0.controller.formats import validation as v
from nova0.controller.formats.times import iso_micro_z

MAX_WILDCARDS = 4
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
    for one in filters.keys() & set(query):
        where += f" AND lower({filters[one]}) LIKE lower(?) ESCAPE '!'"
        values.append(_pattern(query.get(one) or "", is_in_list=one == "data"))

    def closure() -> dict[str, Any]:
        [(total,)] = DATABASE.rows(f"SELECT count(*) FROM {name} WHERE {where}", values)  # noqa: S608
        order, after, start = _SORT_KEYS[sort_key], "", ()
        if marker := query.get("marker"):
            if not (found := DATABASE.rows(f"SELECT {order}, id FROM {name} WHERE id = ?", (marker,))):  # noqa: S608
                raise BadRequest(f"The marker {marker} does not exist.", "invalid_marker")
            after, start = f"AND ({order}, id) {'>' if way == 'asc' else '<'} (?, ?)", found[0]
        rows, more = paging.cut(
            table.where(f"{where} {after} ORDER BY {order} {way}, id {way} LIMIT ?", *values, *start, limit + 1), limit
        )
        links = {"self": request.prefix + request.path} | (
            {"next": paging.next_url(request, rows[-1].id, limit)} if more else {}
        )
        return {key: list(map(view, rows)), "links": links, "metadata": {"total_count": total}}

    return request.store.read(closure)


def _pattern(text: str, *, is_in_list: bool) -> str:
    """Convert a filter, in which * and % are wildcards, to a pattern for a text or for an item of a JSON list."""
    if "\0" in text or text.count("*") + text.count("%") > MAX_WILDCARDS:
        raise BadRequest(f"A filter can have at most {MAX_WILDCARDS} wildcards, and no null character.")
    text = f"*{msgspec.json.encode(text).decode()}*" if is_in_list else text
    return text.replace("!", "!!").replace("_", "!_").replace("*", "%")
