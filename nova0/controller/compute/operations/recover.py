"""Recover: a lost server gets a new guest from the disk files that `nova0 restore` has staged."""

from __future__ import annotations

from typing import Any

from nova0.controller.compute.hosts import kept_copies
from nova0.controller.compute.operations.move import Move, MoveState
from nova0.controller.compute.operations.staged import TRANSFER_TIMEOUT_S, new_disk_id
from nova0.controller.conductor.operation import Done, Failed, HostSilent, RetryAfter
from nova0.controller.data_files import staging
from nova0.controller.db.compute_tables import InstanceRow, ShelvedFirmwareRow
from nova0.mesh.errors import FileIncomplete
from nova0.mesh.streams.files import Files
from nova0.objects.backup import ROOT_DEVICE


class RecoverState(MoveState, kw_only=True):
    devices: list[str]  # The disks that are still to be sent.


class Recover(Move[RecoverState]):
    """After a failure, the server is in ERROR."""

    kind = "recover"
    steps = ("begin", "schedule", "transfer", "define", "switch", "start", "finish")
    ejects = True

    @classmethod
    def data_for(cls, row: InstanceRow, disk_format: str, runs: bool) -> dict[str, Any]:
        """Return the operation's data for a server that is on no host."""
        disk, root = new_disk_id(), [] if row.spec.root_volume else [ROOT_DEVICE]
        return {
            "disk": disk,
            "format": disk_format,
            "runs": runs,
            "devices": root + [one.device for one in row.spec.ephemeral_disks],
            "images": cls.images_of(row),
            "spec": {"disk": disk} | cls.cdrom_of(row),
        }

    def transfer(self) -> Done | RetryAfter:
        """Send one disk to the new host."""
        if not self.state.devices:
            return Done()
        device, *remaining = self.state.devices
        try:
            offer = Files(self.context.bus).offer(
                staging.path(self.context.state_dir, self.uuid, device), peer=self.target
            )
            arguments = (self.planned()[0], self.state.format, offer, "" if device == ROOT_DEVICE else device)
            self.compute(self.target, on_progress=self.progress, timeout_s=TRANSFER_TIMEOUT_S).receive_disk(*arguments)
        except (HostSilent, FileIncomplete) as error:
            return self.again(error)
        except FileNotFoundError:
            raise Failed("`nova0 restore` was interrupted: run it again") from None
        self.state.devices = remaining
        self.next_round()
        return Done(next="transfer" if remaining else None)

    def define(self) -> Done:
        done = super().define()
        if kept := self.context.store.read(lambda: ShelvedFirmwareRow.one("instance_uuid", self.uuid)):
            self.write_firmware_state(kept.state)
        return done

    def switched(self, old: InstanceRow) -> None:
        super().switched(old)
        ShelvedFirmwareRow.drop(self.uuid)
        kept_copies.forget(self.uuid, self.target)
