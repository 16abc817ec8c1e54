"""The steps that find a site for a server, and pass the server on if a site cannot take it."""

from __future__ import annotations

from abc import abstractmethod
from collections.abc import Callable, Iterator
from typing import Any, TypeVar

import msgspec
from msgspec import field
from msgspec.structs import replace

from nova0.config import CONF
from nova0.controller.auth.assignments import implied
from nova0.controller.caller import Caller
from nova0.controller.cells import paths, topology
from nova0.controller.cells.parent import copies, images, mirror, operation, selection
from nova0.controller.cells.parent.client import UPLINK, CellRefusal, CellUnreachable
from nova0.controller.cells.tables import CellRow
from nova0.controller.compute import remote_servers
from nova0.controller.compute.operations.boot import BootState
from nova0.controller.conductor.operation import (
    Done,
    Failed,
    RetryAfter,
    ServerOperation,
    StepAgain,
    Wait,
    finish_action,
)
from nova0.controller.context import RequestContext
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.network import facade as networks
from nova0.controller.network.routing.candidates import Liveness
from nova0.controller.network.service import auto_allocated
from nova0.controller.scheduler.values.hints import as_list
from nova0.objects.cell import Network, NewServer
from nova0.objects.server_spec import ServerSpec
from nova0.objects.states import TaskState, VmState

STEPS = ("select_cell", "copy_to_cell", "submit_to_cell", "await_cell", "withdraw_from_cell")


class PlacementState(BootState):
    target: str = ""  # This is the only site that may get the server.
    networks: list[dict[str, str]] | str | None = None  # These are the networks as the user requested them.
    multiattach: bool = False
    is_admin: bool = False
    cells_tried: list[str] = field(default_factory=list)
    cell_reasons: list[str] = field(default_factory=list)


StateT = TypeVar("StateT", bound=PlacementState)


class CellPlacement(ServerOperation[StateT]):
    """A mixin with the steps in STEPS. The operation ends when a cell runs the server."""

    @abstractmethod
    def place_locally(self) -> Done:
        """Return the result of `select_cell` if this cloud's own hosts are the best candidate."""

    @abstractmethod
    def spec_to_create(self, row: InstanceRow) -> ServerSpec:
        """Return what a cell is to create. This method runs inside a transaction."""

    def arrived(self, row: InstanceRow) -> None:
        """Finish the operation in the transaction that shows the cell's server."""

    def deleted_in_cell(self, message: str) -> Done:
        """Return the result of a step if the cell has created the server and deleted it again."""
        raise Failed(message)

    def following(self, step: str) -> str | None:
        return None if step == "await_cell" else super().following(step)

    def select_cell(self) -> Done:
        ranking = self._rank()
        if not ranking.order:
            reasons = "; ".join(self.state.cell_reasons) or ranking.why_empty()
            raise Failed(f"No valid host was found. {reasons}")
        name = ranking.order[0]
        if name == paths.LOCAL:
            return self.place_locally()

        def commit() -> None:
            if (cell := CellRow.one("name", name)) is None:
                raise StepAgain
            remote_servers.assign(self.uuid, name, is_reachable=cell.is_up)

        return Done(commit=commit)

    def copy_to_cell(self) -> Done | RetryAfter | Wait:
        """Copy what the server needs. The cell knows nothing of the server yet, so another cell can still take it."""
        store, row = self.context.store, self.instance()
        spec, actor = store.read(lambda: self.spec_to_create(row)), operation.actor_of(self, row.project_id)
        try:
            with operation.calling(self, row.cell_name) as link:
                key = (actor.user_id, spec.keypair) if spec.keypair else None
                groups = spec.security_groups
                copies.send(link, store, row.project_id, security_groups=groups, flavor=spec.flavor, keypair=key)
                for image_id in dict.fromkeys(_image_ids(spec)):
                    images.send(link, store, self.context.state_dir, image_id, actor)
        except CellUnreachable:
            ranking = self._rank()
            if ranking.reachable and row.cell not in ranking.reachable:
                return Done(commit=self.leave_cell, next="select_cell")
            return operation.after_outage(self, row.cell_name)
        except CellRefusal as error:
            self.note_failure(row.cell_name, error.message)
            return Done(commit=self.leave_cell, next="select_cell")
        return Done(commit=lambda: remote_servers.mark_submitted(self.uuid))

    def submit_to_cell(self) -> Done | RetryAfter | Wait:
        """Ask until the cell answers. Until then, it may have the server, so no other site may get it."""
        row = self.instance()
        request = self._request(row, self.context.store.read(lambda: self.spec_to_create(row)))
        try:
            with operation.calling(self, row.cell_name) as link:
                actor, timeout_s = operation.actor_of(self, row.project_id), 3 * CONF.cells.timeout_s
                answer = link.call("PUT", f"{UPLINK}/servers/{self.uuid}", request, msgspec.Raw, actor, timeout_s)
            report = mirror.decode(bytes(answer), self.uuid)
            if report is None or report.project_id != row.project_id:
                raise CellRefusal(502, f"Cell {row.cell} sent an invalid report on the server.")
        except CellUnreachable:
            return operation.after_outage(self, row.cell_name)
        except CellRefusal as error:
            if error.code == 410:  # The answer was lost, and a user of the site has deleted the server since.
                return self.deleted_in_cell(error.message)
            self.note_failure(row.cell_name, error.message)
            return Done(next="withdraw_from_cell")
        is_shown = self.kind == "cell_boot" and report.vm_state != VmState.ERROR
        return Done(commit=lambda: mirror.store(InstanceRow.known("uuid", self.uuid), report, is_shown=is_shown))

    def await_cell(self) -> Done | Wait:
        row = self.instance()
        report = row.cell_report
        if report is None:
            return self.deleted_in_cell(f"Cell {row.cell} has deleted the server.")
        if report.vm_state == VmState.BUILDING:
            return operation.after_report(self, row)
        if report.vm_state == VmState.ERROR and report.launched_at is None:
            self.note_failure(row.cell_name, f"Cell {row.cell}: {report.fault or 'the build failed'}")
            if self.keeps_failed_server() and not self._rank().order:
                raise Failed("; ".join(self.state.cell_reasons))
            return Done(commit=lambda: remote_servers.clear_report(self.uuid), next="withdraw_from_cell")
        if report.task_state == TaskState.DELETING:  # A build can end after the cell has accepted a delete.
            return operation.after_report(self, row)

        def commit() -> None:
            current = InstanceRow.known("uuid", self.uuid)
            if current.cell_report is None:
                raise StepAgain
            mirror.store(current, current.cell_report, is_shown=True)
            remote_servers.erase_password(self.uuid)
            self.arrived(current)
            finish_action(self)

        return Done(commit=commit)

    def withdraw_from_cell(self) -> Done | RetryAfter | Wait:
        return operation.withdraw(self, self.instance()) or Done(commit=self.leave_cell, next="select_cell")

    def keeps_failed_server(self) -> bool:
        """Return whether a server that failed in the last candidate stays there, as it would stay on a host."""
        return True

    def leave_cell(self) -> None:
        """Record in a transaction that the server is in no cell."""
        remote_servers.unassign(self.uuid)

    def note_failure(self, candidate: str, reason: str) -> None:
        self.state.cells_tried = [*self.state.cells_tried, candidate]
        self.state.cell_reasons = [*self.state.cell_reasons, reason.replace("No valid host was found. ", "")]

    def local_networks(self, project_id: str) -> Callable[[], Any]:
        """Return a function that resolves the requested networks in this cloud, for use in a transaction."""
        caller, requested = self.caller(project_id), self.state.networks
        liveness = Liveness.of(caller.services.hosts)

        def resolve() -> Any:
            if requested == "auto":
                auto_allocated.for_server(caller, liveness)
            return networks.validate_request(caller.context, requested)

        return resolve

    def caller(self, project_id: str) -> Caller:
        """Return the user who made the request, acting in the server's project."""
        assert self.context.services is not None
        roles = frozenset(implied(["admin" if self.state.is_admin else "member"]))
        ids = {"request_id": self.row.request_id, "user_id": self.row.user_id, "project_id": project_id}
        return Caller(context=RequestContext(**ids, roles=roles), services=self.context.services, policy_applied=True)

    def _rank(self) -> selection.Ranking:
        assert self.context.services is not None
        alive = topology.alive_hosts(self.context.services)

        def rank() -> selection.Ranking:
            request = selection.Request(self.spec_to_create(InstanceRow.known("uuid", self.uuid)), self.state.target)
            return selection.rank(request, alive, self.state.cells_tried)

        return self.context.store.read(rank)

    def _request(self, row: InstanceRow, spec: ServerSpec) -> NewServer:
        """Return the request for the cell, in which all paths are relative to that cell."""
        hints = {name: value for name, value in spec.hints.items() if name not in ("target_cell", "different_cell")}
        excluded = [paths.parse(one) for one in as_list(spec.hints.get("different_cell"))]
        if below := [paths.rest(one) for one in excluded if paths.first(one) == row.cell]:
            hints["different_cell"] = below
        if self.state.target:
            hints["target_cell"] = paths.rest(self.state.target)
        zone, requested = paths.rest(spec.zone or ""), self.state.networks or "auto"
        return NewServer(
            generation=row.cell_generation,
            name=row.name,
            hostname=row.hostname,
            spec=replace(spec, zone=None if zone == paths.LOCAL else zone, hints=hints, requested_networks=None),
            networks=msgspec.convert(requested, list[Network]) if isinstance(requested, list) else requested,  # type: ignore[arg-type]
            multiattach=self.state.multiattach,
            metadata=row.metadata,
            tags=row.tags,
            user_data=row.user_data,
            admin_password=row.admin_password,
        )


def _image_ids(spec: ServerSpec) -> Iterator[str]:
    if spec.image:
        yield spec.image.id
    for device in spec.block_devices:
        if (device.get("source_type"), device["destination_type"]) == ("image", "volume"):
            yield device["uuid"]
