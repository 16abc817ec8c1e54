"""Sorts and pages the lists of types, QoS specs, transfers and messages."""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from typing import Any

from nova0.controller.api import paging
from nova0.controller.api.request import Query, Request
from nova0.controller.db.sql.pages import Order
from nova0.controller.errors import BadRequest
from nova0.controller.formats import validation as v
from nova0.controller.numbers import whole

QUERY = paging.SORTED_QUERY | {"sort": v.TEXT, "offset": v.TEXT}
Page = tuple[Sequence[Any], dict[str, Any]]  # These are the rows, and the link to the next page.


def page(request: Request, name: str, selected: Any, keys: Sequence[str]) -> Page:
    """Read the requested page of a select. The newest row is first, unless the query sorts by some of `keys`."""
    table, marker = selected.model, request.query.get("marker")
    order = Order([(getattr(table, key), way) for key, way in _sort_keys(request.query, keys)], table.id)
    offset, limit = _window(request.query)
    rows, more = request.store.read(lambda: order.page(selected, marker, limit, offset=offset, missing=404))
    return _linked(request, name, rows, limit, more)


def page_in_memory(request: Request, name: str, rows: list[Any], keys: Sequence[str]) -> Page:
    """Return the same page as `page` for a short list that does not come from one select."""
    for key, way in reversed(_sort_keys(request.query, keys)):
        rows = sorted(rows, key=partial(_value, key), reverse=way == "desc")
    offset, limit = _window(request.query)
    after = paging.after_marker(rows, request.query.get("marker"), lambda row: row.id, missing=404)
    shown, more = paging.cut(after[offset:], limit)
    return _linked(request, name, shown, limit, more)


def links(request: Request, collection: str, id: str) -> list[dict[str, str]]:
    return [{"rel": rel, "href": f"{request.prefix}/{collection}/{id}"} for rel in ("self", "bookmark")]


def _sort_keys(query: Query, keys: Sequence[str]) -> list[tuple[str, str]]:
    if sort := query.get("sort"):
        pairs = [one.strip().partition(":") for one in sort.split(",")]
        query = Query({"sort_key": [key for key, _, _ in pairs], "sort_dir": [way or "desc" for _, _, way in pairs]})
    return [*paging.sort_keys(query, [("created_at", "desc")], ("created_at", *keys)), ("id", "asc")]


def _window(query: Query) -> tuple[int, int]:
    offset, limit = whole(query.get("offset") or "0"), paging.limit_of(query) or paging.MAX_LIMIT
    if offset is None:
        raise BadRequest("offset must be 0 or more.")
    return min(offset, paging.EVERYTHING), limit


def _linked(request: Request, name: str, rows: Sequence[Any], limit: int, more: bool) -> Page:
    request.query.values.pop("offset", None)  # The next page begins at its marker.
    return rows, paging.compute_links(request, name, rows, limit, more, rows[-1].id if rows else "")


def _value(key: str, row: Any) -> tuple[bool, Any]:
    value = getattr(row, key)
    return value is not None, value
