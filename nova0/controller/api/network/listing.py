"""What all Network v2.0 resources share: envelopes (one or many), filters, fields, sorting, pages."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from functools import partial
from typing import Any, TypeVar

import msgspec
import peewee

from nova0.controller import errors
from nova0.controller.api import paging
from nova0.controller.api.network import values
from nova0.controller.api.request import Request
from nova0.controller.db.sql.joined import TAG_FILTERS
from nova0.controller.db.sql.pages import FALSE, TRUE, Order, Position, all_of, any_of
from nova0.controller.db.store import commits_first
from nova0.controller.formats import validation as v
from nova0.controller.formats.times import iso_z, seconds_of
from nova0.controller.network.service import access
from nova0.controller.network.service.arguments import Spec, fields_of
from nova0.controller.network.service.host_updates import notify_hosts
from nova0.controller.numbers import signed

# Plug-in resources use these names.
visible, get, own, tell = access.visible, access.find, access.owned, notify_hosts

S = TypeVar("S", bound=Spec)
TEXT = v.LONG_TEXT
BULK_MOST = 100  # made by one request, in one transaction
PIECE = 250  # rows read in one transaction
CONTROLS = ("fields", "sort_key", "sort_dir", "limit", "marker", "page_reverse")
View = dict[str, Any]
DESCRIBED = {"name": {"type": "string", "maxLength": 255, "pattern": v.PRINTABLE}, "description": v.TEXT}
OWNED = {"project_id": v.TEXT, "tenant_id": v.TEXT}
TAGS = {"type": "array", "items": v.NAME, "maxItems": 50, "uniqueItems": True}
TIMED = ("id", "name", "description", "project_id", "tenant_id", "created_at", "updated_at", "revision_number")


def query(*filters: str) -> dict[str, Any]:
    """A route's `query`: filters by attribute and the controls every list has."""
    return {name: TEXT for name in (*filters, *TIMED, *CONTROLS, *TAG_FILTERS)}


FIELDS = {"fields": TEXT}  # the query of a route that shows one
PAGED = dict.fromkeys(CONTROLS, TEXT)  # The query of a paged list, without its filters.


def body(name: str, schema: dict[str, Any], plural: str | None = None) -> dict[str, Any]:
    """For a route's `takes`: the schema of what `wanted` reads."""
    one = v.obj({name: schema}, [name])
    many = {"type": "array", "minItems": 1, "maxItems": BULK_MOST, "items": schema}
    return {"anyOf": [one, v.obj({plural: many}, [plural])]} if plural else one


def wanted(
    request: Request,
    name: str,
    schema: dict[str, Any],
    plural: str | None = None,
    *,
    fixed: dict[str, Any] | None = None,
) -> tuple[list[View], bool]:
    """([checked values], whether many were sent) of a body {name: {...}} or {plural: [...]}. ApiError 400.

    `fixed`: the schema by which it was made, of which some attributes never change."""
    body = request.body
    if not isinstance(body, dict):
        raise errors.BadRequest(f"The body must be a JSON object with '{name}'.", "HTTPBadRequest")
    many = plural is not None and plural in body and name not in body
    items = body[plural] if many and plural else [body.get(name)]
    if not isinstance(items, list) or not items or not all(isinstance(one, dict) for one in items):
        raise errors.BadRequest(f"Unable to find '{name}' in request body", "HTTPBadRequest")
    if len(items) > BULK_MOST:
        raise errors.BadRequest(
            f"{plural}: {len(items)} were requested, but a bulk request can create at most {BULK_MOST}.",
            "HTTPBadRequest",
        )
    found = []
    for item in items:
        if many and item.keys() == {name} and isinstance(item[name], dict):
            item = item[name]
        item = values.plain(schema, item)
        unknown = [key for key in item if key not in schema["properties"]]
        if unknown and fixed is not None and unknown[0] in fixed["properties"]:
            raise errors.BadRequest(f"Cannot update read-only attribute {unknown[0]}", "HTTPBadRequest")
        if unknown:
            listed = ", ".join(f"'{key[:255]}'" for key in unknown[:10])
            raise errors.BadRequest(f"Unrecognized attribute(s) {listed}", "HTTPBadRequest")
        for key in item:  # An unsupported attribute is named before the ones that it was meant to replace.
            if item[key] and "missing" in schema["properties"][key]:
                v.check(v.obj({key: schema["properties"][key]}), {key: item[key]})
        v.check(schema, item)
        found.append(item)
    return found, many


def parse(spec: type[S], item: View, **if_null: Any) -> S:
    """Convert a validated item to service arguments. `if_null` gives the value that null means for a field."""
    sent = {field.name: item[field.encode_name] for field in fields_of(spec) if field.encode_name in item}
    return spec(**{name: if_null.get(name) if value is None else value for name, value in sent.items()})


def owner(request: Request, item: View) -> str:
    """The project a new thing belongs to: the caller's own, or any an admin names. ApiError 403, 400."""
    return access.owner(request, item.get("project_id"), item.get("tenant_id"))


def common(row: Any) -> View:
    """Attributes every resource shows."""
    shown = {
        "id": row.id,
        "project_id": row.project_id,
        "tenant_id": row.project_id,
        "description": row.description,
        "created_at": iso_z(row.created_at),
        "updated_at": iso_z(row.updated_at),
        "revision_number": row.revision,
    }
    for key in ("name", "tags"):
        if hasattr(row, key):
            shown[key] = getattr(row, key)
    return shown


def columns(table: Any, *names: str) -> dict[str, Any]:
    """Attributes for `page` that are columns of the same name."""
    return {name: getattr(table, name) for name in names}


def page(
    request: Request,
    name: str,
    selected: Any,
    attributes: dict[str, Any],
    views: Callable[[list[Any]], Iterable[View]],
    *,
    id: str = "id",
) -> View:
    """The answer to a list of the select's rows, filtered, sorted and cut in SQL. `views` runs in the transaction.

    `attributes` are what may be filtered and sorted by beside those of `common`. Each is a column, an expression that
    gives text, a value that all rows show, or a function from the values asked for to a condition. `id`: under
    which name a view has that of its row."""
    table, query = selected.model, request.query
    attributes = {
        **{key: getattr(table, key, None) for key in TIMED},
        **{"tenant_id": getattr(table, "project_id", None), "revision_number": getattr(table, "revision", None)},
        **{key: partial(_tagged, table, key) for key in TAG_FILTERS},
        **attributes,
    }
    limit, reverse = paging.network_window(query)
    order = _order(request, name, attributes)
    order = order.reversed() if reverse else order

    def read(after: Position | None, most: int) -> tuple[dict[str, msgspec.Raw], Position | None]:
        """As text: ten thousand views would be work for the garbage collector, and the loop would wait for it."""
        after = after or order.position(selected, query.get("marker"), missing=404)
        conditions = all_of(_condition(attributes[key], query.all(key)) for key in query if key not in CONTROLS)
        rows, position = order.piece(selected.where(conditions), after, most)
        texts = {}
        for view in views(rows):
            commits_first()
            texts[view[id]] = msgspec.Raw(msgspec.json.encode(only_fields(request, view)))
        return texts, position

    shown: dict[str, msgspec.Raw] = {}
    position = None
    while True:
        piece, position = request.store.read(partial(read, position, min(PIECE, limit - len(shown))))
        shown |= piece
        if position is None or len(shown) >= limit:
            return paging.network_page(request, name, shown, position is not None)


def _order(request: Request, name: str, attributes: dict[str, Any]) -> Order:
    keys = []
    for key, way in paging.sort_keys(request.query, [("id", "asc")]):
        if isinstance(attributes.get(key), peewee.Node):
            keys.append((attributes[key], way))
        elif key not in attributes or callable(attributes[key]):
            raise errors.BadRequest(f"sort_key: {key} is not a valid sort key for {name}.", "HTTPBadRequest")
    return Order(keys, attributes["id"])


def _condition(attribute: Any, asked: list[str]) -> Any:
    """SQL: it is shown as one of these; as "" where it is null."""
    if not isinstance(attribute, peewee.ColumnBase):
        return attribute(asked) if callable(attribute) else TRUE if matches(attribute, asked) else FALSE
    if isinstance(attribute, peewee.BooleanField):
        return attribute.in_([v.truth(one) for one in asked])
    if isinstance(attribute, peewee.FloatField):
        return any_of(_in_second(attribute, one) for one in asked)
    is_number = isinstance(attribute, peewee.IntegerField | peewee.Cast)
    found = attribute.in_([number for number in map(signed, asked) if number is not None] if is_number else asked)
    return found | attribute.is_null() if "" in asked else found


def matches(value: Any, asked: list[str]) -> bool:
    """Whether a plain value is shown as one of these."""
    if isinstance(value, bool):
        return any(v.truth(one) is value for one in asked)
    return ("" if value is None else str(value)) in asked


def among(request: Request, views: list[View]) -> list[View]:
    """Those of a few that the query's filters let through, with its fields."""
    asked = {key: request.query.all(key) for key in request.query if key not in CONTROLS}
    found = (one for one in views if all(matches(one.get(key), values) for key, values in asked.items()))
    return [only_fields(request, one) for one in found]


def page_in_memory(request: Request, name: str, views: list[View], *, id: str = "id") -> View:
    """Filter, sort and page a short list that does not come from one table. `id` names the marker's attribute."""
    query = request.query
    default = [(id, "asc")] if "sort_dir" in query else []  # Without a sort parameter, keep the given order.
    for key, way in reversed(paging.sort_keys(query, default, list(views[0]) if views else None)):
        views = sorted(views, key=partial(_sort_value, key), reverse=way == "desc")
    for key in set(query) - set(CONTROLS):
        views = [one for one in views if key.startswith("not-") or matches(one.get(key), query.all(key))]
    limit, reverse = paging.network_window(query)
    rest = paging.after_marker(views[::-1] if reverse else views, query.get("marker"), lambda one: one[id], missing=404)
    shown, more = paging.cut(rest, limit)
    return paging.network_page(request, name, {one[id]: only_fields(request, one) for one in shown}, more)


def _sort_value(key: str, view: View) -> int | str:
    return view[key] if isinstance(view[key], int) else str(view[key] or "")


def whether(condition: Any) -> Callable[[list[str]], Any]:
    """An attribute for `page` that is true where the condition holds."""
    return lambda asked: any_of(condition if truth else ~condition for truth in set(map(v.truth, asked)))


def _in_second(column: Any, text: str) -> Any:
    try:
        second = seconds_of(text)
    except ValueError:
        return FALSE
    return (column >= second) & (column < second + 1)


def _tagged(table: Any, name: str, asked: list[str]) -> Any:
    if not hasattr(table, "tags"):
        return TRUE if name.startswith("not-") else FALSE
    return table.tags.tag_filter(name, {tag for value in asked for tag in value.split(",")})


def only_fields(request: Request, view: View) -> View:
    fields = {name for name in request.query.all("fields") if name}
    return {key: value for key, value in view.items() if key in fields} if fields else view


def answer_created(name: str, plural: str, views: list[View], many: bool) -> View:
    return {plural: views} if many else {name: views[0]}
