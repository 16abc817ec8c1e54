"""Creates and withdraws servers for the parent. Every request can be repeated, and one that arrives late is refused."""

from __future__ import annotations

import time
from collections.abc import Callable

import msgspec

from nova0.controller.caller import Caller
from nova0.controller.cells import paths
from nova0.controller.cells.child import reports
from nova0.controller.cells.child.access import require_parent
from nova0.controller.cells.parent import images, lookup
from nova0.controller.cells.parent.client import UPLINK, Actor, Link
from nova0.controller.cells.tables import ParentRequestRow
from nova0.controller.compute import create, remote_servers
from nova0.controller.compute.create import Wanted
from nova0.controller.compute.service import servers
from nova0.controller.db.base_table import now
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.db.identity_tables import ProjectRow
from nova0.controller.db.image_tables import ImageRow
from nova0.controller.errors import ApiError, BadRequest, Conflict, Gone
from nova0.controller.image.service import image_data
from nova0.controller.network.routing.candidates import Liveness
from nova0.controller.servers import block_devices, instances, server_actions
from nova0.objects.cell import HOLD_S, NewServer, ServerReport, Withdrawal, WithdrawalResult
from nova0.objects.states import TaskState, VmState

POLL_INTERVAL_S = 0.05
REQUEST_LIFETIME_S = 86_400.0  # The record of a request outlives its server by at least this long.
_NOT_LIVING = "NOT EXISTS (SELECT 1 FROM instance WHERE uuid = server_id AND deleted_at IS NULL)"


def submit(caller: Caller, server_id: str, request: NewServer) -> ServerReport:
    """Create a server with the parent's ID, unless it exists. Raise Gone if it was deleted or withdrawn."""
    require_parent(caller)
    liveness = Liveness.of(caller.services.hosts)

    def record(wanted: Wanted) -> ServerReport:
        row, earlier = InstanceRow.one("uuid", server_id), ParentRequestRow.one("server_id", server_id)
        is_repeated = earlier is not None and request.generation <= earlier.generation
        if row and row.project_id != caller.project_id:
            raise Conflict(f"This cloud has another server with the ID {server_id}.")
        if row and row.deleted_at is None and earlier and earlier.generation == request.generation:
            return reports.describe([row])[0]
        if is_repeated:
            raise Gone(f"Server {server_id} was deleted.")
        if row and row.deleted_at is None and row.task_state != TaskState.DELETING:
            raise Conflict(f"This cloud already has a server with the ID {server_id}.")
        if row and (row.deleted_at is None or row.host or server_actions.unfinished(server_id)):
            raise Conflict(f"An earlier copy of server {server_id} is still being deleted.")
        generations = remote_servers.release_id(server_id)
        servers.record(caller, wanted, liveness)
        remote_servers.continue_generations(server_id, generations)
        _remember(server_id, request.generation)
        return reports.describe([InstanceRow.known("uuid", server_id)])[0]

    return lookup.with_resource_sites(
        caller.services, _wanted(server_id, request), lambda wanted: caller.store.write(lambda: record(wanted))
    )


def withdraw(caller: Caller, server_id: str, request: Withdrawal, wait: Callable[[float], object]) -> WithdrawalResult:
    """Begin to delete a server, even if it is locked, and wait up to HOLD_S until it is gone."""
    domain_id = require_parent(caller)

    def find() -> InstanceRow | None:
        row = InstanceRow.one("uuid", server_id)
        project = ProjectRow.one("id", row.project_id) if row and row.deleted_at is None else None
        return row if project and project.domain_id == domain_id else None

    def begin() -> None:
        earlier, row = ParentRequestRow.one("server_id", server_id), find()
        if earlier and request.generation < earlier.generation:
            return
        if row and request.if_shelved_image and row.task_state != TaskState.DELETING:
            image = reports.describe([row])[0].shelved_image
            if row.task_state or image is None or image.id != request.if_shelved_image:
                raise Conflict(f"Server {server_id} was unshelved at its site during the move.")
        if earlier is None or earlier.generation < request.generation:
            _remember(server_id, request.generation)
        if row:
            server_actions.begin("forceDelete", server_id, server_actions.system_context(row))

    caller.store.write(begin)
    deadline = time.monotonic() + HOLD_S
    while (row := caller.store.read(find)) and time.monotonic() < deadline:
        wait(POLL_INTERVAL_S)
    if row and row.vm_state == VmState.ERROR and row.task_state is None:
        fault = caller.store.read(lambda: reports.describe([row])[0].fault)
        raise Conflict(fault or f"Server {server_id} could not be deleted.")
    return WithdrawalResult(is_gone=row is None)


def read_disk(caller: Caller, server_id: str, start: int, stop: int) -> bytes:
    """Return a range of the image of a shelved server, which may be in a cell of this cloud."""
    require_parent(caller)
    if not 0 < stop - start <= images.RANGE_BYTES:
        raise BadRequest(f"A range must have 1 to {images.RANGE_BYTES} bytes.")
    row = caller.store.read(lambda: instances.get(server_id, caller.context, in_cell=True))
    if row.cell:
        link = Link.to(row.cell, caller.store, caller.services.state_dir)
        actor = Actor(row.project_id, caller.context.user_id)
        return images.read_range(link, f"{UPLINK}/servers/{server_id}/disk", actor, start, stop)
    image = caller.store.read(lambda: ImageRow.one("id", row.shelved_image_id or ""))
    if image is None or image.status != "active":
        raise Conflict(f"Server {server_id} is not shelved.")
    if stop > (image.size or 0):
        raise ApiError(416, f"The disk of server {server_id} has only {image.size} bytes.")
    return b"".join(image_data.read(caller, image, start, stop))


def _remember(server_id: str, generation: int) -> None:
    for old in ParentRequestRow.where(f"created_at < ? AND {_NOT_LIVING} LIMIT 10", now() - REQUEST_LIFETIME_S):
        old.delete_instance()
    ParentRequestRow.put(server_id=server_id, generation=generation, created_at=now())


def _wanted(server_id: str, request: NewServer) -> Wanted:
    spec, networks = request.spec, request.networks
    given = [one | {"no_device": one.get("destination_type") == "none"} for one in spec.block_devices]
    image_id, devices = block_devices.normalised(spec.image.id if spec.image else "", [], given)
    return Wanted(
        uuid=server_id,
        name=request.name,
        hostname=request.hostname,
        description=spec.description,
        flavor_id=paths.FLAVOR_PREFIX + spec.flavor.flavor_id,
        image_id=image_id,
        devices=devices,
        multiattach=request.multiattach,
        zone=spec.zone,
        hints=spec.hints,
        config_drive=spec.config_drive,
        access_ip_v4=spec.access_ip_v4,
        access_ip_v6=spec.access_ip_v6,
        key_name=spec.keypair.name if spec.keypair else None,
        networks=networks if isinstance(networks, str) else msgspec.to_builtins(networks),
        security_groups=tuple(spec.security_groups),
        disk_config=spec.disk_config,
        metadata=request.metadata,
        tags=tuple(request.tags),
        user_data=create.user_data(request.user_data),
        personality=[{"path": path, "contents": contents} for path, contents in spec.files.items()],
        admin_password=request.admin_password,
    )
