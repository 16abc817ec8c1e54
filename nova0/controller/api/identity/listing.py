"""Lists of the identity API: their envelope, and filters with Keystone's comparison words."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from operator import eq, ge, gt, le, lt, ne
from typing import Any
from urllib.parse import parse_qsl, urlencode

from nova0.controller.api import paging
from nova0.controller.api.request import Request
from nova0.controller.db.sql.pages import Order, all_of
from nova0.controller.errors import ApiError, BadRequest
from nova0.controller.formats import validation as v
from nova0.controller.formats.times import seconds_of
from nova0.system import cooperative

View = dict[str, Any]
TEXT = v.LONG_TEXT
DESCRIPTION = {**v.LONG_TEXT, "type": ["string", "null"]}
REFERENCE = {**v.TEXT, "type": ["string", "null"]}  # an id
ROLES = {"type": "array", "maxItems": 64, "items": v.obj({"id": v.TEXT, "name": v.TEXT}, extra=True)}
_COMPARE: dict[str, Callable[[str, str], bool]] = {
    "": lambda have, want: have == want,
    "contains": lambda have, want: want in have,
    "icontains": lambda have, want: want.lower() in have.lower(),
    "startswith": lambda have, want: have.startswith(want),
    "istartswith": lambda have, want: have.lower().startswith(want.lower()),
    "endswith": lambda have, want: have.endswith(want),
    "iendswith": lambda have, want: have.lower().endswith(want.lower()),
}
_COLUMN_FILTERS = ("name", "domain_id", "default_project_id", "enabled")
_COMPARE_TIMES = {"lt": lt, "lte": le, "gt": gt, "gte": ge, "eq": eq, "neq": ne}


def filters(*names: str) -> dict[str, Any]:
    """A route's `query`: these names, and for `name` and `type` also `name__contains` and the like."""
    ops = {f"{name}__{op}": TEXT for name in ("name", "type") for op in _COMPARE if op and name in names}
    return {name: TEXT for name in names} | ops | paging.QUERY


def flag(request: Request, name: str) -> bool:
    """A word of the query that is true by being there."""
    return name in request.query and _is_true(request.query.get(name) or "")


def _is_true(text: str) -> bool:
    return text.lower() not in ("false", "0", "no", "off")


def page(request: Request, name: str, selection: Any, view: Callable[[Request, Any], View], **computed: Any) -> View:
    """Return the response for a list of the selected rows, which SQL sorts by name, or else by ID, and pages.

    `computed` has the SQL expression of each filter that is not simply a column. Substring and time filters run in
    Python until the page is full, because the two databases compare case differently.
    """
    table, query, limit = selection.model, request.query, _limit(request)
    columns = {key: getattr(table, key) for key in _COLUMN_FILTERS if hasattr(table, key)} | computed
    wanted = {key: _is_true(text) if key == "enabled" else text for key in columns if (text := query.get(key))}
    selection = selection.where(all_of(columns[key] == value for key, value in wanted.items()))
    order = Order([(table.name, "asc")] if hasattr(table, "name") else [], table.id)

    def read(selected: Any) -> list[Any]:
        return request.store.read(lambda: list(selected.clone()))

    is_wanted, position = _filter(request), None
    if marker := query.get("marker"):
        marked = [row for row in read(selection.where(table.id == marker)) if is_wanted(view(request, row))]
        if not marked:
            raise ApiError(404, f"marker [{marker}] not found", kind="InvalidMarker")
        position = order.position_of(marked[0])
    found: list[View] = []
    for row in order.scan(selection, position, limit + 1, read):
        cooperative.let_others()
        if is_wanted(shown := view(request, row)):
            found.append(shown)
        if len(found) > limit:
            break
    return _envelope(request, name, found, limit)


def matching(request: Request, views: list[dict[str, Any]]) -> list[dict[str, Any]]:
    """The items that match every filter of the query; `enabled` alone means true."""
    return list(filter(_filter(request), views))


def _filter(request: Request) -> Callable[[View], bool]:
    """Return a test for all filters of the query. Raise BadRequest if one is malformed."""
    tests = [_test(key, request.query.get(key) or "") for key in request.query if key not in paging.QUERY]
    return lambda one: all(test(one) for test in tests)


def _test(key: str, want: str) -> Callable[[View], bool]:
    if key == "password_expires_at":
        return _time_test(key, want)
    name, _, op = key.partition("__")
    return lambda one: _matches(one.get(name), want, _COMPARE[op])


def _time_test(key: str, condition: str) -> Callable[[View], bool]:
    """Return a test of whether `key` meets `[operator:]time`, to the second. Raise BadRequest if that is malformed."""
    op, _, rest = condition.partition(":")
    try:
        wanted = int(seconds_of(rest if op in _COMPARE_TIMES else condition))
    except ValueError:
        raise BadRequest(f"The filter {key} is not valid. Use a form such as lt:2030-01-31T12:00:00Z.") from None
    return lambda one: bool(one[key] and _COMPARE_TIMES.get(op, eq)(int(seconds_of(one[key])), wanted))


def _matches(have: Any, want: str, compare: Callable[[str, str], bool]) -> bool:
    if isinstance(have, bool):
        return have is _is_true(want)
    return compare("" if have is None else str(have), want)


def collection(request: Request, name: str, views: list[dict[str, Any]]) -> dict[str, Any]:
    """Return the page of `views` that `limit` and `marker` select, with its links. Without a limit, return all."""
    limit = _limit(request)
    remaining = paging.after_marker(views, request.query.get("marker"), lambda view: view["id"], missing=404)
    return _envelope(request, name, remaining, limit)


def _limit(request: Request) -> int:
    return paging.limit_of(request.query, paging.EVERYTHING) or paging.EVERYTHING


def _envelope(request: Request, name: str, remaining: Sequence[View], limit: int) -> View:
    text = request.environ.get("QUERY_STRING")
    link = f"{request.prefix}{request.path}" + (f"?{text}" if text else "")
    shown, more = paging.cut(remaining, limit)
    following = None
    if more:  # The raw query is used, because some routes remove filters from the parsed one.
        pairs = [pair for pair in parse_qsl(text or "", keep_blank_values=True) if pair[0] != "marker"]
        following = f"{request.prefix}{request.path}?{urlencode([*pairs, ('marker', shown[-1]['id'])])}"
    return {name: shown, "links": {"self": link, "previous": None, "next": following}}
