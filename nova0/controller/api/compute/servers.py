"""Servers: list, show, change, delete. Creating is `server_create.py`, actions are `server_actions.py`."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Any

import msgspec
from msgspec import UNSET

from nova0.controller.api import paging
from nova0.controller.api.compute import server_query
from nova0.controller.api.compute.schemas import server as schemas
from nova0.controller.api.compute.views import server as views
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.compute import server_filters
from nova0.controller.compute.service import servers as service
from nova0.controller.db.changes import long_poll
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.db.sql.pages import Position
from nova0.controller.servers import instances
from nova0.system import cooperative

PIECE = 250  # servers read from the store and shown at once


@route("GET", "/servers", needs="reader", query=schemas.QUERY, query_strict="2.75", returns={"servers": list})
def brief_list(request: Request) -> dict[str, Any]:
    """Id, name and links."""
    return _page(request, lambda rows: None, lambda row, known: views.brief_text(request, row), brief=True)


@route("GET", "/servers/detail", needs="reader", query=schemas.QUERY, query_strict="2.75", returns={"servers": list})
def full_list(request: Request) -> dict[str, Any]:
    """Everything."""
    return _page(request, partial(views.gather, request), partial(views.full_text, request))


@route("GET", "/servers/<server_id>", needs="reader", returns={"server": object})
def show(request: Request, server_id: str) -> dict[str, Any]:
    """What is about to be done is waited for, unless the request says `Prefer: wait=0`."""

    def closure() -> tuple[InstanceRow, views.Gathered, float | None]:
        row = instances.get(server_id, request.context, in_cell=True)
        return row, views.gather(request, [row], one=True), long_poll.began(row)

    row, known, began = request.store.read_short(closure)
    if request.header("Prefer") != "wait=0" and request.services.long_poll.wait(row.uuid, began):
        row, known, _ = request.store.read_short(closure)
    return {"server": views.full_text(request, row, known, one=True)}


@route("PUT", "/servers/<server_id>", needs="member", body=schemas.UPDATE, returns={"server": dict})
def update(request: Request, server_id: str) -> dict[str, Any]:
    """Name, description, access addresses, disk config, host name, and the zone that it is pinned to."""
    wanted = request.body["server"]
    row = service.update(
        request,
        server_id,
        name=wanted["name"].strip() if "name" in wanted else UNSET,
        hostname=wanted.get("hostname", UNSET),
        description=wanted.get("description", UNSET),
        access_ip_v4=wanted.get("accessIPv4", UNSET),
        access_ip_v6=wanted.get("accessIPv6", UNSET),
        disk_config=wanted.get("OS-DCF:diskConfig", UNSET),
        zone=wanted.get("pinned_availability_zone", UNSET),
    )
    return {"server": views.updated(request, row, request.store.read(lambda: views.gather(request, [row], one=True)))}


@route("DELETE", "/servers/<server_id>", needs="member", success=204)
def delete(request: Request, server_id: str) -> None:
    service.delete(request, server_id)


def _page(
    request: Request,
    gather: Callable[[list[InstanceRow]], Any],
    view: Callable[[InstanceRow, Any], msgspec.Raw],
    *,
    brief: bool = False,
) -> dict[str, Any]:
    """PIECE servers in one transaction: a list so short is never torn. In a longer one, a server whose sort key changes
    meanwhile is shown at most once."""
    asked = server_query.read(request)
    if asked is None:
        return {"servers": []}
    search = server_filters.Search(asked, brief=brief, columns=() if brief else views.COLUMNS)

    def read(after: Position | None, most: int) -> tuple[list[InstanceRow], Any, Position | None]:
        rows, position = search.piece(after, most)
        return rows, gather(rows), position

    def encoded(known: Any, row: InstanceRow) -> tuple[str, msgspec.Raw]:
        return row.uuid, view(row, known)

    shown: dict[str, msgspec.Raw] = {}
    position = None
    while True:
        run = request.store.read_short if position is None and search.is_usual else request.store.read
        rows, known, position = run(partial(read, position, min(PIECE, asked.limit - len(shown))))
        shown.update(cooperative.each(partial(encoded, known), rows))
        if position is None or len(shown) >= asked.limit:
            break
    links = paging.compute_links(
        request, "servers", rows, asked.limit, position is not None, rows[-1].uuid if rows else ""
    )
    return {"servers": list(shown.values())} | links
