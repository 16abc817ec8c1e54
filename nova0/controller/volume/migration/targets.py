"""The beginning, the decision and the end of a migration. Everything here runs inside a transaction.

The target is a volume of its own, of no project, as in Cinder: so it is counted in its pool, exported and deleted as
any other. At the decision the two rows exchange their places. At the end the target's row is deleted, with whichever
place it has then."""

from __future__ import annotations

from collections.abc import Callable, Iterator

from nova0.controller.conductor.operation import Failed
from nova0.controller.context import RequestContext
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.db.operation_tables import UNFINISHED, OperationRow
from nova0.controller.errors import BadRequest
from nova0.controller.hosts import deferred_calls, zones
from nova0.controller.servers import driver_support
from nova0.controller.volume import attachments, snapshots, types, work
from nova0.controller.volume.encryption import keys
from nova0.controller.volume.migration import holds
from nova0.controller.volume.scheduler import pool_selection, pools
from nova0.controller.volume.tables import NO_PROJECT, VolumeExportRow, VolumeRow
from nova0.objects.errors import NoValidHost
from nova0.objects.states import VmState

RUNS = (VmState.ACTIVE, VmState.PAUSED)
RESTS = (VmState.STOPPED, VmState.SHELVED, VmState.SHELVED_OFFLOADED)
LEAP = 1 << 20  # generations: a store that is restored from before the decision is told Stale by the new place


def begin(
    row: VolumeRow,
    context: RequestContext,
    is_alive: Callable[[str], bool],
    *,
    to: str | None = None,
    type_id: str | None = None,
    status: str | None = None,
    prefers: str | None = None,
) -> VolumeRow:
    """`to`: HOST[@POOL[#POOL]]; None: where the scheduler says, in its zone or those of its type. `type_id`: that which
    it has afterwards. `status`: that which it shows meanwhile. Returns the target. Raises BadRequest."""
    work.refuse_if_lun(row, "migration", "Every host can reach it.")
    work.require(row, "migrate", "available", "in-use")
    work.refuse_while_copied(row)
    kept = snapshots.of_volume(row.id)
    for snapshot in kept:
        work.require(snapshot, "migrate with its volume", "available")
        work.refuse_while_copied(snapshot)
    if busy := work.under_way(row.id):
        raise BadRequest(f"Invalid volume: Volume {row.id} is busy with {busy[0].kind}. Retry when that has finished.")
    mirrored_by = _running_server(row)
    kind = types.of(type_id or row.type_id)
    wanted = VolumeRow(project_id=row.project_id, type_id=kind.id, zone="" if to or types.zones(kind) else row.zone)
    wanted.size_gb = row.size_gb + sum(one.size_gb for one in kept)
    conditions = list(_conditions(row, to, is_alive, is_mirrored=bool(mirrored_by)))
    try:
        host, backend = pool_selection.choose(wanted, is_alive, also=conditions, preferred_host=prefers)
    except NoValidHost as error:
        raise BadRequest(f"Volume {row.id} can't be migrated. {error.message}") from None
    target = VolumeRow.create(
        project_id=NO_PROJECT,
        user_id=context.user_id,
        name=f"migration of {row.id}",
        size_gb=row.size_gb,
        type_id=wanted.type_id,
        zone=zones.zone_of(host),
        host=host,
        backend=backend,
        key_id=keys.share(row.key_id),
        migration_status=f"target:{row.id}",
    )
    work.change(row, migration_status="migrating", status=status or row.status)
    work.begin(holds.KIND, row, context, target=target.id, mirrored_by=mirrored_by, retype=type_id is not None)
    return target


def _conditions(
    row: VolumeRow, to: str | None, is_alive: Callable[[str], bool], *, is_mirrored: bool
) -> Iterator[pool_selection.Condition]:
    known = pools.everything(is_alive)
    own = next((view for view in known if (view.host, view.pool.backend) == (row.host, row.backend)), None)
    if own is None or not own.alive:
        raise BadRequest(
            f"Invalid volume: the pool of volume {row.id} is not up: ask an admin to check `nova0 agents`."
        )
    if to:
        named = [view.name for view in known if to in (view.host, view.service, view.name)]
        if not named:
            raise BadRequest(f"Invalid host: No available service named {to}: see `openstack volume service list`.")
        if named == [own.name]:
            raise BadRequest("Invalid host: Destination host must be different than the current host.")
        yield lambda view: view.name in named, "none is the requested destination"
    yield (
        lambda view: view.name != own.name,
        "none differs from the current pool: ask an admin to add one to volume_backends",
    )
    if is_mirrored:  # QEMU cannot see or make holes in a thin logical volume, so its mirror writes every block.
        yield (
            lambda view: "lvm" not in (own.pool.driver, view.pool.driver) or view.pool.free_gb > row.size_gb,
            f"none has the {row.size_gb} GiB free that a mirror to or from LVM takes: stop the server first",
        )
    if own.pool.driver != "fake":
        yield lambda view: view.pool.driver != "fake", "none stores data: the fake backend is only simulated"


def _running_server(row: VolumeRow) -> str | None:
    """That whose guest is to mirror it. What a client has noted through the Block Storage API writes nothing."""
    its = [one for one in attachments.of_volume(row.id) if attachments.is_a_guests(one)]
    if not its:
        return None
    if row.multiattach:
        raise BadRequest(f"Invalid volume: Volume {row.id} is multiattach and in use: detach it to migrate it.")
    if len(its) > 1:
        raise BadRequest(f"Invalid volume: Volume {row.id} has several containers: detach all but one to migrate it.")
    server = InstanceRow.known("uuid", its[0].server_id)
    busy = server.vm_state in RESTS and OperationRow.where(f"subject = ? AND state IN {UNFINISHED}", server.uuid)
    if server.vm_state not in (*RUNS, *RESTS) or server.task_state or busy or its[0].status != "attached":
        raise BadRequest(
            f"Invalid volume: Volume {row.id} is attached to server {server.uuid}, which is "
            f"{server.task_state or ('busy' if busy else server.vm_state)}: wait, or stop that server."
        )
    if server.vm_state in RUNS and its[0].read_only:
        raise BadRequest(f"Invalid volume: Volume {row.id} is read-only: stop server {server.uuid} to migrate it.")
    if server.vm_state in RUNS and not driver_support.mirrors_volumes(server):
        unpause = "unpause and " * (server.vm_state == VmState.PAUSED)
        raise BadRequest(
            f"Invalid volume: Volume {row.id} cannot be migrated while server {server.uuid} runs, because its driver "
            f"cannot mirror volumes. First {unpause}stop the server with `nova0 stop {server.uuid}`, and start it "
            "after the migration."
        )
    return server.uuid if server.vm_state in RUNS else None


def depending_on(host: str) -> str | None:
    """Return the ID of a volume whose migration still needs this host, or None.

    A migration needs both hosts until the decision, and the new host until the old copy is deleted."""
    for copy in VolumeRow.where("project_id = ? AND status IN ('creating', 'deleting')", NO_PROJECT):
        volume = VolumeRow.one("id", (copy.migration_status or "").removeprefix("target:"))
        if volume is None or volume.migration_status == "error":
            continue
        if volume.host == host or (copy.host == host and copy.status == "creating"):
            return volume.id
    return None


def show_progress(target_id: str, stage: str, percent: int) -> None:
    """In the target's metadata."""
    if target := VolumeRow.one("id", target_id):
        properties = {"stage": stage, "progress": f"{percent}%"}
        if target.properties != properties:
            work.change(target, properties=properties)


def decide(volume_id: str, target_id: str) -> None:
    """The target is whole, and nobody writes to either: from now on it is the volume. Raises Failed."""
    row, target = VolumeRow.one("id", volume_id), VolumeRow.one("id", target_id)
    if row is None or target is None or (row.migration_status, target.status) != ("migrating", "creating"):
        raise Failed("The volume or its copy in the destination pool was deleted or lost during the migration.")
    generation = max(row.generation, target.generation) + LEAP
    there, here = ({"host": one.host, "backend": one.backend, "zone": one.zone, "name_id": one.id_in_pool,
                    "type_id": one.type_id, "generation": generation} for one in (target, row))  # fmt: skip
    multiattach = types.is_multiattach(types.of(target.type_id))
    work.change(row, **there, multiattach=multiattach, migration_status="completing")
    work.change(target, **here)
    VolumeExportRow.update(volume_id=row.id).where(VolumeExportRow.volume_id == target.id).execute()
    deferred_calls.enqueue_exports(row.id)


def end(operation: OperationRow) -> None:
    """However it went."""
    row, target = VolumeRow.one("id", operation.subject), VolumeRow.one("id", operation.data["target"])
    if row:
        status = attachments.resting_status(row.id) if row.status in ("maintenance", "retyping") else row.status
        work.change(row, status=status, migration_status="success" if row.migration_status == "completing" else "error")
    if target and target.status != "deleting":
        work.change(target, status="deleting")
        moved = row.id if row and row.migration_status == "success" else None
        work.follow_with(operation, "volume.delete", target.id, of_migration=True, old_place_of=moved)
