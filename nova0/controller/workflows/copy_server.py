"""Copies a server: it creates a temporary image, boots a new server from that image, and deletes the image."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress

from msgspec.structs import replace

from nova0.controller.compute import create, server_snapshots
from nova0.controller.compute.hosts import outdated_servers
from nova0.controller.compute.operations.snapshot import Snapshot
from nova0.controller.conductor import cancellation
from nova0.controller.conductor.base import Done, Failed, RetryAfter
from nova0.controller.conductor.workflow import Progress, Result, Workflow
from nova0.controller.context import RequestContext
from nova0.controller.db.base_table import new_id
from nova0.controller.db.compute_tables import InstanceRow, spec_columns
from nova0.controller.db.network_tables import SecurityGroupRow
from nova0.controller.db.operation_tables import UNFINISHED, OperationRow
from nova0.controller.errors import Conflict
from nova0.controller.hosts import privacy
from nova0.controller.image import catalogue
from nova0.controller.network import server_firewall
from nova0.controller.network.exposure import ExposedPortRow
from nova0.controller.network.routing.tables import FloatingIpRow
from nova0.controller.quota import check as quota
from nova0.controller.servers import block_devices, instances, server_actions
from nova0.controller.volume import attachments, types, work
from nova0.controller.volume import quotas as volume_quotas
from nova0.controller.volume.servers import snapshot_images
from nova0.controller.volume.tables import VolumeAttachmentRow, VolumeRow, VolumeSnapshotRow
from nova0.objects import mount_path, oci, server_properties
from nova0.objects.instance import REPLICATED_PROPERTY, is_replicated
from nova0.objects.network.exposed import label
from nova0.objects.server_spec import ServerSpec

POLL_INTERVAL_S = 0.25


class CopyState(Progress, kw_only=True):
    name: str
    server_id: str  # This is the ID of the copy.
    roles: list[str]  # The copy is created with the roles of the request, and not as an administrator.
    spec: ServerSpec
    networks: list[str]
    groups: list[str]
    volumes: dict[str, tuple[str, bool]]  # Each source volume's ID maps to a new name and `delete_on_termination`.
    snapshot: str  # This is the ID of the operation that creates the image.


class CopyServer(Workflow[CopyState]):
    """After a failure or a cancellation, neither the image nor a part of the copy remains."""

    kind = "copy-server"
    admin_only = False
    steps = ("create_server", "finish")
    undo = {"create_server": "clean_up"}

    @classmethod
    def start(cls, context: RequestContext, source: InstanceRow, name: str, *, with_volumes: bool) -> OperationRow:
        """Begin the snapshot and record the workflow, inside a transaction. Raise ApiError if no copy is possible."""
        flavor = create.flavor_for(context, source.flavor_id)
        quota.more(
            context.project_id, context.user_id, {"instances": 1, "cores": flavor.vcpus, "ram": flavor.memory_mb}
        )
        groups, results = _common_groups(source), list(_omissions(source))
        mappings, volumes = [], {}
        for one in attachments.of_server(source.uuid):
            label = VolumeRow.known("id", one.volume_id).name or str(one.device)
            if with_volumes or one.boot_index == 0:
                # Until the copy is complete, deleting it also deletes its volumes.
                mappings.append({"attachment_id": one.id, "delete_on_termination": True})
                volumes[one.volume_id] = (f"{name}-{label}"[:255], one.delete_on_termination)
            else:
                results.append(_skipped("volume", one.volume_id, label))
        server_id = new_id()
        image = {"name": f"copy-{server_id}", "metadata": {"image_type": "copy"}, "mappings": mappings}
        snapshot = server_actions.begin("createImage", source.uuid, context, image)
        assert snapshot is not None
        _check_volume_quotas(context.project_id, [VolumeRow.known("id", id) for id in volumes])
        state = CopyState(
            label=source.name,
            stage="copying the disks",
            results=results,
            name=name,
            server_id=server_id,
            roles=sorted(context.roles),
            spec=source.spec,
            networks=[port.network_id for port in instances.ports_of(source.uuid)],
            groups=groups,
            volumes=volumes,
            snapshot=snapshot.uuid,
        )
        return cls.record(context, f"copy:{server_id}", state)

    def create_server(self) -> Done | RetryAfter:
        if not self._has_succeeded("uuid = ?", self.state.snapshot):
            return RetryAfter(seconds=POLL_INTERVAL_S)
        self.write(self._record_server)
        self.state.stage = "starting the copy"
        return Done()

    def finish(self) -> Done | RetryAfter:
        state = self.state
        if not self._has_succeeded("subject = ? AND kind = 'boot'", state.server_id):
            return RetryAfter(seconds=POLL_INTERVAL_S)
        volumes = self.context.store.read(lambda: list(self._new_volumes()))
        created = [("server", state.server_id, state.name), *(("volume", id, name) for id, name, _ in volumes)]
        state.results = state.results + [
            Result(kind=kind, id=id, name=name, outcome="created") for kind, id, name in created
        ]

        def commit() -> None:
            for id, name, is_deleted_with_server in self._new_volumes():
                work.change(VolumeRow.known("id", id), name=name)
                VolumeAttachmentRow.change({"volume_id": id}, delete_on_termination=is_deleted_with_server)
            self._delete_image()

        return Done(commit=commit, no_return=True)

    def clean_up(self) -> Done:
        def commit() -> None:
            with suppress(Conflict):  # The snapshot has already ended.
                cancellation.cancel(self.state.snapshot, "the copy was cancelled")
            server = InstanceRow.one("uuid", self.state.server_id)
            # After a restore of the database, the copy may be complete and in use.
            if server and server.deleted_at is None and not outdated_servers.is_marked(server.uuid):
                server_actions.begin("forceDelete", server.uuid, server_actions.system_context(server))
            self._delete_image()

        return Done(commit=commit)

    def failure(self, error: Exception) -> str:
        """Remove the names of hosts from the reason, because all members of the project can read it."""
        reason = privacy.redact(super().failure(error), self.context.store.read(privacy.machine_names))
        return f"{self.state.label} was not copied: {reason}"

    def _has_succeeded(self, condition: str, id: str) -> bool:
        """Return False while another operation is running. Raise Failed if it has failed."""
        operation = self.context.store.read(lambda: OperationRow.where(condition, id))[0]
        if operation.state not in (*UNFINISHED, "done"):
            raise Failed(operation.error or operation.state)
        return operation.state == "done"

    def _requester(self) -> RequestContext:
        row, roles = self.row, frozenset(self.state.roles)
        return RequestContext(request_id=row.request_id, user_id=row.user_id, project_id=row.project_id, roles=roles)

    def _record_server(self) -> None:
        state, spec = self.state, self.state.spec
        if InstanceRow.one("uuid", state.server_id):  # The step is being repeated after a restart.
            return
        if outdated_servers.is_marked(state.server_id):
            raise Failed("the database was restored. If the copy exists, `nova0 store accept --adopt` adds it")
        snapshot = OperationRow.known("uuid", state.snapshot)
        image_id, source = Snapshot.state_of(snapshot).image_id, InstanceRow.known("uuid", snapshot.subject)
        if source.deleted_at is not None:
            raise Failed("it was deleted in the meantime")
        mounted = [one for one in attachments.of_server(source.uuid) if one.path]
        wanted = create.Wanted(
            uuid=state.server_id,
            name=state.name,
            flavor_id=spec.flavor.flavor_id,
            min_root_gb=spec.flavor.root_gb,
            image_id=image_id,
            devices=block_devices.normalised(image_id, [], [])[1],
            multiattach=True,
            zone=spec.zone,
            metadata={server_properties.MOUNT + str(one.tag): mount_path.literal(one.path) for one in mounted}
            | {server_properties.READ_ONLY + str(one.tag): "true" for one in mounted if one.mounts_read_only}
            | ({REPLICATED_PROPERTY: "true"} if is_replicated(source.metadata) else {}),
            config_drive=spec.config_drive,
            metadata_options=replace(spec.metadata_options, has_profile=False),
            networks=[{"uuid": id} for id in state.networks] or "none",
            security_groups=tuple(state.groups),
            user_data=source.user_data if oci.is_oci(spec.image_properties) else None,  # It has the environment.
        )
        [row] = create.boot(self._requester(), wanted)
        # The key pair cannot be requested by name, because it may be deleted or belong to another user.
        InstanceRow.change({"uuid": row.uuid}, **spec_columns(replace(row.spec, keypair=spec.keypair)))

    def _new_volumes(self) -> Iterator[tuple[str, str, bool]]:
        """Yield the ID of each copied volume, its name, and whether it is to be deleted with the server."""
        for one in attachments.of_server(self.state.server_id):
            snapshot = VolumeSnapshotRow.one("id", VolumeRow.known("id", one.volume_id).snapshot_id or "")
            if snapshot and snapshot.volume_id in self.state.volumes:
                yield one.volume_id, *self.state.volumes[snapshot.volume_id]

    def _delete_image(self) -> None:
        snapshot = Snapshot.state_of(OperationRow.known("uuid", self.state.snapshot))
        catalogue.delete(snapshot.image_id)
        snapshot_images.drop(snapshot.snapshots, self._requester())


def _check_volume_quotas(project_id: str, volumes: list[VolumeRow]) -> None:
    """Raise OverQuota unless the copies of these volumes fit the quotas of their types."""
    for type_id in {one.type_id for one in volumes}:
        sizes = [one.size_gb for one in volumes if one.type_id == type_id]
        volume_quotas.check(project_id, types.of(type_id), volumes=len(sizes), gigabytes=sum(sizes))


def _common_groups(source: InstanceRow) -> list[str]:
    """Return the groups for the copy. All its ports get the same groups, so it gets only those that all ports have."""
    per_port = [set(port.security_groups) for port in instances.ports_of(source.uuid) if port.port_security_enabled]
    if not per_port:
        return []
    own = server_firewall.group_of(source.uuid, source.project_id)
    if groups := set.intersection(*per_port) - {own and own.id}:
        return sorted(groups)
    raise Conflict(f"No security group applies to all ports of {source.name}, which a copy needs. Add one and retry.")


def _omissions(source: InstanceRow) -> Iterator[Result]:
    """Yield the parts of a server that its copy does not get."""
    ports = instances.ports_of(source.uuid)
    for id in sorted({id for port in ports for id in port.security_groups} - set(_common_groups(source))):
        yield _skipped("security group", id, SecurityGroupRow.known("id", id).name)
    for port in ports:
        yield from (_skipped("floating IP", one.id, one.address) for one in FloatingIpRow.where("port_id = ?", port.id))
    for exposed in ExposedPortRow.where("server_id = ?", source.uuid):
        yield _skipped("exposed port", exposed.id, label(exposed.port, exposed.protocol))
    for disk in source.spec.ephemeral_disks:
        yield _skipped("ephemeral disk", "", disk.device)
    if source.spec.devices.keeps_state:
        yield _skipped("firmware state", "", "(UEFI variables and TPM)")
    for share in source.spec.shares:
        yield _skipped("share", share.id, share.name)
    for snapshot in server_snapshots.of_server(source.uuid):
        yield _skipped("snapshot", snapshot.id, snapshot.name)
    if group := source.spec.hints.get("group"):
        yield _skipped("server group", str(group), str(group))


def _skipped(kind: str, id: str, name: str) -> Result:
    return Result(kind=kind, id=id, name=name, outcome="skipped")
