"""Asking something of a server that exists: state checked and changed, and the work recorded, in one transaction.

All functions run inside a transaction of `Store.write`.
"""

from __future__ import annotations

from typing import Any

from nova0.controller.auth import expiry
from nova0.controller.conductor import instance_actions, kinds
from nova0.controller.conductor.kinds import ANY, Kind, Task
from nova0.controller.context import RequestContext
from nova0.controller.db.base_table import new_id, now
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.db.operation_tables import UNFINISHED, OperationRow
from nova0.controller.errors import BadRequest, Conflict, Forbidden
from nova0.controller.hooks import Hook
from nova0.controller.quota import check as quota
from nova0.controller.servers import driver_support, instances, preconditions
from nova0.objects import instant, server_properties
from nova0.objects.instance import REPLICATED_PROPERTY, is_replicated
from nova0.objects.states import VmState

# It receives the operation's kind, the task's name and the server's ID, and raises Conflict to refuse the task.
BEFORE_TASK: Hook[[str, str, str], None] = Hook("before_server_task")

MOST_QUEUED = 64  # operations on one server


def begin(name: str, uuid: str, context: RequestContext, body: Any = None) -> OperationRow | None:
    """The server action `name` with its checked body: see `begin_task`."""
    kind, action = kinds.server_actions()[name]
    kept = {name: body[name] for name in action.keeps if name in body}
    return begin_task(kind, action.task_of(body), uuid, context, body, kept)


def begin_task(
    kind: str, task: Task, uuid: str, context: RequestContext, body: Any = None, data: dict[str, Any] | None = None
) -> OperationRow | None:
    """Record an operation; None where it is under way already. Raises NotFound, Conflict, BadRequest, Forbidden."""
    row = instances.get(uuid, context, in_cell=kind in ("delete", "cell_move"))
    preconditions.check(task.name, task.allowed, row, context)
    is_repeated = task.again and row.task_state == task.state and row.vm_state != VmState.ERROR
    if is_repeated and not kinds.known()[kind].replaces_earlier(row, body):
        return None
    if row.vm_state == VmState.ERROR and task.allowed.vm_states is not ANY and (state := held_state(row)):
        raise Conflict(
            f"Instance {uuid} is in ERROR, but its guest is {state}. Run `openstack server set --state active "
            f"{uuid}` to restore that state."
        )
    if task.state is None and len(unfinished(uuid)) >= MOST_QUEUED:
        raise Conflict(f"Instance {uuid} has {MOST_QUEUED} operations waiting. Retry when they have finished.")
    driver_support.require_for(row, kind)
    BEFORE_TASK.each(kind, task.name, uuid)
    if task.service_version:
        preconditions.all_hosts_have(task.service_version, f"'{task.name}'")
    if task.quota:
        quota.more(row.project_id, row.user_id, task.quota)
    accepted = kinds.known()[kind].accept(row, context, body)
    _touch(row, task_state=task.state)
    data = task.data | accepted | (data or {}) | {"task_state": task.state}
    return instance_actions.begin(kind, uuid, context, data, supersedes=task.supersedes)


def unfinished(uuid: str) -> list[OperationRow]:
    return list(OperationRow.select().where(OperationRow.subject == uuid, OperationRow.state.in_(UNFINISHED)))


def held_state(row: InstanceRow) -> VmState | None:
    """The state that a server is in by what it has (a rescue disk, a shelved image, a way back), whatever its power.
    Only the operation that ends that state leads out of it."""
    if row.shelved_image_id or row.shown_spec.shelved:
        return VmState.SHELVED if row.host else VmState.SHELVED_OFFLOADED
    if row.shown_spec.rescue and row.host:
        return VmState.RESCUED
    return VmState.RESIZED if instances.unconfirmed_migration(row.uuid) else None


def system_context(row: InstanceRow) -> RequestContext:
    """For what the cloud does by itself: no lock stops that."""
    roles = frozenset({"admin"})
    return RequestContext(request_id=f"req-{new_id()}", user_id=row.user_id, project_id=row.project_id, roles=roles)


def lock(uuid: str, context: RequestContext, reason: str | None) -> None:
    """A locked server's owner may ask again: nothing changes. An admin's lock replaces the owner's."""
    row = instances.get(uuid, context)
    owner = context.project_id == row.project_id
    if row.locked_by and owner:
        return
    _touch(row, locked_by="owner" if owner else "admin", locked_reason=reason)
    instance_actions.record_action("lock", uuid, context, finished=True)


def unlock(uuid: str, context: RequestContext) -> None:
    """An admin's lock only an admin opens."""
    row = instances.get(uuid, context)
    if row.locked_by == "admin" and not context.is_admin:
        raise Forbidden("Policy doesn't allow os_compute_api:os-lock-server:unlock:unlock_override to be performed.")
    _touch(row, locked_by=None, locked_reason=None)
    instance_actions.record_action("unlock", uuid, context, finished=True)


def reset_state(uuid: str, context: RequestContext, vm_state: VmState) -> None:
    """An admin's word for where a server rests; "active" is its `held_state` where it has one. Raises Conflict in
    the middle of what changes its disks or its place, which ends by itself."""
    row = instances.get(uuid, context)
    for operation in unfinished(uuid):
        if kinds.known().get(operation.kind, Kind).undo:
            raise Conflict(
                f"Cannot reset the state of instance {uuid} during its {operation.kind}: wait, or delete it."
            )
    if vm_state == VmState.ACTIVE:
        vm_state = held_state(row) or vm_state
    _touch(row, vm_state=vm_state, task_state=None)
    instance_actions.record_action("resetState", uuid, context, finished=True)


def check_metadata(metadata: dict[str, str], before: dict[str, str]) -> None:
    """Raise BadRequest if a property that nova0 interprets has a new and invalid value."""
    expiry.check_of_server(metadata, before)
    try:
        server_properties.check(dict(metadata.items() - before.items()))
    except ValueError as error:
        raise BadRequest(f"metadata: {error}.") from None


def set_metadata(uuid: str, context: RequestContext, metadata: dict[str, str]) -> None:
    row = instances.get(uuid, context)
    preconditions.check("update metadata of", preconditions.UPDATE_METADATA, row, context)
    check_metadata(metadata, row.metadata)
    if instant.is_spare(metadata) and not instant.is_spare(row.metadata):
        raise BadRequest(f"{instant.SERVER_PROPERTY}={instant.SPARE} can be set only when a server is created.")
    if is_replicated(metadata) and not is_replicated(row.metadata):
        raise BadRequest(f"{REPLICATED_PROPERTY} needs the server's disks to move: run `nova0 replicate {uuid}`.")
    _touch(row, metadata=metadata)


def _touch(row: InstanceRow, **columns: Any) -> None:
    InstanceRow.change({"uuid": row.uuid}, updated_at=now(), **columns)
