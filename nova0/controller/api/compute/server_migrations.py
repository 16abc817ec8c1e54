"""A server's live migration while it is under way: how far it is, and its abort or forced completion."""

from __future__ import annotations

from typing import Any

from nova0.controller.api.compute.views import times
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.compute import migrations
from nova0.controller.compute.service import server_migrations as service
from nova0.controller.db.compute_tables import MigrationRow

PATH = "/servers/<server_id>/migrations"
_BYTES = [f"{what}_{part}" for what in ("memory", "disk") for part in ("total", "processed", "remaining")]
_MIGRATIONS_RESPONSE = {"migrations": [{"server_uuid": object, "created_at": object, "updated_at": object}]}
_MIGRATION_RESPONSE = {"migration": {"server_uuid": object, "created_at": object, "updated_at": object}}


@route("GET", PATH, needs="manager", since="2.23", returns=_MIGRATIONS_RESPONSE)
def listed(request: Request, server_id: str) -> dict[str, Any]:
    return {"migrations": [_view(request, row) for row in service.in_progress(request, server_id)]}


@route("GET", f"{PATH}/<migration_id>", needs="admin", since="2.23", returns=_MIGRATION_RESPONSE)
def show(request: Request, server_id: str, migration_id: str) -> dict[str, Any]:
    row = service.get(request, server_id, migration_id)
    return {"migration": _view(request, row)}


@route("DELETE", f"{PATH}/<migration_id>", needs="manager", since="2.24", success=202)
def abort(request: Request, server_id: str, migration_id: str) -> None:
    service.abort(request, server_id, migration_id, also_queued=request.at_least("2.65"))


@route("POST", f"{PATH}/<migration_id>/action", action="force_complete", needs="manager", since="2.22", success=202,
       body={"type": "null"})  # fmt: skip
def force_complete(request: Request, server_id: str, migration_id: str) -> None:
    """The guest is paused until it has arrived, or goes on by post-copy."""
    service.force_complete(request, server_id, migration_id)


def _view(request: Request, row: MigrationRow) -> dict[str, Any]:
    names = ["id", "status"]
    for since, more in (("2.59", ["uuid"]), ("2.80", ["user_id", "project_id"])):
        names += more if request.at_least(since) else []
    hosts = migrations.hosts_of(row)
    return {
        **{name: getattr(row, name) for name in names},
        **{f"{name}_bytes": (row.progress or {}).get(name) for name in _BYTES},
        **(hosts if request.context.is_admin else dict.fromkeys(hosts)),
        "server_uuid": row.instance_uuid,
        "created_at": times.micro(row.created_at),
        "updated_at": times.micro(row.updated_at),
    }
