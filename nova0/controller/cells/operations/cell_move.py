"""Unshelves a server at another site.

The disk is first stored in this cloud, and only then is the server deleted in its old cell. The new site boots that
image under the same server ID. If no site can, the server stays shelved in this cloud.
"""

from __future__ import annotations

import dataclasses
from typing import Any

import msgspec
from msgspec import UNSET
from msgspec.structs import replace

from nova0.controller.cells import paths, routing, topology
from nova0.controller.cells.parent import images, mirror, operation, placement
from nova0.controller.cells.parent.client import UPLINK, CellUnreachable
from nova0.controller.cells.parent.placement import CellPlacement, PlacementState
from nova0.controller.compute import create, flavors, remote_servers, server_groups
from nova0.controller.compute import devices as guest_devices
from nova0.controller.compute.operations.snapshot import Snapshot
from nova0.controller.compute.operations.unshelve import UnshelveOptions
from nova0.controller.conductor.kinds import Rule, Task
from nova0.controller.conductor.operation import Commit, Done, Failed, RetryAfter, Wait, finish_action
from nova0.controller.context import RequestContext
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.db.network_tables import SecurityGroupRow
from nova0.controller.db.operation_tables import OperationRow
from nova0.controller.errors import BadRequest, Conflict
from nova0.controller.hosts import zones
from nova0.controller.image import catalogue
from nova0.controller.network import exposure, server_firewall
from nova0.controller.network import facade as networks
from nova0.controller.servers import block_devices, instances, server_actions
from nova0.controller.volume import attachments
from nova0.objects.server_spec import ServerSpec
from nova0.objects.states import TaskState, VmState

MOVE = Task(name="unshelve", allowed=Rule(vm_states=frozenset({VmState.SHELVED_OFFLOADED})), state=TaskState.UNSHELVING)
UNPLACED = "auto"  # A shelved server with these requested networks has left its site and has no ports yet.


def begin(server_id: str, context: RequestContext, options: UnshelveOptions) -> OperationRow | None:
    """Queue the move if an unshelve takes the server to another site. Call it inside a transaction."""
    if not is_move(instances.get(server_id, context, in_cell=True), options):
        return None
    return server_actions.begin_task(CellMove.kind, MOVE, server_id, context, options)


def is_move(row: InstanceRow, options: UnshelveOptions) -> bool:
    """Return whether an unshelve takes a server to another site. Call it inside a transaction."""
    if not row.cell:
        return row.spec.requested_networks == UNPLACED or bool(topology.find_site(_zone(row, options)))
    if options.host:
        return True
    return isinstance(options.zone, str) and not paths.contains(options.zone, topology.site_of(row))


class MoveState(PlacementState):
    zone: str | None = None
    image_id: str = ""  # This image of this cloud holds the disk.
    source_image_id: str = ""  # This image of the old cell holds the disk.
    spec: ServerSpec | None = None
    is_local: bool = False


class CellMove(CellPlacement[MoveState]):
    kind = "cell_move"
    shown_as = notified_as = "unshelve"
    steps = ("fetch_disk", "leave_source", *placement.STEPS)

    @classmethod
    def accept(cls, row: InstanceRow, context: RequestContext, body: UnshelveOptions) -> dict[str, Any]:
        zone, report = _zone(row, body), row.cell_report
        if body.host:
            raise BadRequest("host: a server that moves between sites cannot be given a host. Specify only a zone.")
        if site := topology.find_site(zone):
            routing.require_available(site.path)
        elif zone is not None and not zones.exists(zone):
            raise BadRequest(f"The requested availability zone is not available: {zone}")
        if row.unreachable_cell:
            raise CellUnreachable(row.unreachable_cell)
        spec = _portable_spec(row)
        has_network = bool(report.addresses if report else networks.rows_of(row.uuid))
        data: dict[str, Any] = {
            "zone": zone,
            "target": paths.LOCAL if zone and not site else "",
            "networks": "auto" if has_network or row.spec.requested_networks == UNPLACED else "none",
            "image_id": row.shelved_image_id,
            "spec": msgspec.to_builtins(spec),
        }
        if report and report.shelved_image:
            named, system = {"name": f"{row.name[:247]}-shelved"}, server_actions.system_context(row)
            data["image_id"] = Snapshot.queued(row, system, named, {}, protected=True)["image_id"]
            data["source_image_id"] = report.shelved_image.id
        elif not catalogue.ref(row.shelved_image_id or ""):
            raise Conflict(f"The image that contains the disk of instance {row.uuid} is not active.")
        return data

    @classmethod
    def abandoned(cls, row: OperationRow) -> None:
        """Delete the copy of the disk, unless the old cell may already have deleted the original."""
        state, server = cls.state_of(row), InstanceRow.known("uuid", row.subject)
        if state.source_image_id and server.shelved_image_id != state.image_id:
            catalogue.delete(state.image_id)

    def fetch_disk(self) -> Done | RetryAfter | Wait:
        row, state = self.instance(), self.state
        if not state.source_image_id:
            return Done(next="select_cell")
        source = row.cell_report and row.cell_report.shelved_image
        if not source or source.id != state.source_image_id:
            raise Failed("the server was unshelved at its site during the move")
        try:
            with operation.calling(self, row.cell_name) as link:
                path, actor = f"{UPLINK}/servers/{self.uuid}/disk", operation.actor_of(self, row.project_id)
                store, state_dir = self.context.store, self.context.state_dir
                images.fetch(link, store, state_dir, state.image_id, source=source, path=path, actor=actor)
        except CellUnreachable:
            return operation.after_outage(self, row.cell_name)

        def commit() -> None:
            generation = max(row.cell_generation, row.cell_report.generation)
            remote_servers.take_disk(self.uuid, state.image_id, generation)

        return Done(commit=commit)

    def leave_source(self) -> Done | RetryAfter | Wait:
        def commit() -> None:
            self.leave_cell()
            assert self.state.spec is not None
            spec = replace(self.state.spec, zone=None, requested_networks=self.state.networks)
            remote_servers.leave_site(self.uuid, spec)

        return operation.withdraw(self, self.instance(), self.state.source_image_id) or Done(commit=commit)

    def spec_to_create(self, row: InstanceRow) -> ServerSpec:
        image = catalogue.ref(self.state.image_id)
        if image is None or self.state.spec is None:
            raise Failed(f"image {self.state.image_id}, which contains the server's disk, is not active")
        blanks = [one for one in self.state.spec.block_devices if one.get("source_type") == "blank"]
        root = [one | {"uuid": image.id} for one in self.state.spec.block_devices if one.get("boot_index") == 0]
        devices = block_devices.normalised(image.id, [], root + blanks)[1]
        return replace(self.state.spec, image=image, block_devices=devices, zone=self.state.zone)

    def keeps_failed_server(self) -> bool:
        return False

    def place_locally(self) -> Done:
        """Give the server its ports in this cloud, and let an ordinary unshelve follow."""
        project_id = self.instance().project_id
        resolve, context = self.local_networks(project_id), self.caller(project_id).context

        def commit() -> None:
            if not networks.rows_of(self.uuid):
                row = remote_servers.request_networks(self.uuid, resolve())
                networks.allocate(row, row.spec.requested_networks)
            remote_servers.end_task(self.uuid)
            finish_action(self)
            unlocked = dataclasses.replace(context, roles=context.roles | {"admin"})
            server_actions.begin("unshelve", self.uuid, unlocked, UnshelveOptions(zone=self.state.zone))

        self.state.is_local = True
        return Done(commit=commit)

    def following(self, step: str) -> str | None:
        return None if self.state.is_local else super().following(step)

    def arrived(self, row: InstanceRow) -> None:
        """Release what the server had in this cloud."""
        exposure.remove_all("server_id", self.uuid)
        server_firewall.delete(self.uuid, row.project_id)
        networks.release(self.uuid)
        catalogue.delete(self.state.image_id)
        remote_servers.complete_move(self.uuid, self.state.zone)

    def gave_up(self, error: Exception) -> Commit:
        def commit() -> None:
            row = InstanceRow.known("uuid", self.uuid)
            if self.step in ("fetch_disk", "leave_source"):  # The old cell still has the server.
                remote_servers.return_disk(self.uuid)
                if row.cell_report:
                    mirror.store(row, row.cell_report, is_shown=True)
            elif self.step != "withdraw_from_cell":
                self.leave_cell()
                remote_servers.mark_shelved(self.uuid)
            remote_servers.end_task(self.uuid)

        return commit


def _zone(row: InstanceRow, options: UnshelveOptions) -> str | None:
    return row.spec.zone if options.zone is UNSET else options.zone


def _portable_spec(row: InstanceRow) -> ServerSpec:
    """Return the spec that a server gets at its next site. Raise Conflict if it is bound to its current site.

    The flavor comes from this cloud, because a cell could otherwise report extra specs that the project may not use.
    """
    spec, report = row.spec, row.cell_report
    flavor = flavors.find(spec.flavor.flavor_id, RequestContext(request_id="", project_id=row.project_id))
    group_ids = list(report.security_groups) if report else _local_groups(row)
    own_groups = {one.id for one in SecurityGroupRow.where("project_id = ?", row.project_id)}
    obstacles = {
        "it has volumes": bool(report.volumes if report else attachments.of_server(row.uuid)) or spec.image is None,
        "its UEFI or TPM state cannot move": report.has_firmware_state if report else spec.devices.keeps_state,
        "only its site has its image": spec.image is not None and not spec.image.sha512,
        "only its site has one of its security groups": not own_groups.issuperset(group_ids),
        "it has firewall rules of its own": server_firewall.group_of(row.uuid, row.project_id) is not None,
        "it is in a server group": server_groups.of_server(row.uuid) is not None,
        "this cloud does not have its flavor": flavor is None
        or (flavor.vcpus, flavor.memory_mb, flavor.root_gb)
        != (spec.flavor.vcpus, spec.flavor.memory_mb, spec.flavor.root_gb),
    }
    if found := [reason for reason, applies in obstacles.items() if applies]:
        raise Conflict(f"Instance {row.uuid} cannot move to another site, because {' and '.join(found)}.")
    assert flavor is not None
    return create.checked(
        replace(
            spec,
            flavor=(own := flavors.as_object(flavor)),
            devices=guest_devices.requested(own, spec.image_properties, spec.block_devices),
            security_groups=group_ids or spec.security_groups,
            block_devices=[one for one in spec.block_devices if one["destination_type"] == "local"],
            hints={},
            forced_host=None,
            wanted_host=None,
        )
    )


def _local_groups(row: InstanceRow) -> list[str]:
    return list(dict.fromkeys(id for port in networks.rows_of(row.uuid) for id in port.security_groups))
