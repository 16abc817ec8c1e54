"""Shows, aborts or completes a live migration that is in progress."""

from __future__ import annotations

from nova0.controller.caller import Caller, service_call, transactional
from nova0.controller.compute import migrations
from nova0.controller.compute.operations.live_migrate import LiveMigrate
from nova0.controller.conductor import cancellation, instance_actions
from nova0.controller.conductor.kinds import Rule
from nova0.controller.db.compute_tables import MigrationRow
from nova0.controller.errors import BadRequest, Conflict, NotFound
from nova0.controller.numbers import whole
from nova0.controller.servers import instances, preconditions, server_actions
from nova0.objects.states import MigrationWish, TaskState, VmState

_MIGRATING = frozenset({TaskState.MIGRATING})


@service_call("compute GET /servers/{id}/migrations", needs="manager", resource="migration")
def in_progress(caller: Caller, server_id: str) -> list[MigrationRow]:
    def closure() -> list[MigrationRow]:
        uuid = instances.get(server_id, caller.context).uuid
        return [row for row in MigrationRow.where("instance_uuid = ?", uuid) if migrations.is_live_and_under_way(row)]

    return caller.store.read(closure)


@service_call("compute GET /servers/{id}/migrations/{id}", needs="admin", resource="migration")
def get(caller: Caller, server_id: str, migration_id: str) -> MigrationRow:
    row = caller.store.read(lambda: _find(caller, server_id, migration_id))
    if not migrations.is_live_and_under_way(row):
        raise NotFound(f"Migration {migration_id} for server {server_id} is not a live migration in progress.")
    return row


@service_call("compute DELETE /servers/{id}/migrations/{id}", needs="manager", resource="migration")
@transactional
def abort(caller: Caller, server_id: str, migration_id: str, *, also_queued: bool = True) -> None:
    migration = _controllable(caller, server_id, migration_id, "live_migrate_abort", Rule(task_states=_MIGRATING))
    if migration.status != "running" and not also_queued:
        raise BadRequest(f"Migration {migration_id} is {migration.status}: abort it with microversion 2.65.")
    _record_request(caller, migration, MigrationWish.ABORT, "live_migration_cancel")
    for operation in server_actions.unfinished(migration.instance_uuid):
        state = LiveMigrate.state_of(operation) if operation.kind == LiveMigrate.kind else None
        if state is None or state.migration_id != migration.uuid:
            continue
        forced = migration.wish == MigrationWish.FORCE_COMPLETE or (migration.progress or {}).get("by_post_copy")
        if forced and state.post_copy:
            raise Conflict(f"Migration {migration_id} is past its point of no return: it has switched to post-copy.")
        if not operation.past_return:
            cancellation.cancel(operation.uuid, "it was aborted")


@service_call("compute POST /servers/{id}/migrations/{id}/action force_complete", needs="manager", resource="migration")
@transactional
def force_complete(caller: Caller, server_id: str, migration_id: str) -> None:
    rule = Rule(vm_states=frozenset({VmState.ACTIVE}), task_states=_MIGRATING)
    migration = _controllable(caller, server_id, migration_id, "force_complete", rule)
    if migration.status != "running" or migration.wish == MigrationWish.ABORT:
        raise BadRequest(f"Migration {migration_id} is not running, or is being aborted: it can't be forced.")
    _record_request(caller, migration, MigrationWish.FORCE_COMPLETE, "live_migration_force_complete")


def _find(caller: Caller, server_id: str, migration_id: str) -> MigrationRow:
    uuid = instances.get(server_id, caller.context).uuid
    row = MigrationRow.get_or_none(id=whole(migration_id) or 0, instance_uuid=uuid)
    if row is None:
        raise NotFound(f"Migration {migration_id} for server {server_id} could not be found.")
    return row


def _controllable(caller: Caller, server_id: str, migration_id: str, action: str, rule: Rule) -> MigrationRow:
    migration = _find(caller, server_id, migration_id)
    preconditions.check(action, rule, instances.get(server_id, caller.context), caller.context)
    if not migrations.is_live_and_under_way(migration):
        raise BadRequest(
            f"Migration {migration_id} is {migration.status}: this action requires a live migration in progress."
        )
    if migration.status == "post-migrating":
        raise Conflict(f"Migration {migration_id} is past its point of no return: wait for it to finish.")
    return migration


def _record_request(caller: Caller, migration: MigrationRow, wish: MigrationWish, action: str) -> None:
    MigrationRow.change({"uuid": migration.uuid}, wish=wish)
    instance_actions.record_action(action, migration.instance_uuid, caller.context, finished=True)
