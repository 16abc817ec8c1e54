"""Migrations: resizes, moves and evacuations, the newest first. A manager sees those of the project, without hosts."""

from __future__ import annotations

import operator
from typing import Any

from nova0.controller.api import paging
from nova0.controller.api.compute.views import links, times
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.compute import migrations
from nova0.controller.db.compute_tables import MigrationRow
from nova0.controller.errors import BadRequest, Forbidden
from nova0.controller.formats import validation as v

_QUERY: dict[str, Any] = {
    name: v.TEXT for name in ("hidden", "host", "instance_uuid", "source_compute", "status", "migration_type")
}
_QUERY_59 = _QUERY | paging.QUERY | {"changes-since": v.TEXT}
_QUERY_66 = _QUERY_59 | {"changes-before": v.TEXT}
_QUERIES = {"2.1": _QUERY, "2.59": _QUERY_59, "2.66": _QUERY_66,
            "2.80": _QUERY_66 | {"user_id": v.TEXT, "project_id": v.TEXT}}  # fmt: skip


@route("GET", "/os-migrations", needs="manager", query=_QUERIES, query_strict="2.59", returns={"migrations": object})
def listed(request: Request) -> dict[str, Any]:
    query, table, limit = request.query, MigrationRow, paging.limit_of(request.query)
    mine = table.select() if request.context.is_admin else table.select().where(table.project_id == request.project_id)

    def closure() -> list[MigrationRow]:
        rows = mine.where(table.id > 0, *conditions)
        if marker := query.get("marker"):
            last = mine.where(table.uuid == marker).first()
            if last is None:
                raise BadRequest(f"marker [{marker}] not found")
            rows = rows.where(table.id < last.id)
        return list(rows.order_by(table.id.desc()).limit(limit + 1))

    conditions = _conditions(request)
    page, more = paging.cut(request.store.read(closure), limit)
    more = more and request.at_least("2.59")
    next_page = paging.compute_links(request, "migrations", page, limit, more, page[-1].uuid if page else "")
    return {"migrations": [_view(request, row) for row in page]} | next_page


def _conditions(request: Request) -> list[Any]:
    query, table = request.query, MigrationRow
    if not request.context.is_admin and (query.get("host") or query.get("source_compute")):
        raise Forbidden("Policy doesn't allow os_compute_api:os-migrations:index:host to be performed.")
    equal = ("instance_uuid", "source_compute", "status", "migration_type", "user_id", "project_id")
    conditions = [getattr(table, name) == query.get(name) for name in equal if query.get(name)]
    if host := query.get("host"):
        conditions.append((table.source_compute == host) | (table.dest_compute == host))
    for name, read, fits in (("changes-since", times.parse, operator.ge), ("changes-before", times.until, operator.lt)):
        if text := query.get(name):
            try:
                conditions.append(fits(table.updated_at, read(text)))
            except ValueError:
                raise BadRequest(f"Invalid filter {name}: {text} is not an ISO 8601 time.") from None
    return conditions


def _view(request: Request, row: MigrationRow) -> dict[str, Any]:
    hosts = migrations.hosts_of(row)
    names = ["id", "instance_uuid", "status", "old_instance_type_id", "new_instance_type_id"]
    for since, more in (("2.23", ["migration_type"]), ("2.59", ["uuid"]), ("2.80", ["user_id", "project_id"])):
        names += more if request.at_least(since) else []
    linked = {}
    if request.at_least("2.23") and migrations.is_live_and_under_way(row):
        linked["links"] = links.pair(request, f"servers/{row.instance_uuid}/migrations", str(row.id))
    return {
        **linked,
        **{name: getattr(row, name) for name in names},
        **(hosts if request.context.is_admin else dict.fromkeys(hosts)),
        "created_at": times.micro(row.created_at),
        "updated_at": times.micro(row.updated_at),
    }
