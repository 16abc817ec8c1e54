"""The list of images: who sees which, filters in Glance's many forms, order and pages."""

from __future__ import annotations

import csv
import operator
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any

from peewee import fn

from nova0.controller import errors
from nova0.controller.api import paging
from nova0.controller.api.image.views import length, page_links, view
from nova0.controller.api.request import Request
from nova0.controller.db.image_tables import ImageRow
from nova0.controller.db.sql.pages import FALSE, Order, Position, all_of
from nova0.controller.formats import validation as v
from nova0.controller.formats.times import seconds_of
from nova0.controller.image.service import images as service
from nova0.controller.numbers import whole
from nova0.system import cooperative

_FILTERS_MOST = 32
PAGE = 100  # images a page where no limit is asked for
PIECE = 100  # images read in one transaction: each may have many properties
_CONTROLS = ("limit", "marker", "sort", "sort_key", "sort_dir", "visibility", "member_status", "os_hidden", "tag",
             "size_min", "size_max")  # fmt: skip
_LISTED = ("id", "name", "status", "disk_format", "container_format")  # those that take in:a,b
_SORTED = ("id", "name", "status", "disk_format", "container_format", "size", "created_at", "updated_at",
           "min_disk", "min_ram", "owner", "visibility", "protected", "virtual_size")  # fmt: skip
_VISIBILITIES = ("public", "private", "shared", "community", "all")
_COMPARE: dict[str, Callable[[Any, int], Any]] = {  # times are shown, and so compared, in whole seconds
    "gt": lambda column, second: column >= second + 1,
    "gte": lambda column, second: column >= second,
    "eq": lambda column, second: (column >= second) & (column < second + 1),
    "neq": lambda column, second: (column < second) | (column >= second + 1),
    "lt": lambda column, second: column < second,
    "lte": lambda column, second: column < second + 1,
}


def page(request: Request) -> dict[str, Any]:
    """The answer to GET /images."""
    limit = paging.limit_of(request.query) if "limit" in request.query else PAGE
    shown, more = rows(request, _visible(request), _conditions(request), _order(request), limit)
    marker = shown[-1].id if more and shown else None
    return {"images": cooperative.each(view, shown)} | page_links(request, "images", marker)


def rows(
    request: Request, visible: Any, conditions: list[Any], keys: list[tuple[str, str]], limit: int
) -> tuple[Sequence[ImageRow], bool]:
    """The page after the request's marker, and whether more remain. ApiError 400."""
    order = Order([(getattr(ImageRow, key), way) for key, way in keys], ImageRow.id)

    def read(after: Position | None, most: int) -> tuple[list[ImageRow], Position | None]:
        after = after or order.position(visible, request.query.get("marker"))
        return order.piece(visible.where(all_of(conditions)), after, most)

    found: list[ImageRow] = []
    position, size = None, 0
    while True:
        piece, position = request.store.read(partial(read, position, min(PIECE, limit - len(found))))
        found += piece
        size += sum(map(length, piece))
        if position is None or len(found) >= limit or size > paging.PAGE_BYTES:
            return paging.cut_by_bytes(found, position is not None, length)


def _visible(request: Request) -> Any:
    """A select of what the caller sees when nothing but visibility is asked about."""
    query = request.query
    asked = query.get("visibility")
    if asked is not None and asked not in _VISIBILITIES:
        raise errors.BadRequest(f"visibility: {asked} is not one of {', '.join(_VISIBILITIES)}.")
    status = query.get("member_status") or "accepted"
    if status not in ("accepted", "pending", "rejected", "all"):
        raise errors.BadRequest(f"member_status: {status} is not one of accepted, pending, rejected, all.")
    hidden = _truth("os_hidden", query.get("os_hidden") or "false")
    return service.visible(request, visibility=asked, member_status=status, hidden=hidden)


def _conditions(request: Request) -> list[Any]:
    """One for each filter. ApiError 400 naming the filter that can't be read."""
    query = request.query
    names = [name for name in query if name not in _CONTROLS]
    if len(names) > _FILTERS_MOST:
        raise errors.BadRequest(f"The request has {len(names)} filters; at most {_FILTERS_MOST} are allowed.")
    each = {name: _one(name, query.get(name) or "") for name in names}
    found = [condition for condition in each.values() if condition is not None]
    if properties := {name: query.get(name) or "" for name in names if each[name] is None}:
        found.append(ImageRow.properties.has_items(properties))
    tags = set(query.all("tag"))
    if tags:
        found.append(ImageRow.tags.has_all(tags))
    for name, compare in (("size_min", operator.ge), ("size_max", operator.le)):
        text = query.get(name)
        if text is not None:
            found.append(_size(name, text, compare))
    return found


def _size(name: str, text: str, compare: Callable[[Any, int], Any]) -> Any:
    size = whole(text)
    if size is None:
        raise errors.BadRequest(f"{name}: {text} is not a number of bytes.")
    return compare(ImageRow.size, size)


def _one(name: str, wanted: str) -> Any:
    if name in ("created_at", "updated_at"):
        return _time(name, wanted)
    if name == "protected":
        return ImageRow.protected == _truth(name, wanted)
    if name in ("min_disk", "min_ram", "size", "virtual_size"):
        return FALSE if whole(wanted) is None else getattr(ImageRow, name) == whole(wanted)
    if name == "os_hash_algo":
        return ImageRow.sha512.is_null(False) & (fn.COALESCE(ImageRow.hash_algo, "sha512") == wanted)
    if name == "os_hash_value":
        return (ImageRow.sha512 == wanted) | (ImageRow.hash_value == wanted)
    if name in _LISTED and wanted.startswith("in:"):
        several = _listed(name, wanted[3:])
        return getattr(ImageRow, name).in_(several)
    if name in ("owner", "checksum", *_LISTED):
        return getattr(ImageRow, name) == wanted
    return None  # a property


def _truth(name: str, text: str) -> bool:
    if text.lower() not in ("true", "false"):
        raise errors.BadRequest(f"{name}: {text} is neither true nor false.")
    return v.truth(text)


def _listed(name: str, text: str) -> set[str]:
    try:
        return set(next(csv.reader([text]), []))
    except csv.Error as error:
        raise errors.BadRequest(f"{name}: in:{text} is not a valid list of values ({error}).") from None


def _time(name: str, wanted: str) -> Any:
    word, _, text = wanted.partition(":")
    if word not in _COMPARE:
        word, text = "eq", wanted
    try:
        moment = int(seconds_of(text.replace(" ", "+")))
    except ValueError:
        raise errors.BadRequest(f"{name}: {wanted} is not [operator:]time, such as gt:2026-01-01T00:00:00Z.") from None
    return _COMPARE[word](getattr(ImageRow, name), moment)


def _order(request: Request) -> list[tuple[str, str]]:
    """sort=name:asc,size:desc or sort_key/sort_dir; newest first where neither is given."""
    text = request.query.get("sort")
    if text is None:
        found = paging.sort_keys(request.query, [("created_at", "desc")], _SORTED)
        ways = request.query.all("sort_dir") or ["desc"]
        if len(ways) == 1:  # it holds for every key
            found = [(key, ways[0]) for key, _ in found]
        elif len(ways) != len(found):
            raise errors.BadRequest("sort_dir: give one for all keys, or one for each sort_key.")
    else:
        if "sort_key" in request.query or "sort_dir" in request.query:
            raise errors.BadRequest("Old and new sorting syntax cannot be combined")
        found = []
        for part in text.split(",", paging.SORT_KEYS_MOST)[: paging.SORT_KEYS_MOST]:
            key, _, way = part.strip().partition(":")
            if key not in _SORTED or way not in ("", "asc", "desc"):
                raise errors.BadRequest(f"sort: {part} is not an attribute with :asc or :desc.")
            found.append((key, way or "desc"))
    return [*found, ("id", found[0][1])]
