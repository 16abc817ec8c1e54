"""A server's live migration while it is under way: how far it is, and its abort or forced completion."""

from __future__ import annotations

from typing import Any

from nova0.controller.api.compute.views import times
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.compute import instances, preconditions, server_actions
from nova0.controller.conductor import cancellation, instance_actions
from nova0.controller.conductor.kinds import Rule
from nova0.controller.db.compute_tables import MigrationRow
from nova0.controller.errors import BadRequest, Conflict, NotFound
from nova0.controller.hosts import migrations
from nova0.controller.numbers import whole
from nova0.objects.states import MigrationWish, TaskState, VmState

PATH = "/servers/<server_id>/migrations"
_MIGRATING = frozenset({TaskState.MIGRATING})
_BYTES = [f"{what}_{part}" for what in ("memory", "disk") for part in ("total", "processed", "remaining")]


@route("GET", PATH, needs="manager", since="2.23")
def listed(request: Request, server_id: str) -> dict[str, Any]:
    def closure() -> list[MigrationRow]:
        uuid = instances.get(server_id, request.context).uuid
        return [row for row in MigrationRow.where("instance_uuid = ?", uuid) if migrations.is_live_and_under_way(row)]

    return {"migrations": [_view(request, row) for row in request.store.read(closure)]}


@route("GET", f"{PATH}/<migration_id>", needs="admin", since="2.23")
def show(request: Request, server_id: str, migration_id: str) -> dict[str, Any]:
    row = request.store.read(lambda: _find(request, server_id, migration_id))
    if not migrations.is_live_and_under_way(row):
        raise NotFound(f"Migration {migration_id} for server {server_id} is not a live migration in progress.")
    return {"migration": _view(request, row)}


@route("DELETE", f"{PATH}/<migration_id>", needs="manager", since="2.24", success=202)
def abort(request: Request, server_id: str, migration_id: str) -> None:
    def closure() -> None:
        migration = _asked(request, server_id, migration_id, "live_migrate_abort", Rule(task_states=_MIGRATING))
        if migration.status != "running" and not request.at_least("2.65"):
            raise BadRequest(f"Migration {migration_id} is {migration.status}: abort it with microversion 2.65.")
        _wish(request, migration, MigrationWish.ABORT, "live_migration_cancel")
        for operation in server_actions.unfinished(migration.instance_uuid):
            if operation.data.get("migration") != migration.uuid:
                continue
            forced = migration.wish == MigrationWish.FORCE_COMPLETE or (migration.progress or {}).get("by_post_copy")
            if forced and operation.data.get("post_copy"):
                raise Conflict(
                    f"Migration {migration_id} is past its point of no return: it has switched to post-copy."
                )
            if not operation.past_return:
                cancellation.cancel(operation.uuid, "it was aborted")

    request.store.write(closure)


@route("POST", f"{PATH}/<migration_id>/action", action="force_complete", needs="manager", since="2.22", success=202,
       body={"type": "null"})  # fmt: skip
def force_complete(request: Request, server_id: str, migration_id: str) -> None:
    """The guest is paused until it has arrived, or goes on by post-copy."""

    def closure() -> None:
        rule = Rule(vm_states=frozenset({VmState.ACTIVE}), task_states=_MIGRATING)
        migration = _asked(request, server_id, migration_id, "force_complete", rule)
        if migration.status != "running" or migration.wish == MigrationWish.ABORT:
            raise BadRequest(f"Migration {migration_id} is not running, or is being aborted: it can't be forced.")
        _wish(request, migration, MigrationWish.FORCE_COMPLETE, "live_migration_force_complete")

    request.store.write(closure)


def _find(request: Request, server_id: str, migration_id: str) -> MigrationRow:
    uuid = instances.get(server_id, request.context).uuid
    row = MigrationRow.get_or_none(id=whole(migration_id) or 0, instance_uuid=uuid)
    if row is None:
        raise NotFound(f"Migration {migration_id} for server {server_id} could not be found.")
    return row


def _asked(request: Request, server_id: str, migration_id: str, action: str, rule: Rule) -> MigrationRow:
    migration = _find(request, server_id, migration_id)
    preconditions.check(action, rule, instances.get(server_id, request.context), request.context)
    if not migrations.is_live_and_under_way(migration):
        raise BadRequest(
            f"Migration {migration_id} is {migration.status}: this action requires a live migration in progress."
        )
    if migration.status == "post-migrating":
        raise Conflict(f"Migration {migration_id} is past its point of no return: wait for it to finish.")
    return migration


def _wish(request: Request, migration: MigrationRow, wish: MigrationWish, action: str) -> None:
    MigrationRow.change({"uuid": migration.uuid}, wish=wish)
    instance_actions.record_action(action, migration.instance_uuid, request.context, finished=True)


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
