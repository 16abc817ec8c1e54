"""What the operations share by which a volume's bytes come to the controller, or go from there."""

from __future__ import annotations

import logging

from nova0.controller.conductor.operation import Done, Failed, RetryAfter, Wait, message_of
from nova0.controller.db.operation_tables import OperationRow
from nova0.controller.volume.operations.base import VolumeOperation, for_its_user
from nova0.mesh.errors import MeshError
from nova0.objects.errors import NoSpace

log = logging.getLogger(__name__)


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
                f"Its bytes are more than the {most_bytes // 2**20} MiB for which there is quota and room in the "
                "cloud's image storage: delete images or backups, or ask an administrator."
            ) from error

    def run_step(self) -> Done | RetryAfter | Wait:
        """Steps are long: each has all of `host_timeout`."""
        outcome = super().run_step()
        if isinstance(outcome, Done):
            self.data.pop("silent_since", None)
        return outcome

    def drop_copy(self) -> None:
        try:
            self.tell("drop_copy", self.data["copy"])
        except MeshError as error:
            log.warning("a copy of volume %s stays on its host until that is deleted: %s", self.uuid, error.message)

    def failure(self, error: Exception) -> str:
        """After the way back only this is left of the error."""
        log.warning("%s of %s, %s: %s", self.kind, self.uuid, self.row.request_id, message_of(error))
        return for_its_user(error, self.row.request_id)
