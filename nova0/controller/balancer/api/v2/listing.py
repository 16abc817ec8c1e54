"""Filters, sorts and pages the lists of the Load Balancer API, and reads its request bodies."""

from __future__ import annotations

from collections.abc import Collection
from functools import partial
from typing import Any

import msgspec

from nova0.controller.api import paging
from nova0.controller.api.request import Query, Request
from nova0.controller.balancer.kinds import Kind
from nova0.controller.balancer.service import Window
from nova0.controller.balancer.settings import Values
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


def window(query: Query) -> Window | None:
    """Return the part of the list that `page` needs, or None if it needs all to filter or sort them."""
    limit, is_reversed = paging.network_window(query)
    if limit > paging.MAX_LIMIT or not set(query) <= {"limit", "marker", "page_reverse", "fields"}:
        return None
    return Window(query.get("marker"), limit + 1, is_reversed)


def page(request: Request, name: str, items: list[Values], key: str = "id") -> Values:
    """Return the response for a list. Each other query parameter must equal an attribute."""
    query, attributes = request.query, items[0].keys() if items else None
    if attributes:
        for parameter in query:
            if test := _TAG_TESTS.get(parameter):
                items = [one for one in items if test(set(_words(query, parameter)), set(one.get("tags", ())))]
            elif parameter not in QUERY:
                attribute = _attribute(parameter, attributes)
                items = [one for one in items if any(_equals(one[attribute], text) for text in query.all(parameter))]
        for attribute, direction in reversed(_order(query)):
            items.sort(key=partial(_sort_key, _attribute(attribute, attributes)), reverse=direction == "desc")
    limit, is_reversed = paging.network_window(query)
    following = paging.after_marker(items[::-1] if is_reversed else items, query.get("marker"), lambda one: one[key])
    shown, more = paging.cut(following, limit)
    return {f"{name}_links": []} | paging.network_page(
        request, name, {one[key]: selected(request, one) for one in shown}, more
    )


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
