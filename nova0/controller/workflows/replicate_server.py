"""Moves the disks of an existing server into the replicated storage, or out of it."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import cached_property

from msgspec.structs import replace

from nova0.controller.caller import Caller
from nova0.controller.compute import server_snapshots
from nova0.controller.compute.operations.unshelve import UnshelveOptions
from nova0.controller.compute.service import server_actions
from nova0.controller.conductor.base import Done, Failed, RetryAfter
from nova0.controller.conductor.operation import set_instance
from nova0.controller.conductor.workflow import Result
from nova0.controller.context import RequestContext
from nova0.controller.db.compute_tables import InstanceRow, spec_columns
from nova0.controller.db.image_tables import ImageRow
from nova0.controller.db.operation_tables import OperationRow
from nova0.controller.errors import ApiError, BadRequest, Conflict
from nova0.controller.hosts import privacy
from nova0.controller.image import boot_image, catalogue
from nova0.controller.servers import driver_support, preconditions
from nova0.controller.servers.server_actions import begin
from nova0.controller.volume import attachments, quotas, types, volumes, work
from nova0.controller.volume.encryption import keys
from nova0.controller.volume.servers import life, mappings, replication
from nova0.controller.volume.service import volume_actions
from nova0.controller.volume.tables import VolumeRow
from nova0.controller.workflows.relocation import Relocation, RelocationState
from nova0.objects.ceph import POOL
from nova0.objects.instance import REPLICATED_PROPERTY, is_replicated, opts_in
from nova0.objects.states import VmState

GIB = 1 << 30


class ReplicationState(RelocationState, kw_only=True):
    server_id: str
    roles: list[str]  # The workflow has the roles of the request.
    is_wanted: bool
    was_running: bool
    types: dict[str, str]  # Each volume that must move has its new type here.


class ReplicateServer(Relocation[ReplicationState]):
    """A local root disk is shelved, and its image becomes a volume. Any end returns the server to its power state."""

    kind = "replicate-server"
    admin_only = False
    steps = ("convert", "resume")
    undo = {"convert": "resume"}

    @classmethod
    def begin(cls, caller: Caller, server: InstanceRow, *, is_wanted: bool, may_stop: bool) -> OperationRow:
        """Check the conversion and record it, inside a transaction. Raise ApiError before any change."""
        preconditions.check("convert", preconditions.UPDATE_METADATA, server, caller.context)
        if server.vm_state not in (VmState.ACTIVE, VmState.STOPPED):
            raise Conflict(f"{server.name} is {server.vm_state}. Only a running or stopped server can be converted.")
        moving = replication.volumes_of(server.uuid, replicated=not is_wanted)
        has_local_root = is_wanted and not server.spec.root_volume
        if is_wanted:
            _check_replication(caller, server, moving)
        state = ReplicationState(
            label=server.name,
            server_id=server.uuid,
            roles=sorted(caller.context.roles),
            is_wanted=is_wanted,
            was_running=server.vm_state == VmState.ACTIVE,
            types={one.id: _new_type(one, caller.context, replicated=is_wanted) for one in moving},
        )
        if (
            state.was_running
            and not may_stop
            and (has_local_root or (moving and not driver_support.mirrors_volumes(server)))
        ):
            raise Conflict(f"{server.name} must be stopped while its disks are copied. Use --restart to allow that.")
        return cls.record(caller.context, f"replicate:{server.uuid}", state)

    @cached_property
    def caller(self) -> Caller:
        row, roles, services = self.row, frozenset(self.state.roles), self.context.services
        assert services is not None
        context = RequestContext(request_id=row.request_id, user_id=row.user_id, project_id=row.project_id, roles=roles)
        return Caller(context=context, services=services)

    def convert(self) -> Done | RetryAfter:
        return self.in_slices(self._until(self._convert))

    def resume(self) -> Done | RetryAfter:
        return self.in_slices(self._until(self._resume))

    def failure(self, error: Exception) -> str:
        """Remove the names of hosts from the reason, because all members of the project can read it."""
        reason = privacy.redact(super().failure(error), self.context.store.read(privacy.machine_names))
        return f"the conversion of {self.state.label} is incomplete: {reason}"

    def _until(self, step: Callable[[InstanceRow], bool]) -> Iterator[bool]:
        """Repeat a step whenever the server is idle, until the step returns True."""
        try:
            while not ((server := self.idle_server(self.state.server_id)) and step(server)):
                yield False
        except ApiError as error:
            raise Failed(error.message) from None

    def _convert(self, server: InstanceRow) -> bool:
        if server.deleted_at is not None:
            raise Failed("the server was deleted")
        if not self.state.is_wanted:
            self._set_property(server)
        if self.state.is_wanted and not server.spec.root_volume:
            self._replace_root(server)
        elif id := next((one for one in self.state.types if all(one != done.id for done in self.state.results)), ""):
            self._move(server, id)
        else:
            self._set_property(server)
            return True
        return False

    def _replace_root(self, server: InstanceRow) -> None:
        if server.vm_state == VmState.SHELVED:
            self.start(server_actions.shelve_offload, server.uuid)
        elif server.vm_state != VmState.SHELVED_OFFLOADED:
            self.state.stage = f"stopping {server.name} and reading its root disk"
            self.start(server_actions.shelve, server.uuid)
        else:
            self.state.stage = "writing the root disk"
            self.context.store.write(self._advance_root)

    def _root(self) -> VolumeRow | None:
        """Return the new root volume, which a repeated step finds by the ID of this workflow."""
        found = VolumeRow.where("project_id = ? AND description = ?", self.row.project_id, self.row.uuid)
        return found[0] if found else None

    def _advance_root(self) -> None:
        server, root, context = InstanceRow.known("uuid", self.state.server_id), self._root(), self.caller.context
        image_id, spec = str(server.shelved_image_id), server.spec
        if server.vm_state != VmState.SHELVED_OFFLOADED or server.task_state or server.deleted_at:
            raise Failed("another request has changed the server")
        if root is None:
            size_gb = max(spec.flavor.root_gb, -(-boot_image.disk_bytes(image_id) // GIB), 1)
            volumes.create(
                context, size_gb=size_gb, name="", description=self.row.uuid, volume_type=POOL, image_id=image_id
            )
        elif root.status == "available":
            origin = {"image_id": spec.image.id, "image_name": spec.image.name} if spec.image else {}
            work.change(root, description=None, image_properties=(properties := root.image_properties | origin))
            columns = {"device": mappings.ROOT, "bus": spec.devices.disk_bus, "delete_on_termination": True}
            attachments.complete(attachments.reserve(root, server.uuid, boot_index=0, **columns).id)
            spec = replace(spec, image=None, root_volume=life.root_with(properties, context), shelved=True)
            set_instance(server.uuid, shelved_image_id=None, **spec_columns(spec))
            ImageRow.change({"id": image_id}, protected=False)
            catalogue.delete(image_id)
        elif root.status not in life.BEING_MADE:
            raise Failed("the root volume could not be written: see `openstack volume message list`")

    def _move(self, server: InstanceRow, id: str) -> None:
        volume, is_busy = self.volume_state(id)
        if is_busy:
            return
        if volume is None or volume.type_id == self.state.types[id]:
            moved = Result(kind="volume", id=id, name=(volume and volume.name) or id, outcome="moved")
            self.state.results = [*self.state.results, moved]
        elif self.must_stop(server):
            self.state.stage = f"stopping {server.name}"
            self.start(server_actions.stop, server.uuid)
        else:
            self.state.stage = f"moving {volume.name or volume.id}"
            host = None if self.state.is_wanted else server.host
            self.start(volume_actions.retype, id, new_type=self.state.types[id], may_migrate=True, prefers=host)

    def _set_property(self, server: InstanceRow) -> None:
        def write() -> None:
            row = InstanceRow.known("uuid", server.uuid)
            if self.state.is_wanted:
                replication.refuse(replication.ties(row))
            replication.set_property(row, replicated=self.state.is_wanted)

        is_evacuated = is_replicated(server.metadata) and opts_in(server.metadata, True)
        is_done = is_evacuated if self.state.is_wanted else REPLICATED_PROPERTY not in server.metadata
        if not is_done:
            self.context.store.write(write)
            self.caller.services.guests.update_metadata(server.uuid)

    def _resume(self, server: InstanceRow) -> bool:
        if any(self.volume_state(id)[1] for id in self.state.types):
            return False
        if self.context.store.read(self._root):
            self.context.store.write(self._delete_unused_root)
        is_shelved = server.vm_state in (VmState.SHELVED, VmState.SHELVED_OFFLOADED)
        if server.deleted_at is None and is_shelved and self.started(server_actions.shelve, server.uuid):
            self.state.stage = f"starting {server.name}" if self.state.was_running else "choosing a host"
            self.start(unshelve, server.uuid, runs=self.state.was_running)
        elif server.deleted_at is None and server.vm_state == VmState.STOPPED and self.state.was_running:
            self.state.stage = f"starting {server.name}"
            self.start(server_actions.start, server.uuid)
        elif server.vm_state == VmState.ERROR:
            raise Failed("the server is in ERROR: see `nova0 show SERVER`")
        else:
            return True
        return False

    def _delete_unused_root(self) -> None:
        with suppress(BadRequest):  # It is already being deleted.
            if root := self._root():
                volumes.delete(root, self.caller.context, force=root.status in life.BEING_MADE)


def unshelve(caller: Caller, server_id: str, *, runs: bool) -> None:
    """Begin to unshelve a server. Unlike the API's action, this can leave the server stopped."""

    def write() -> None:
        operation = begin("unshelve", server_id, caller.context, UnshelveOptions())
        assert operation is not None
        OperationRow.change({"uuid": operation.uuid}, data=operation.data | {"runs": runs})

    caller.store.write(write)


def _check_replication(caller: Caller, server: InstanceRow, moving: list[VolumeRow]) -> None:
    replication.require_support()
    replication.refuse([*replication.host_parts(server.spec), *(f"the LUN {one.lun}" for one in moving if one.lun)])
    root_gb = 0 if server.spec.root_volume else max(server.spec.flavor.root_gb, 1)
    if root_gb:
        if names := ", ".join(one.name for one in server_snapshots.on_host(server.uuid)):
            raise Conflict(f"The conversion would lose the server's snapshots ({names}). Delete them first.")
        quotas.check(server.project_id, types.find(POOL, caller.context), volumes=1, gigabytes=root_gb)
    if not replication.working_pools():
        raise Conflict("The replicated storage is unavailable. An administrator can run `nova0 ceph status`.")
    replication.require_capacity(root_gb + sum(one.size_gb for one in moving))


def _new_type(volume: VolumeRow, context: RequestContext, *, replicated: bool) -> str:
    """Return a type on the other side that has the volume's encryption. Raise Conflict if none exists."""
    if len(attachments.of_volume(volume.id)) > 1:
        raise Conflict(f"Several servers use the volume {volume.name or volume.id}. Detach it from the others first.")
    preferred = types.find(POOL if replicated else None, context)
    for one in (preferred, *(row for row in types.everything() if types.is_usable(row, context))):
        found = types.is_replicated(one), types.luks_version(one), types.is_multiattach(one)
        if found == (replicated, keys.luks_version(volume.key_id), volume.multiattach):
            return str(one.id)
    raise Conflict(
        f"No {'' if replicated else 'un'}replicated volume type has the encryption and the multiattach setting of "
        f"{volume.name or volume.id}. An administrator must create one."
    )
