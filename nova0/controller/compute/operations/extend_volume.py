"""Tell a guest that its volume has grown. The volume's own operation begins one for each attachment, which takes its
turn after what the server is doing, and so finds it on its present host. A silent host owes it."""

from __future__ import annotations

from nova0.controller.conductor.operation import (
    Commit,
    Done,
    HostSilent,
    ServerOperation,
    finish_action,
    message_of,
    record_fault,
)
from nova0.controller.conductor.state import State
from nova0.controller.hosts import deferred_calls
from nova0.controller.volume import messages
from nova0.controller.volume.tables import VolumeAttachmentRow, VolumeRow


class ExtendVolumeState(State, kw_only=True):
    attachment_id: str
    volume_id: str
    size_gb: int


class ExtendVolume(ServerOperation[ExtendVolumeState]):
    kind = "extend_volume"
    notified_as = "volume_extend"
    steps = ("tell",)
    survives_reboot = True

    def event(self, step: str) -> str:
        return "compute_extend_volume"  # clients wait for Nova's name

    def tell(self) -> Done:
        if host := self._host_that_has_it():
            self.compute(host).extend_volume(self.uuid, self.state.attachment_id, self.state.size_gb)
        return Done(commit=lambda: finish_action(self))

    def _host_that_has_it(self) -> str | None:
        is_attached = self.context.store.read(lambda: VolumeAttachmentRow.one("id", self.state.attachment_id))
        return self.instance().host if is_attached else None

    def gave_up(self, error: Exception) -> Commit:
        host, is_silent = self.instance().host, isinstance(error, HostSilent)

        def commit() -> None:
            record_fault(self.uuid, message_of(error), host)
            if host and is_silent:
                deferred_calls.enqueue(host).extend_volume(self.uuid, self.state.attachment_id, self.state.size_gb)
            if volume := VolumeRow.one("id", self.state.volume_id):
                reboot = f"after a hard reboot: run `nova0 restart --hard {self.uuid}`"
                when = "when its host is reachable again" if is_silent else reboot
                text = (
                    f"The volume was extended to {self.state.size_gb} GiB, but server {self.uuid} will see the new "
                    f"size only {when}."
                )
                messages.record(volume, "extend volume", text, self.row.request_id)

        return commit
