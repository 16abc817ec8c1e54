"""Filters, sorts and pages the lists of the Load Balancer API, and reads its request bodies."""

from __future__ import annotations

from collections.abc import Callable, Collection
from functools import partial
from typing import Any

import msgspec

from nova0.controller.api import paging
from nova0.controller.api.request import Query, Request
from nova0.controller.balancer.kinds import Kind
from nova0.controller.balancer.service import Window
from nova0.controller.balancer.settings import Values
from nova0.controller.db.sql.pages import GROWTH
from nova0.controller.errors import BadRequest
from nova0.controller.formats import validation as v

FIELDS = {"fields": v.LONG_TEXT}
_TAG_TESTS = {
    "tags": lambda wanted, tags: wanted <= tags,
    "tags-any": lambda wanted, tags: bool(wanted & tags),
    "not-tags": lambda wanted, tags: not wanted <= tags,
    "not-tags-any": lambda wanted, tags: not wanted & tags,
}
QUERY = paging.SORTED_QUERY | FIELDS | dict.fromkeys(("sort", "page_reverse", *_TAG_TESTS), v.LONG_TEXT)
_ALIASES = {
    "loadbalancer_id": "loadbalancers",
    "load_balancer_id": "loadbalancers",
    "listener_id": "listeners",
    "pool_id": "pools",
    "enabled": "admin_state_up",
    "ip_address": "address",
}


def schema_of(key: str, kind: Kind) -> Values:
    """Return the types of a kind's own attributes for the OpenAPI document. The service checks the values."""
    _, definitions = msgspec.json.schema_components([kind.schema], ref_template="{name}")

    def inlined(schema: Any) -> Any:
        if isinstance(schema, dict):  # The patterns have Python's syntax, so they are left out.
            found = definitions.get(schema.get("$ref", ""), schema)
            return {name: inlined(one) for name, one in found.items() if name != "pattern"}
        return [inlined(one) for one in schema] if isinstance(schema, list) else schema

    return v.obj({key: v.obj(inlined(definitions[kind.schema.__name__]["properties"]), extra=True)}, [key])


def body_of(request: Request, key: str, kind: type = dict) -> Any:
    """Return the value that a request's body wraps in `key`."""
    if not (isinstance(request.body, dict) and request.body.keys() == {key} and isinstance(request.body[key], kind)):
        raise BadRequest(
            f"The body must be an object whose only member is the {'list' if kind is list else 'object'} `{key}`."
        )
    return request.body[key]


def selected(request: Request, item: Values) -> Values:
    """Return the attributes that `fields` names, or all."""
    names = _words(request.query, "fields")
    return {name: value for name, value in item.items() if name in names} if names else item


def read_enough(query: Query, read: Callable[[Window | None], list[Values]], *, whole: bool) -> list[Values]:
    """Return the part of a list that `page` needs. `read` returns a window of the list, or all of it for None.

    The attributes are computed or stored as JSON, so SQL cannot filter or sort by them. The window therefore grows
    until it has enough matches, and a sorted list is read whole. Set `whole` if `read` does not support windows.
    """
    (limit, is_reversed), marker = paging.network_window(query), query.get("marker")
    whole |= any(name in query for name in ("sort", "sort_key", "sort_dir"))
    size = limit + 1
    while size <= paging.MAX_LIMIT + 1 and not whole:
        items = read(Window(marker, size, is_reversed))
        if len(items) - bool(marker) < size or len(_matching(query, items)) - bool(marker) > limit:
            return items
        size *= GROWTH
    return read(None)


def page(request: Request, name: str, items: list[Values], key: str = "id") -> Values:
    """Return the response for a list. Each other query parameter must equal an attribute."""
    query = request.query
    if items:
        attributes, items = items[0].keys(), _matching(query, items)
        for attribute, direction in reversed(_order(query)):
            items.sort(key=partial(_sort_key, _attribute(attribute, attributes)), reverse=direction == "desc")
    limit, is_reversed = paging.network_window(query)
    following = paging.after_marker(items[::-1] if is_reversed else items, query.get("marker"), lambda one: one[key])
    shown, more = paging.cut(following, limit)
    return {f"{name}_links": []} | paging.network_page(
        request, name, {one[key]: selected(request, one) for one in shown}, more
    )


def _matching(query: Query, items: list[Values]) -> list[Values]:
    """Return the items that pass the query's filters. The first item, which must exist, defines the attributes."""
    attributes = items[0].keys()
    for parameter in query:
        if test := _TAG_TESTS.get(parameter):
            items = [one for one in items if test(set(_words(query, parameter)), set(one.get("tags", ())))]
        elif parameter not in QUERY:
            attribute = _attribute(parameter, attributes)
            items = [one for one in items if any(_equals(one[attribute], text) for text in query.all(parameter))]
    return items


def _words(query: Query, name: str) -> list[str]:
    return [word.strip() for text in query.all(name) for word in text.split(",") if word.strip()]


def _attribute(name: str, attributes: Collection[str]) -> str:
    found = name if name in attributes else _ALIASES.get(name, "")
    if found not in attributes:
        raise BadRequest(f"This list cannot be filtered or sorted by {name!r:.60}.")
    return found


def _equals(value: Any, text: str) -> bool:
    if isinstance(value, list):
        return text in value or {"id": text} in value
    return value == v.truth(text) if isinstance(value, bool) else value is not None and str(value) == text


def _order(query: Query) -> list[tuple[str, str]]:
    if pairs := [word.partition(":") for word in _words(query, "sort")]:
        query = Query({"sort_key": [one[0] for one in pairs], "sort_dir": [one[2] or "asc" for one in pairs]})
    return paging.sort_keys(query, [])


def _sort_key(attribute: str, item: Values) -> tuple[bool, Any]:
    value = item[attribute]
    return value is not None, value if isinstance(value, int | float) else str(value)
