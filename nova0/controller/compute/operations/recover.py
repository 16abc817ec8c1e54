"""Recover: a lost server gets a new guest from the disks that `nova0 restore` offers."""

from __future__ import annotations

from typing import Any

from nova0.controller.compute.hosts import kept_copies
from nova0.controller.compute.operations.move import Move, MoveState
from nova0.controller.compute.operations.replacement import Replacement
from nova0.controller.compute.operations.staged import TRANSFER_TIMEOUT_S, new_disk_id
from nova0.controller.conductor.operation import Done, Failed, HostSilent, RetryAfter
from nova0.controller.data_files import staged_disks, staging
from nova0.controller.db.compute_tables import InstanceRow, ShelvedFirmwareRow
from nova0.mesh.errors import FileIncomplete
from nova0.objects.backup import ROOT_DEVICE
from nova0.objects.errors import DriverError, ImageUnusable


class RecoverState(MoveState, kw_only=True):
    devices: list[str]  # The disks that are still to be sent.
    rejected_at: str = ""  # The host has tried to use the data in this step, and failed.


class Recover(Move[RecoverState]):
    """After a failure, the server is in ERROR."""

    kind = "recover"
    steps = ("begin", "schedule", "transfer", "define", "switch", "start", "finish")
    ejects = True

    @classmethod
    def data_for(cls, row: InstanceRow, disk_format: str, runs: bool) -> dict[str, Any]:
        """Return the operation's data for a server that is on no host."""
        disk = new_disk_id()
        return {
            "disk": disk,
            "format": disk_format,
            "runs": runs,
            "devices": list(row.spec.local_disks(disk)),
            "images": cls.images_of(row),
            "spec": {"disk": disk} | cls.cdrom_of(row),
        }

    def transfer(self) -> Done | RetryAfter:
        return send_staged_disk(self, self.state.devices)

    def define(self) -> Done:
        done = super().define()
        if kept := self.context.store.read(lambda: ShelvedFirmwareRow.one("instance_uuid", self.uuid)):
            self.write_firmware_state(kept.state)
        return done

    def failure(self, error: Exception) -> str:
        self.state.rejected_at = self.step if isinstance(error, DriverError | ImageUnusable) else ""
        return super().failure(error)

    def switched(self, old: InstanceRow) -> None:
        super().switched(old)
        ShelvedFirmwareRow.drop(self.uuid)
        kept_copies.forget(self.uuid, self.target)


def send_staged_disk(operation: Replacement[Any], devices: list[str]) -> Done | RetryAfter:
    """Run the step `transfer`: send the first of the staged disks to the target host, and remove it from the list."""
    if not devices:
        return Done()
    context, host = operation.context, operation.target
    compute = operation.compute(host, on_progress=operation.progress, timeout_s=TRANSFER_TIMEOUT_S)
    disk, device = (operation.planned()[0], operation.state.format), "" if devices[0] == ROOT_DEVICE else devices[0]
    try:
        staged_disks.send(
            context.bus,
            staging.path(context.state_dir, operation.uuid, devices[0]),
            host,
            lambda offer: compute.restore_disk(*disk, offer, device),
            lambda offer: compute.receive_disk(*disk, offer, device),
        )
    except (HostSilent, FileIncomplete) as error:
        return operation.again(error)
    except FileNotFoundError:
        raise Failed(staged_disks.INTERRUPTED) from None
    del devices[0]
    operation.next_round()
    return Done(next="transfer" if devices else None)
