"""Swap a volume: the guest mirrors a disk to another volume, and goes on with that. Why so: decision 50.

The guest is paused from before its pivot until the store has decided. So both volumes have all that it has written, and
whichever the store names is the true one, whoever dies. The host ends the mirror by what the store says."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, TypeVar

from msgspec import field

from nova0.controller.compute.operations import staged
from nova0.controller.compute.operations.attach_volume import AttachmentState, ChangeVolume
from nova0.controller.conductor.base import retry_step
from nova0.controller.conductor.kinds import Payload
from nova0.controller.conductor.operation import Done, Failed, HostSilent, RetryAfter, raise_generation
from nova0.controller.context import RequestContext
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.db.operation_tables import OperationRow
from nova0.controller.errors import BadRequest, NotFound
from nova0.controller.hosts import retry
from nova0.controller.volume import attachments, volumes, work
from nova0.controller.volume.migration import targets
from nova0.controller.volume.servers import exports, mappings
from nova0.controller.volume.tables import VolumeAttachmentRow, VolumeRow
from nova0.objects.errors import ControllerUnavailable
from nova0.objects.volume import Mirror
from nova0.rpcapi.compute import ComputeAPI

A = TypeVar("A")
R = TypeVar("R")
LOOK_S = 0.5  # how far the mirror is
_INHERITED = ("device", "bus", "boot_index", "tag", "path", "delete_on_termination")


class SwapState(AttachmentState):
    replaces: str = ""  # The attachment of the old volume, `volume_id`.
    new_volume_id: str = ""  # Its attachment is `attachment_id`.
    migrates: bool = False  # Whether the new volume is a migration's target, and so takes the old one's identity.
    failed_calls: int = field(name="silences", default=0)  # Since the last successful call.


class SwapVolume(ChangeVolume[SwapState]):
    kind = "swap_volume"
    notified_as = "volume_swap"
    steps = ("begin", "record", "mirror", "pivot", "finish")
    during = "attaching"

    @classmethod
    def accept(cls, row: InstanceRow, context: RequestContext, body: Any) -> dict[str, Any]:
        """`body`: `volume_id`, and `new_volume_id` or a migration's `target`."""
        old = mappings.get(row.uuid, body["volume_id"])
        columns = {name: getattr(old, name) for name in _INHERITED} | {"replaces": old.id}
        if "target" in body:
            new = VolumeAttachmentRow.create(volume_id=body["target"], server_id=row.uuid, **columns)
        else:
            new = attachments.reserve(_fit(old, body["new_volume_id"], context), row.uuid, **columns)
            attachments.announce_detach(old.volume_id)
        ids = {"volume_id": old.volume_id, "replaces": old.id, "new_volume_id": new.volume_id, "attachment_id": new.id}
        return ids | {"migrates": "target" in body}

    @classmethod
    def payload(cls, row: InstanceRow, data: dict[str, Any]) -> Payload:
        ids = {"old_volume_id": data.get("volume_id"), "new_volume_id": data.get("new_volume_id")}
        return "InstanceActionVolumeSwapPayload", "1.8", ids

    @classmethod
    def abandoned(cls, row: OperationRow) -> None:
        if not row.past_return:
            attachments.remove(cls.state_of(row).attachment_id)
            attachments.settle(cls.state_of(row).volume_id)

    def mirror(self) -> Done | RetryAfter:
        try:
            percent = self._tell(ComputeAPI.mirror_volume, self.context.store.read(self._wanted))
        except (HostSilent, ControllerUnavailable) as error:
            self.next_round()
            return self._later(error)

        def show() -> None:
            if self.state.migrates:
                targets.show_progress(self.state.new_volume_id, "mirroring the volume", percent)

        return Done(commit=show) if percent == 100 else RetryAfter(seconds=LOOK_S, at_work=True, commit=show)

    def pivot(self) -> Done | RetryAfter:
        try:
            self._tell(ComputeAPI.pivot_volume, self.state.attachment_id)
        except HostSilent as error:
            return self._later(error)
        return Done(commit=self._decide, no_return=True)

    def _decide(self) -> None:
        self._wanted()
        goes_with_it = VolumeAttachmentRow.known("id", self.state.replaces).delete_on_termination  # as it is by now
        attachments.remove(self.state.replaces)
        if self.state.migrates:
            targets.decide(self.state.volume_id, self.state.new_volume_id)
            VolumeAttachmentRow.change({"id": self.state.attachment_id}, volume_id=self.state.volume_id)
        VolumeAttachmentRow.change({"id": self.state.attachment_id}, replaces=None, delete_on_termination=goes_with_it)
        attachments.complete(self.state.attachment_id)
        raise_generation(self.uuid)
        self.owe_change(InstanceRow.known("uuid", self.uuid))

    def pay_debts(self) -> None:
        super().pay_debts()
        context, both = self.context, (self.state.volume_id, self.state.new_volume_id)
        owed = [one for one in context.store.read(exports.pending) if one in both]
        exports.deliver(context.store, context.bus, context.liveness.is_down, owed)

    def roll_back(self) -> Done:
        """Its export is closed whether or not the host has ended the mirror."""
        super().roll_back()
        self.write(self.withdraw_exports)
        staged.close_exports(self)
        return Done()

    def give_back(self, row: InstanceRow) -> None:
        attachments.set_status(self.state.attachment_id, "reserved")
        self.owe_change(row)

    def _wanted(self) -> Mirror:
        """In a transaction. Raises Failed."""
        old, new = (VolumeAttachmentRow.one("id", id) for id in (self.state.replaces, self.state.attachment_id))
        if old is None or new is None or old.status != "attached":
            raise Failed(f"volume {self.state.volume_id} is no longer assigned to the server")
        size_gb, room_gb = (VolumeRow.known("id", one.volume_id).size_gb for one in (old, new))
        return Mirror(of=old.id, to=mappings.for_host([new])[0], size_gb=size_gb if size_gb < room_gb else None)

    def _tell(self, method: Callable[[ComputeAPI, str, int, A], R], argument: A) -> R:
        row, host = self.placed()
        answer = self.ask(
            host, method.__name__, self.uuid, row.generation, argument, timeout_s=staged.TRANSFER_TIMEOUT_S
        )
        self.next_round()
        self.state.failed_calls = 0
        return answer

    def _later(self, error: Exception) -> RetryAfter:
        """QEMU goes on while its agent is started again."""
        self.state.failed_calls += 1
        return retry_step(retry.TRANSFER, error, attempts=self.state.failed_calls)


def _fit(attachment: VolumeAttachmentRow, new_volume_id: str, context: RequestContext) -> VolumeRow:
    """The new volume. Raises BadRequest."""
    old = VolumeRow.known("id", attachment.volume_id)
    try:
        new = volumes.get(new_volume_id, context)
    except NotFound as error:
        raise BadRequest(error.message) from None
    for volume in (old, new):
        work.refuse_if_lun(volume, "swapping", "Copy the data in the guest.")
    work.require(old, "be swapped", "in-use")
    work.require(new, "be swapped in", "available")
    work.refuse_while_copied(new)
    if VolumeAttachmentRow.where("server_id = ? AND replaces = ?", attachment.server_id, attachment.id):
        raise BadRequest(f"Invalid volume: Volume {old.id} is being swapped already.")
    if busy := work.under_way(new.id):
        raise BadRequest(f"Invalid volume: Volume {new.id} is busy with {busy[0].kind}. Retry when that has finished.")
    if new.size_gb < old.size_gb:
        raise BadRequest("Invalid volume: New volume must be the same size or larger.")
    if old.multiattach or new.multiattach:
        raise BadRequest("Invalid volume: swapping multiattach volumes is not supported.")
    if attachment.read_only or new.read_only:
        raise BadRequest("Invalid volume: swapping read-only volumes is not supported.")
    return new
