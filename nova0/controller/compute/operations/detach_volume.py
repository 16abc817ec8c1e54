"""Detach a volume: the guest is seen to let go of it, its export is closed, and then it is free. A host that is down
is not waited for: once the export is closed its guest writes no more, and it takes the disk away when it is back."""

from __future__ import annotations

from contextlib import suppress
from typing import Any

from nova0.controller.compute.operations.attach_volume import TAKES_VOLUMES, AttachmentState, ChangeVolume
from nova0.controller.compute.operations.staged import close_exports
from nova0.controller.conductor.kinds import Rule, Task
from nova0.controller.conductor.operation import Done, HostSilent
from nova0.controller.context import RequestContext
from nova0.controller.db.compute_tables import HostRow, InstanceRow
from nova0.controller.db.operation_tables import UNFINISHED, OperationRow
from nova0.controller.errors import BadRequest, Conflict
from nova0.controller.volume import attachments
from nova0.controller.volume.servers import mappings
from nova0.controller.volume.tables import VolumeAttachmentRow
from nova0.objects.errors import InstanceNotFound
from nova0.objects.states import VmState

DETACH = Task(name="detach_volume", allowed=Rule(vm_states=TAKES_VOLUMES | {VmState.PAUSED, VmState.ERROR}), state=None)


class DetachVolume(ChangeVolume[AttachmentState]):
    kind = "detach_volume"
    notified_as = "volume_detach"
    steps = ("begin", "record", "detach", "close", "finish")
    during = "detaching"

    @classmethod
    def accept(cls, row: InstanceRow, context: RequestContext, body: Any) -> dict[str, Any]:
        attachment = mappings.get(row.uuid, body["volume_id"])
        if attachment.boot_index == 0:
            raise BadRequest("Cannot detach a root device volume: delete the server to free it.")
        if attachment.status != "attached":
            raise BadRequest(f"Invalid volume: volume {attachment.volume_id} is {attachment.status}. Retry later.")
        cls.check_hotplug(row)
        if attachment.is_cdrom and row.vm_state not in (VmState.STOPPED, VmState.SHELVED, VmState.SHELVED_OFFLOADED):
            raise Conflict(
                f"Volume {attachment.volume_id} is a CD drive of instance {row.uuid}: stop the instance first."
            )
        if row.vm_state == VmState.PAUSED:
            raise Conflict(f"Cannot detach a volume while instance {row.uuid} is paused: unpause it first.")
        attachments.announce_detach(attachment.volume_id)
        return {"attachment_id": attachment.id, "volume_id": attachment.volume_id}

    @classmethod
    def abandoned(cls, row: OperationRow) -> None:
        """One that the server's delete has overtaken still saves the volume."""
        if row.past_return:
            attachments.remove(cls.state_of(row).attachment_id)
        elif OperationRow.where(f"subject = ? AND kind = 'delete' AND state IN {UNFINISHED}", row.subject):
            VolumeAttachmentRow.change({"id": cls.state_of(row).attachment_id}, delete_on_termination=False)
        attachments.settle(cls.state_of(row).volume_id)

    def detach(self) -> Done:
        owes = False
        try:
            with suppress(InstanceNotFound):  # it has no guest
                self.tell_host()
        except HostSilent:
            host = self.placed()[1]
            owes = self.context.liveness.is_down(host) or self.context.store.read(lambda: _is_fenced(host))
            if not owes:
                raise

        def commit() -> None:
            self.withdraw_exports()
            if owes:
                self.owe_change(InstanceRow.known("uuid", self.uuid))

        return Done(commit=commit, no_return=True)

    def close(self) -> Done:
        """Where the volume's host is silent it owes that, and does it before it opens another."""
        close_exports(self)
        return Done(commit=lambda: attachments.remove(self.state.attachment_id))

    def give_back(self, row: InstanceRow) -> None:
        attachments.set_status(self.state.attachment_id, "attached")
        self.owe_change(row)


def _is_fenced(host: str) -> bool:
    row = HostRow.one("host", host)
    return row is None or row.forced_down
