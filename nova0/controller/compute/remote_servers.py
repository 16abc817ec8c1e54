"""Writes the rows of servers that are in a cell or come from a parent. Call these functions inside a transaction.

The cells package decides what a cell may change. Only this module changes server rows for it.
"""

from __future__ import annotations

from typing import Any

from msgspec.structs import replace

from nova0.controller.conductor import instance_actions
from nova0.controller.conductor.operation import record_fault, set_instance
from nova0.controller.context import RequestContext
from nova0.controller.db.base_table import new_id, now
from nova0.controller.db.compute_tables import InstanceRow, PastInstanceRow, spec_columns
from nova0.controller.db.store import steady_now
from nova0.controller.quota import check as quota
from nova0.controller.servers import instances, preconditions
from nova0.controller.servers.server_actions import system_context
from nova0.objects.cell import ServerReport
from nova0.objects.fields import STRIDE
from nova0.objects.flavor import Flavor
from nova0.objects.image import ImageRef
from nova0.objects.server_spec import ServerSpec
from nova0.objects.states import PowerState, TaskState, VmState

_NOT_RUNNING = (VmState.STOPPED, VmState.PAUSED, VmState.SUSPENDED, VmState.SHELVED, VmState.SHELVED_OFFLOADED)


def release_id(server_id: str) -> dict[str, int]:
    """Give the record of a deleted server another ID, and return the generations at which the new server continues.

    Call it inside a transaction. The record stays for usage reports, and the action history stays with the ID.
    """
    generation = cell_generation = 0
    if row := InstanceRow.one("uuid", server_id):
        InstanceRow.change({"uuid": server_id}, metadata={}, tags=[])  # Their join tables refer to the ID.
        InstanceRow.change({"uuid": server_id}, uuid=new_id())
        generation, cell_generation = row.generation, row.cell_generation
    if past := PastInstanceRow.one("uuid", server_id):
        PastInstanceRow.change({"uuid": server_id}, uuid=new_id())
        generation = max(generation, past.generation)
    return {"generation": (generation // STRIDE + 1) * STRIDE if generation else 1, "cell_generation": cell_generation}


def continue_generations(server_id: str, generations: dict[str, int]) -> None:
    """Give a new server the generations that `release_id` has returned for its ID."""
    InstanceRow.change({"uuid": server_id}, **generations)


def assign(server_id: str, cell: str, *, is_reachable: bool) -> None:
    """Place a server in a cell, which does not know of it yet."""
    # The clock keeps the generation growing after this cloud has been restored from a backup.
    generation = max(InstanceRow.known("uuid", server_id).cell_generation + 1, int(now() * 1000))
    unreachable = None if is_reachable else cell
    set_instance(server_id, cell=cell, cell_updated_at=None, unreachable_cell=unreachable, cell_generation=generation)


def mark_submitted(server_id: str) -> None:
    """Record that the cell may have the server from now on."""
    InstanceRow.change({"uuid": server_id}, cell_updated_at=steady_now())


def erase_password(server_id: str) -> None:
    """Erase the administrator's password after the cell has built the server."""
    set_instance(server_id, admin_password=None)


def unassign(server_id: str) -> None:
    """Record that a server is in no cell."""
    InstanceRow.change(
        {"uuid": server_id}, cell=None, unreachable_cell=None, cell_report=None, cell_digest=None, progress=0
    )


def add(report: ServerReport, cell: str, image: ImageRef | None, *, is_reachable: bool) -> InstanceRow:
    """Create the row of a server that a user has created at the site of a cell."""
    return InstanceRow.create(
        uuid=report.id,
        **release_id(report.id),
        name=report.name,
        hostname=report.hostname,
        project_id=report.project_id,
        user_id=report.user_id,
        spec=ServerSpec(flavor=report.flavor, image=image),
        vm_state=report.vm_state,
        reservation_id=f"r-{report.id[:8]}",
        created_at=min(report.created_at, now()),
        cell=cell,
        unreachable_cell=None if is_reachable else cell,
    )


def save_report(row: InstanceRow, report: ServerReport, unreachable_site: str | None) -> None:
    """Store a cell's report. `unreachable_site` is the path of a site on the way to the server that is down."""
    columns: dict[str, Any] = {"cell_report": report, "cell_digest": report.digest, "cell_updated_at": steady_now()}
    if row.unreachable_cell != row.cell:
        columns["unreachable_cell"] = unreachable_site
    set_instance(row.uuid, **columns)


def show_report(row: InstanceRow, report: ServerReport, spec: ServerSpec, zone: str) -> None:
    """Give a server the state and the attributes that its cell has reported."""
    latest = instances.faults_of([row.uuid]).get(row.uuid) if report.fault else None
    if report.fault and (latest is None or latest.message != report.fault):
        record_fault(row.uuid, report.fault, None)
    if row.launched_at and (row.vm_state in _NOT_RUNNING) != (report.vm_state in _NOT_RUNNING):
        action = "stop" if report.vm_state in _NOT_RUNNING else "start"  # EC2 reports the time of this change.
        instance_actions.record_action(action, row.uuid, system_context(row), finished=True)
    vcpus, memory_mb = max(report.vcpus, report.flavor.vcpus), max(report.memory_mb, report.flavor.memory_mb)
    set_instance(
        row.uuid,
        **spec_columns(spec) | {"vcpus": vcpus, "memory_mb": memory_mb},
        name=report.name,
        hostname=report.hostname,
        vm_state=report.vm_state,
        task_state=report.task_state,
        power_state=report.power_state,
        progress=report.progress,
        # To the cell, an administrator of this cloud is a member of the project.
        locked_by="admin" if report.locked_by and row.locked_by == "admin" else report.locked_by,
        locked_reason=report.locked_reason,
        metadata=report.metadata,
        tags=report.tags,
        availability_zone=zone,
        launched_at=report.launched_at or row.launched_at,  # A moving server has run at another site.
    )


def clear_report(server_id: str) -> None:
    """Drop the stored report, and ignore the answers to earlier requests."""
    InstanceRow.change({"uuid": server_id}, cell_report=None, cell_digest=None, cell_updated_at=steady_now())


def mark_deleting(server_id: str) -> None:
    """Show a server as being deleted after this cloud has stopped tracking it in its cell."""
    set_instance(server_id, task_state=TaskState.DELETING)


def mark_locked_by_admin(server_id: str) -> None:
    """Record that an administrator has locked a server, which its cell sees as a member's lock."""
    InstanceRow.change({"uuid": server_id}, locked_by="admin")


def save_user_data(server_id: str, user_data: str | None) -> None:
    """Store the user data of a rebuild, which the cell does not report."""
    InstanceRow.change({"uuid": server_id}, user_data=user_data)


def reserve_resize(server_id: str, flavor: Flavor, context: RequestContext) -> None:
    """Count a resize against the quota until the cell next reports on the server."""
    row = InstanceRow.known("uuid", server_id)
    preconditions.check("resize", preconditions.UPDATE, row, context)
    more = {"cores": max(0, flavor.vcpus - row.vcpus), "ram": max(0, flavor.memory_mb - row.memory_mb)}
    if any(more.values()):
        quota.more(row.project_id, row.user_id, {name: amount for name, amount in more.items() if amount})
        used = {"vcpus": row.vcpus + more["cores"], "memory_mb": row.memory_mb + more["ram"]}
        InstanceRow.change({"uuid": row.uuid}, cell_digest="", cell_updated_at=steady_now(), **used)


def set_reachable(cell: str, is_reachable: bool) -> None:
    """Record for all servers of a cell whether its link is up."""
    if is_reachable:
        InstanceRow.change({"cell": cell, "unreachable_cell": cell}, unreachable_cell=None)
    else:
        InstanceRow.change({"cell": cell, "deleted_at": None, "unreachable_cell": None}, unreachable_cell=cell)


def reschedule(server_id: str) -> None:
    """Return a new server to the selection of a site."""
    zone = InstanceRow.known("uuid", server_id).spec.zone
    set_instance(server_id, task_state=TaskState.SCHEDULING, availability_zone=zone)


def request_networks(server_id: str, networks: Any) -> InstanceRow:
    """Store the networks that a server gets on this cloud's own hosts, and return its row."""
    row = InstanceRow.known("uuid", server_id)
    row.spec = replace(row.spec, requested_networks=networks)
    set_instance(server_id, spec=row.spec)
    return row


def fail_build(server_id: str, message: str) -> None:
    """Put a new server into the error state, because no site has built it."""
    set_instance(server_id, vm_state=VmState.ERROR, task_state=None, admin_password=None)
    record_fault(server_id, message, None)


def take_disk(server_id: str, image_id: str, cell_generation: int) -> None:
    """Record that an image of this cloud holds the disk of a server that leaves its cell."""
    set_instance(server_id, shelved_image_id=image_id, cell_generation=cell_generation)
    clear_report(server_id)


def return_disk(server_id: str) -> None:
    """Undo `take_disk` while the cell still has the server."""
    clear_report(server_id)
    set_instance(server_id, shelved_image_id=None)


def leave_site(server_id: str, spec: ServerSpec) -> None:
    """Give a moving server a spec that depends on no site."""
    set_instance(server_id, availability_zone=None, **spec_columns(spec))


def complete_move(server_id: str, zone: str | None) -> None:
    """Record that a moving server runs in its new cell."""
    spec = replace(InstanceRow.known("uuid", server_id).spec, zone=zone, requested_networks=None)
    set_instance(server_id, shelved_image_id=None, rests_since=None, spec=spec)


def mark_shelved(server_id: str) -> None:
    """Leave a server shelved in this cloud after a failed move."""
    set_instance(server_id, vm_state=VmState.SHELVED_OFFLOADED, power_state=PowerState.SHUTDOWN)


def return_to_shelf(server_id: str) -> None:
    """Shelve a server in this cloud again after its cell has deleted what a failed move left there."""
    unassign(server_id)
    mark_shelved(server_id)
    set_instance(server_id, task_state=None, availability_zone=None)


def end_task(server_id: str) -> None:
    """Let a server accept other actions after a move has ended."""
    set_instance(server_id, task_state=None)
