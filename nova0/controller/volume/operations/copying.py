"""What the operations share by which a volume's bytes come to the controller, or go from there."""

from __future__ import annotations

import logging

import msgspec

from nova0.controller.conductor.base import Done, Failed, HostSilent, RetryAfter, message_of
from nova0.controller.db.compute_tables import HostRow
from nova0.controller.db.operation_tables import OperationRow
from nova0.controller.volume import work
from nova0.controller.volume.operations.base import VolumeOperation, for_its_user
from nova0.mesh.errors import MeshError
from nova0.objects.errors import NoSpace
from nova0.objects.volume import Volume

log = logging.getLogger(__name__)
DROP_LOOK_S = 3.0  # how often a silent host is looked for


class Copying(VolumeOperation):
    """`data["copy"]` is the id of the copy on the volume's host."""

    def copy_step(self, disk_format: str, most_bytes: int, snapshot_id: str | None = None) -> Done | RetryAfter:
        """Its host makes the copy, and gives up as soon as that is over `most_bytes`."""
        if "most_bytes" not in self.data:  # so that it is the same call after a restart
            self.data["most_bytes"] = min(most_bytes, 1 << 48)
            self.write(lambda: OperationRow.change({"uuid": self.row.uuid}, data=self.data))
        most_bytes = self.data["most_bytes"]
        try:
            return self.call_step(lambda: None, "make_copy", self.data["copy"], disk_format, snapshot_id, most_bytes)
        except NoSpace as error:
            if error.data.get("over") is not True:
                raise
            raise Failed(
                f"The volume data exceeds the {most_bytes // 2**20} MiB allowed by the quota and the free space in "
                "image storage: delete images or backups, or ask an administrator."
            ) from error

    def drop_copy(self) -> None:
        try:
            self.tell("drop_copy", self.data["copy"])
        except HostSilent:
            self.write(lambda: work.drop_copy_later(self.row, self.stored(), self.data["copy"]))
        except MeshError as error:
            log.warning(
                "a temporary copy of volume %s remains on its host until the volume is deleted: %s",
                self.uuid,
                error.message,
            )

    def failure(self, error: Exception) -> str:
        """After the way back only this is left of the error."""
        log.warning("%s of %s, %s: %s", self.kind, self.uuid, self.row.request_id, message_of(error))
        return for_its_user(error, self.row.request_id)


class DropCopy(VolumeOperation):
    """A copy that was left on a silent host: its debt, until it answers or leaves. The subject is the copy, so that no
    work on the volume waits for it."""

    kind = "volume.drop_copy"
    steps = ("await_host",)

    def await_host(self) -> Done | RetryAfter:
        host = self.data["host"]
        try:
            if self.context.store.read(lambda: HostRow.one("host", host)):
                self.ask(host, "drop_copy", msgspec.convert(self.data["volume"], Volume), self.uuid, timeout_s=0)
        except HostSilent:
            return RetryAfter(seconds=DROP_LOOK_S)
        except MeshError as error:
            log.warning("a temporary copy remains on %s until its volume is deleted: %s", host, error.message)
        return Done()
