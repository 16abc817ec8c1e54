"""Formats secrets, containers and the pages of their lists."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any
from urllib.parse import quote, urlencode

from nova0.controller.api.request import Answer, Request
from nova0.controller.db.sql.pages import Order
from nova0.controller.errors import ApiError
from nova0.controller.formats.times import iso_z
from nova0.controller.secrets import access
from nova0.controller.secrets.tables import ContainerRow, Row, SecretRow

DEFAULT_LIMIT, MAX_LIMIT = 10, 100
NUMBER = {"type": "string", "pattern": "[0-9]{1,9}", "maxLength": 9}
PAGE_QUERY = {"limit": NUMBER, "offset": NUMBER}


def table_of(request: Request) -> type[Row]:
    """Return the table of the collection with which the path begins."""
    return SecretRow if request.path.startswith("/secrets") else ContainerRow


def find(request: Request, id: str, action: access.Action = "show") -> Any:
    return request.store.read(lambda: access.find(request.context, table_of(request), id, action))


def url(request: Request) -> str:
    return request.prefix + quote(request.path)


def time_of(seconds: float) -> str:
    return iso_z(seconds).removesuffix("Z")  # Gophercloud rejects a time zone.


def created(request: Request, noun: str, id: str) -> Answer:
    reference = f"{request.prefix}/{noun}s/{id}"
    return Answer({f"{noun}_ref": reference}, headers={"Location": reference})


def view(request: Request, row: Row) -> dict[str, Any]:
    common = {
        "name": row.name,
        "status": "ACTIVE",
        "creator_id": row.creator_id,
        "created": time_of(row.created_at),
        "updated": time_of(row.updated_at),
        "consumers": [one["fields"] for one in row.consumers],
    }
    if isinstance(row, ContainerRow):
        return common | {
            "container_ref": f"{request.prefix}/containers/{row.id}",
            "type": row.type,
            "secret_refs": [{"name": name, "secret_ref": f"{request.prefix}/secrets/{id}"} for name, id in row.entries],
        }
    return common | {
        "secret_ref": f"{request.prefix}/secrets/{row.id}",
        "secret_type": row.secret_type,
        "algorithm": row.algorithm,
        "bit_length": row.bit_length,
        "mode": row.mode,
        "expiration": row.expires_at and time_of(row.expires_at),
        **({"content_types": {"default": row.content_type}} if row.content_type else {}),
    }


def page_of_rows(
    request: Request, key: str, conditions: Sequence[Any], keys: Sequence[tuple[Any, str]] = ()
) -> dict[str, Any]:
    """Return the requested page of the secrets or the containers that meet the SQL conditions, sorted by `keys`.

    The link to the next page names its first item, so a client that deletes while it lists skips nothing. A marker
    takes precedence, because openstacksdk sends one after the last page, and would otherwise get that page again.
    """
    table: Any = table_of(request)
    (offset, limit), marker = _window(request), request.query.get("marker")
    first_offset, _, first = (request.query.get("first") or "").partition(".")
    first = first if first_offset == str(offset) else ""  # A client may reuse a link with another offset.
    selected = table.select(*(one for one in table._meta.sorted_fields if one.name not in ("sealed", "metadata")))
    selected = selected.where(*conditions)
    order = Order([*keys, (table.created_at, "asc"), (table.id, "asc")], table.id)

    def read() -> tuple[list[Row], int, int]:
        """Return up to one row more than the page has, the offset of the first of them, and the length of the list."""
        id = marker.rpartition("/")[2] if marker else first
        if id and (row := selected.where(table.id == id).first()):
            position = order.position_of(row)
            before, following = order.reversed().after(selected, position).count(), order.after(selected, position)
            rows, total = list(following.limit(limit + 1)), before + 1 + following.count()
            return (rows, before + 1, total) if marker else ([row, *rows[:limit]], before, total)
        total = selected.count()
        if marker and first:  # The client has deleted the marker's row.
            return [], total, total
        if marker and id:
            raise ApiError(400, f"marker [{id}] not found", kind="InvalidMarker")
        start = 0 if marker else offset
        return list(order.after(selected, None).offset(start).limit(limit + 1)), start, total

    rows, start, total = request.store.read(read)
    links = _navigation(request, start, limit, total)
    if "next" in links:
        links["next"] = links["next"].replace("?", f"?first={start + limit}.{rows[limit].id}&", 1)
    return {key: [view(request, row) for row in rows[:limit]]} | links


def page_of_list(request: Request, key: str, items: list[Any]) -> dict[str, Any]:
    offset, limit = _window(request)
    return {key: items[offset : offset + limit]} | _navigation(request, offset, limit, len(items))


def _window(request: Request) -> tuple[int, int]:
    limit = int(request.query.get("limit") or DEFAULT_LIMIT)
    return int(request.query.get("offset") or 0), max(1, min(limit, MAX_LIMIT))


def _navigation(request: Request, offset: int, limit: int, total: int) -> dict[str, Any]:
    query = {name: request.query.get(name) for name in request.query if name not in ("marker", "first")}
    links = (("previous", max(0, offset - limit), offset > 0), ("next", offset + limit, offset + limit < total))
    return {"total": total} | {
        name: f"{url(request)}?{urlencode(query | {'limit': limit, 'offset': start})}"
        for name, start, exists in links
        if exists
    }
