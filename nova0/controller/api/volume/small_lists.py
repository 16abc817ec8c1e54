"""Order and pages of lists that are bounded, and so are read whole: types, QoS specs, transfers, messages."""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from typing import Any

from nova0.controller.api import paging
from nova0.controller.api.request import Query, Request
from nova0.controller.errors import BadRequest
from nova0.controller.formats import validation as v
from nova0.controller.numbers import whole

QUERY = paging.SORTED_QUERY | {"sort": v.TEXT, "offset": v.TEXT}


def page(request: Request, name: str, rows: list[Any], keys: Sequence[str]) -> tuple[Sequence[Any], dict[str, Any]]:
    """The rows asked for, the newest first unless sorted by some of `keys`, and the link to those that follow."""
    query = request.query
    if sort := query.get("sort"):
        pairs = [one.strip().partition(":") for one in sort.split(",")]
        query = Query({"sort_key": [key for key, _, _ in pairs], "sort_dir": [way or "desc" for _, _, way in pairs]})
    order = paging.sort_keys(query, [("created_at", "desc")], ("created_at", *keys))
    for key, way in reversed([*order, ("id", "asc")]):
        rows = sorted(rows, key=partial(_value, key), reverse=way == "desc")
    offset, limit = whole(request.query.get("offset") or "0"), paging.limit_of(request.query) or paging.MAX_LIMIT
    if offset is None:
        raise BadRequest("offset must be 0 or more.")
    after = paging.after_marker(rows, request.query.get("marker"), lambda row: row.id, missing=404)
    shown, more = paging.cut(after[offset:], limit)
    request.query.values.pop("offset", None)  # the link's marker has it
    return shown, paging.compute_links(request, name, shown, limit, more, shown[-1].id if shown else "")


def links(request: Request, collection: str, id: str) -> list[dict[str, str]]:
    return [{"rel": rel, "href": f"{request.prefix}/{collection}/{id}"} for rel in ("self", "bookmark")]


def _value(key: str, row: Any) -> tuple[bool, Any]:
    value = getattr(row, key)
    return value is not None, value
