"""Starts, lists and cancels workflows."""

from __future__ import annotations

from itertools import chain
from typing import Any

import msgspec

from nova0.controller import hooks, ownership
from nova0.controller.caller import Caller, service_call, transactional
from nova0.controller.cells.child import projects as cell_projects
from nova0.controller.compute import applications, create, server_snapshots
from nova0.controller.compute.hosts import compute_services
from nova0.controller.compute.operations.restore_snapshot import RESTORE
from nova0.controller.conductor import cancellation, kinds
from nova0.controller.conductor.workflow import SUBJECT_KIND, Workflow
from nova0.controller.db.base_table import new_id
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.db.identity_tables import ProjectRow, UserRow
from nova0.controller.db.operation_tables import UNFINISHED, OperationRow
from nova0.controller.errors import BadRequest, Conflict, NotFound
from nova0.controller.hooks import Hook
from nova0.controller.hosts import aggregates
from nova0.controller.identity import attributes, class_list
from nova0.controller.identity.class_list import CLASS, Student
from nova0.controller.identity.credentials import Vault
from nova0.controller.identity.rows import get_row
from nova0.controller.image import boot_image, catalogue
from nova0.controller.image.service import distributions
from nova0.controller.servers import instances, preconditions, server_actions
from nova0.controller.volume.scheduler import pools
from nova0.controller.volume.type_tables import VolumeServiceRow
from nova0.controller.workflows.cache_images import CacheImages, CacheState
from nova0.controller.workflows.copy_server import CopyServer
from nova0.controller.workflows.create_class import ClassState, CreateClass, find_account
from nova0.controller.workflows.drain import Drain, DrainState
from nova0.controller.workflows.launch_class import LaunchClass, LaunchState
from nova0.controller.workflows.migrate_server import MigrateServer, MigrationState
from nova0.controller.workflows.purge import Empty, Purge, PurgeState, Reset
from nova0.controller.workflows.replicate_server import ReplicateServer
from nova0.controller.workflows.update_application import (
    CRASHED,
    Options,
    UpdateApplication,
    UpdateState,
    check_image,
    check_server,
)
from nova0.objects.cell import MAX_SENTENCE, Inventory, PurgeProgress

DRAIN_REASON = "nova0 drain"
MAX_LISTED = 200
IS_GROUP_CLASS: Hook[[str], bool] = Hook("is_group_class")
RELEASE_CLASS: Hook[[str], list[str]] = Hook(
    "release_class"
)  # It stops a class from growing, and returns its projects.


@service_call("compute GET /operations", needs="reader", resource="operation")
def recent(caller: Caller, *, running: bool = False) -> list[OperationRow]:
    """Return the newest workflows that the caller may see."""
    query = _visible(caller).order_by(OperationRow.id.desc()).limit(MAX_LISTED)
    return caller.store.read(lambda: list(query.where(OperationRow.state.in_(UNFINISHED)) if running else query))


@service_call("compute GET /operations/{id}", needs="reader", resource="operation")
def get(caller: Caller, id: str) -> OperationRow:
    row: OperationRow | None = caller.store.read(lambda: _visible(caller).where(OperationRow.uuid == id).first())
    if row is None:
        raise NotFound.of("Operation", id)
    return row


@service_call("compute POST /operations/{id}/cancel", needs="member", resource="operation")
def cancel(caller: Caller, id: str) -> None:
    get(caller, id)
    caller.store.write(lambda: cancellation.cancel(id, "the operation was cancelled"))


@service_call("compute POST /operations/drain", needs="admin", resource="host")
@transactional
def drain(caller: Caller, host: str, *, restart: bool = False) -> OperationRow:
    """Disable the host and its pools, and start to empty it. Return the same drain if it is already running."""
    row, is_alive = compute_services.host_of_binary(host, "nova-compute"), caller.services.hosts.is_alive
    if row.forced_down or not is_alive(host):
        raise Conflict(f"{host} is down or fenced: start it, or if it is dead see `nova0 evacuate-host --help`")
    if not row.disabled:
        compute_services.set_status(row, disabled=True, reason=DRAIN_REASON, forced_down=None)
    for pool in pools.everything(is_alive):
        if pool.host == host and not pool.disabled:
            VolumeServiceRow.put(name=pool.service, disabled_reason=DRAIN_REASON)
    for running in _unfinished(f"host:{host}"):
        if Drain.state_of(running).restart == restart and not running.cancel:
            return running
    return Drain.record(caller.context, f"host:{host}", DrainState(label=host, restart=restart))


@service_call("compute POST /operations/migrate-server", needs="admin", resource="server")
@transactional
def migrate_server(caller: Caller, server_id: str, *, host: str | None = None, cold: bool = False) -> OperationRow:
    """Start to migrate a server and its local volumes to one host."""
    server, subject = instances.get(server_id, caller.context, in_cell=True), f"migrate:{server_id}"
    if server.cell or not server.host:
        raise Conflict(f"{server.name} cannot be moved with its volumes, because it is in a cell or has no host.")
    _running(None, subject)
    state = MigrationState(label=server.name, server_id=server.uuid, host=host, cold=cold)
    return MigrateServer.record(caller.context, subject, state)


@service_call("compute POST /os-aggregates/{id}/images", needs="admin", resource="aggregate")
@transactional
def cache_images(caller: Caller, aggregate_id: str, image_ids: list[str]) -> OperationRow:
    """Start to download active images to the hosts that are now in the aggregate."""
    aggregate = aggregates.get(aggregate_id)
    if len(set(image_ids)) < len(image_ids):
        raise BadRequest("Duplicate images in request.")
    readable_ids = []
    for image_id in image_ids:
        if (image := catalogue.ref(image_id)) is None:
            raise BadRequest(f"Image {image_id} could not be found or is not active. Nothing was cached.")
        readable_ids += [part.id for part in image.parts()]
    hosts = sorted(aggregate.hosts)
    state = CacheState(
        label=aggregate.name,
        stage="downloading",
        total=len(hosts),
        hosts=hosts,
        image_ids=image_ids,
        readable_ids=readable_ids,
    )
    return CacheImages.record(caller.context, f"aggregate:{aggregate.uuid}", state)


@service_call("compute POST /operations/copy-server", needs="member", resource="server")
@transactional
def copy_server(caller: Caller, server_id: str, name: str, *, with_volumes: bool = True) -> OperationRow:
    """Start to copy a server within its project. A root volume is copied even without `with_volumes`."""
    source = instances.get(server_id, caller.context, in_cell=True)
    if source.cell:
        raise Conflict(f"{source.name} is in the cell {source.cell}, and servers in cells cannot be copied.")
    if source.project_id != caller.project_id:
        raise Conflict(f"{source.name} belongs to another project. Sign in to that project to copy it.")
    return CopyServer.start(caller.context, source, name, with_volumes=with_volumes)


@service_call("compute POST /operations/replicate-server", needs="member", resource="server")
@transactional
def replicate_server(caller: Caller, server_id: str, *, replicated: bool = True, restart: bool = False) -> OperationRow:
    """Start to move a server's disks into the replicated storage, or out of it. Return the same one if it runs."""
    server = instances.get(server_id, caller.context, in_cell=True)
    if server.cell:
        raise Conflict(f"{server.name} is in the cell {server.cell}, and servers in cells cannot be converted.")
    if server.project_id != caller.project_id:
        raise Conflict(f"{server.name} belongs to another project. Sign in to that project to convert it.")
    subject = f"replicate:{server.uuid}"
    is_same = any(ReplicateServer.state_of(one).is_wanted == replicated for one in _unfinished(subject))
    return _running(ReplicateServer if is_same else None, subject) or ReplicateServer.begin(
        caller, server, is_wanted=replicated, may_stop=restart
    )


@service_call("compute POST /operations/update-application", needs="member", resource="server")
def update_application(
    caller: Caller,
    server_id: str,
    *,
    image_id: str = "",
    reference: str = "",
    username: str = "",
    password: str = "",
    **chosen: Any,
) -> OperationRow:
    """Start to update an OCI container to an image, or else to a new pull of `reference` or of the container's tag."""
    if image_id and (reference or username or password):
        raise BadRequest("image_id: an existing image needs no reference, username or password.")
    options, subject = Options(**chosen), f"update:{server_id}"

    def checked_server() -> InstanceRow:
        server = applications.get(server_id, caller.context)
        if server.project_id != caller.project_id:
            raise Conflict(f"{server.name} belongs to another project. Sign in to that project to update it.")
        _running(None, subject)
        check_server(server, caller.context, options)
        if image_id and options.healthy:
            check_image(server, boot_image.ref(image_id, caller.context).properties, options)
        return server

    server, pull = caller.store.read(checked_server), ""
    if not image_id:
        source = applications.reference_of(server, reference).url
        image_id, operation = distributions.pull(caller, source, username, password)
        pull = operation.uuid
    state = UpdateState(
        label=server.name,
        stage="pulling" if pull else "",
        server_id=server.uuid,
        image_id=image_id,
        options=options,
        roles=sorted(caller.context.roles),
        pull=pull,
    )

    def record() -> OperationRow:
        _running(None, subject)
        return UpdateApplication.record(caller.context, subject, state)

    return caller.store.write(record)


@service_call("compute POST /operations/roll-back-application", needs="member", resource="server")
@transactional
def roll_back_application(caller: Caller, operation_id: str) -> OperationRow:
    """Start to restore the snapshot of a failed update, and to verify the previous version with the same options."""
    row = _visible(caller).where(OperationRow.uuid == operation_id).first()
    if row is None or row.kind != UpdateApplication.kind:
        raise NotFound.of("Update", operation_id)
    _running(None, row.subject)
    if (failed := UpdateApplication.state_of(row)).outcome != CRASHED:
        raise Conflict(f"This update of {failed.label} left no failed version. Restore a snapshot instead.")
    server = applications.get(failed.server_id, caller.context)
    if server.project_id != caller.project_id:
        raise Conflict(f"{server.name} belongs to another project. Sign in to that project to roll it back.")
    server_snapshots.get(server.uuid, failed.snapshot_id)
    preconditions.check("roll back", RESTORE.allowed, server, caller.context)
    state = UpdateState(
        label=server.name,
        stage="rolling back",
        server_id=server.uuid,
        image_id=failed.image_id,
        options=failed.options,
        roles=sorted(caller.context.roles),
        snapshot_id=failed.snapshot_id,
        snapshot_name=failed.snapshot_name,
        outcome=CRASHED,
        problem=f"The update of {server.name} has failed",
        is_rollback=True,
    )
    return UpdateApplication.record(caller.context, row.subject, state)


@service_call("compute GET /inventory", needs="admin", resource="project")
def inventory(caller: Caller, *, project_id: str | None = None, class_name: str | None = None) -> Inventory:
    """Return what a purge or a reset would delete, and what prevents that."""
    hooks.load(caller.store)
    _, state = caller.store.read(lambda: _target(caller, project_id, class_name))
    return ownership.inventory(caller.services, state.project_ids)


@service_call("compute POST /operations/purge", needs="admin", resource="project")
def purge(caller: Caller, *, project_id: str | None = None, class_name: str | None = None) -> OperationRow:
    """Start to delete a project or a class with all of its resources."""

    def target() -> tuple[str, PurgeState]:
        subject, state = _target(caller, project_id, class_name)
        if caller.context.project_id in state.project_ids or caller.context.user_id in state.user_ids:
            raise Conflict("You cannot purge the project or the user that you are signed in with. Nothing was deleted.")
        for id in state.project_ids:
            project = ProjectRow.known("id", id)
            attributes.check_deletable(project, "project")
            if ProjectRow.where("parent_id = ? LIMIT 1", id):
                raise Conflict(f"The project {project.name} has subprojects: delete them first. Nothing was deleted.")
        return subject, state

    hooks.load(caller.store)
    return _start_deletion(caller, Purge, *caller.store.read(target))


@service_call("compute POST /operations/reset", needs="admin", resource="project")
def reset(caller: Caller, *, project_id: str | None = None, class_name: str | None = None) -> OperationRow:
    """Start to delete the resources of a project or a class. The accounts and quotas remain."""
    hooks.load(caller.store)
    return _start_deletion(caller, Reset, *caller.store.read(lambda: _target(caller, project_id, class_name)))


def empty_for_parent(caller: Caller, purge_id: str, project_ids: list[str]) -> PurgeProgress:
    """Start this cell's part of the parent's purge or reset, unless it has started, and return its progress."""
    subject = f"parent:{purge_id}"
    state = PurgeState(label="projects of the parent", project_ids=cell_projects.of_parent(caller, project_ids))
    started = caller.store.read(lambda: OperationRow.where("subject = ?", subject))
    row = (
        started[0]
        if started
        else caller.store.write(lambda: _running(Empty, subject) or Empty.record(caller.context, subject, state))
    )
    if row.state in (*UNFINISHED, "done"):
        return PurgeProgress(is_finished=row.state == "done")
    return PurgeProgress(is_finished=True, error=(row.error or row.state)[:MAX_SENTENCE])


def _start_deletion(caller: Caller, kind: type[Empty], subject: str, state: PurgeState) -> OperationRow:
    if running := caller.store.read(lambda: _running(kind, subject)):
        return running
    if obstacles := ownership.inventory(caller.services, state.project_ids).obstacles:
        raise Conflict(
            f"The resources of {state.label} cannot be deleted: {'; '.join(obstacles)}. Nothing was deleted."
        )

    def record() -> OperationRow:
        joined = RELEASE_CLASS.each(state.label) if kind is Purge and subject.startswith("class:") else []
        project_ids = list(dict.fromkeys(chain(state.project_ids, *joined)))  # A student may have signed in meanwhile.
        return kind.record(caller.context, subject, msgspec.structs.replace(state, project_ids=project_ids))

    return caller.store.write(lambda: _running(kind, subject) or record())


@service_call("compute POST /operations/create-class", needs="admin", resource="class")
def create_class(caller: Caller, name: str, students: list[Student]) -> OperationRow:
    """Start to create or update the accounts of a class. Existing users keep their passwords."""
    try:
        class_list.check(name, students)
    except ValueError as error:
        raise BadRequest(f"{error}. Nothing was created.") from None
    secret = Vault(caller.services.state_dir).sealed(msgspec.json.encode(students).decode())

    def record() -> OperationRow:
        _running(None, f"class:{name}")
        for one in students:
            find_account(ProjectRow, one.project, name)
            if not find_account(UserRow, one.user, name) and not one.password:
                raise BadRequest(f"password: the new user {one.user} needs one. Nothing was created.")
        state = ClassState(label=name, total=len(students), secret=secret)
        return CreateClass.record(caller.context, f"class:{name}", state)

    return caller.store.write(record)


@service_call("compute POST /operations/launch-class", needs="admin", resource="class")
def launch_class(caller: Caller, name: str, wanted: create.Wanted) -> OperationRow:
    """Start to create a server in each project of a class that has no server of that name."""
    if any(one["source_type"] == "volume" for one in wanted.devices):
        raise BadRequest("block_device_mapping_v2: an existing volume cannot be attached to every student's server.")
    hooks.load(caller.store)
    secret = Vault(caller.services.state_dir).sealed(msgspec.json.encode(wanted).decode())

    def record() -> OperationRow:
        subject, target = _target(caller, None, name)
        _running(None, subject)
        if not target.project_ids:
            raise Conflict(f"Class {name} has no projects yet. The members of a group get theirs when they sign in.")
        flavor = create.flavor_for(caller.context, wanted.flavor_id)
        if wanted.image_id:
            create.check_fit(flavor, boot_image.ref(wanted.image_id, caller.context))
        server_actions.check_metadata(wanted.metadata, {})
        projects = sorted(((id, ProjectRow.known("id", id).name) for id in target.project_ids), key=lambda one: one[1])
        ids = [new_id() for _ in projects]
        state = LaunchState(label=name, total=len(projects), secret=secret, projects=projects, server_ids=ids)
        return LaunchClass.record(caller.context, subject, state)

    return caller.store.write(record)


def _visible(caller: Caller) -> Any:
    query = OperationRow.select().where(OperationRow.subject_kind == SUBJECT_KIND)
    if caller.context.is_admin:
        return query
    shown = [name for name, kind in kinds.known().items() if issubclass(kind, Workflow) and not kind.admin_only]
    is_own = OperationRow.user_id == caller.context.user_id
    return query.where(OperationRow.kind.in_(shown) | is_own, OperationRow.project_id == caller.project_id)


def _unfinished(subject: str) -> list[OperationRow]:
    return OperationRow.where(f"subject = ? AND state IN {UNFINISHED}", subject)


def _running(kind: type[Workflow[Any]] | None, subject: str) -> OperationRow | None:
    """Return the subject's unfinished workflow of this kind. Raise Conflict if another kind is running."""
    for row in _unfinished(subject):
        if kind is None or row.kind != kind.kind:
            raise Conflict(f"The operation {row.kind} is still running: see `nova0 operation wait {row.uuid}`.")
        return row
    return None


def _target(caller: Caller, project_id: str | None, class_name: str | None) -> tuple[str, PurgeState]:
    if project_id and not class_name:
        project = get_row(ProjectRow, project_id, "project")
        return f"project:{project.id}", PurgeState(label=project.name, project_ids=[project.id])
    if project_id or not class_name:
        raise BadRequest("Specify either project_id or class.")
    tables: tuple[Any, ...] = (ProjectRow, UserRow)
    project_ids, user_ids = (
        [row.id for row in table.where("domain_id = 'default'") if row.extra.get(CLASS) == class_name]
        for table in tables
    )
    if not project_ids and not user_ids and not any(IS_GROUP_CLASS.each(class_name)):
        raise NotFound.of("Class", class_name)
    return f"class:{class_name}", PurgeState(label=class_name, project_ids=project_ids, user_ids=user_ids)
