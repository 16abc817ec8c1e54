"""Boots a server in a cloud that has cells: it first chooses a cell, or this cloud's own hosts."""

from __future__ import annotations

from dataclasses import dataclass

from nova0.controller.cells import paths
from nova0.controller.cells.parent import mirror, placement
from nova0.controller.cells.parent.placement import CellPlacement, PlacementState
from nova0.controller.compute import remote_servers
from nova0.controller.compute.operations.boot import Boot
from nova0.controller.conductor.operation import Commit, Done, RetryAfter, message_of
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.errors import ApiError
from nova0.controller.volume import attachments
from nova0.controller.volume.servers import life
from nova0.objects.errors import NoValidHost
from nova0.objects.server_spec import ServerSpec


@dataclass
class CellBoot(CellPlacement[PlacementState], Boot):  # type: ignore[misc]
    kind = "cell_boot"
    steps = (*placement.STEPS, *Boot.steps)

    def spec_to_create(self, row: InstanceRow) -> ServerSpec:
        return row.spec

    def leave_cell(self) -> None:
        super().leave_cell()
        remote_servers.reschedule(self.uuid)

    def place_locally(self) -> Done:
        resolve = self.local_networks(self.instance().project_id)

        def commit() -> None:
            remote_servers.request_networks(self.uuid, resolve())

        try:
            self.write(commit)
        except ApiError as error:
            self.note_failure(paths.LOCAL, error.message)
            return Done(next="select_cell")
        return Done(next="schedule")

    def deleted_in_cell(self, message: str) -> Done:
        return Done(commit=lambda: mirror.forget(InstanceRow.known("uuid", self.uuid)))

    def schedule(self) -> Done | RetryAfter:
        try:
            return super().schedule()
        except NoValidHost as error:
            if self.state.tried:  # The server has ports and volumes here, so it cannot go to another site.
                raise
            self.note_failure(paths.LOCAL, error.message)
            return Done(next="select_cell")

    def address(self) -> Done:
        """Create the volumes too, which the request left out because the site was not known yet."""
        context = self.caller(self.instance().project_id).context

        def reserve() -> None:
            spec = InstanceRow.known("uuid", self.uuid).spec
            if not attachments.of_server(self.uuid):
                multiattach, bus = self.state.multiattach, spec.devices.disk_bus
                life.reserve_all(self.uuid, spec.block_devices, context, multiattach=multiattach, bus=bus)

        self.write(reserve)
        return super().address()

    def gave_up(self, error: Exception) -> Commit:
        if self.step not in placement.STEPS:
            return super().gave_up(error)

        def commit() -> None:
            row = InstanceRow.known("uuid", self.uuid)
            if row.cell_report:
                mirror.store(row, row.cell_report, is_shown=True)
            elif self.step == "copy_to_cell":
                self.leave_cell()
            message = message_of(error)
            is_capacity = row.cell_report and "No valid host" in (row.cell_report.fault or "")
            remote_servers.fail_build(self.uuid, f"No valid host was found. {message}" if is_capacity else message)

        return commit
