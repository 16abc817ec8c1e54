"""What the operations share by which a volume's bytes come to the controller, or go from there."""

from __future__ import annotations

import logging
from typing import TypeVar

from msgspec import field

from nova0.controller.conductor.base import Done, Failed, HostSilent, RetryAfter, message_of
from nova0.controller.db.compute_tables import HostRow
from nova0.controller.db.operation_tables import OperationRow
from nova0.controller.hosts import deferred_calls
from nova0.controller.volume import work
from nova0.controller.volume.operations.base import VolumeOperation, VolumeState, for_its_user
from nova0.mesh.errors import MeshError
from nova0.objects.errors import NoSpace
from nova0.objects.volume import CopyFormat, Volume
from nova0.rpcapi.volume import VolumeAPI

log = logging.getLogger(__name__)


class CopyState(VolumeState, kw_only=True):
    copy_id: str = field(name="copy")  # The temporary copy on the volume's host.
    max_bytes: int | None = field(name="most_bytes", default=None)


CopyStateT = TypeVar("CopyStateT", bound=CopyState)


class Copying(VolumeOperation[CopyStateT]):
    def copy_step(
        self, disk_format: CopyFormat, most_bytes: int, snapshot_id: str | None = None, remedy: str = ""
    ) -> Done | RetryAfter:
        """Copy the volume on its host. If the copy exceeds `most_bytes`, fail with an error that ends in `remedy`."""
        if self.state.max_bytes is None:  # so that it is the same call after a restart
            self.state.max_bytes = min(most_bytes, 1 << 48)
            self.write(lambda: OperationRow.change({"uuid": self.row.uuid}, data=self.data))
        most_bytes = self.state.max_bytes
        try:
            return self.call_step(
                lambda: None, VolumeAPI.make_copy, self.state.copy_id, disk_format, snapshot_id, most_bytes
            )
        except NoSpace as error:
            if error.data.get("over") is not True:
                raise
            raise Failed(
                f"The volume data exceeds the {most_bytes // 2**20} MiB allowed by the quota and the free space in "
                f"image storage: delete images or backups, or ask an administrator. {remedy}".rstrip()
            ) from error

    def drop_copy(self) -> None:
        try:
            self.tell(VolumeAPI.drop_copy, self.state.copy_id)
        except HostSilent:
            self.write(lambda: work.drop_copy_later(self.row, self.stored(), self.state.copy_id))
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


class DropCopyState(VolumeState, kw_only=True):
    host: str | None
    volume: Volume


class DropCopy(VolumeOperation[DropCopyState]):
    """Remove a leftover copy now, or defer the call. The subject is the copy, so the volume is not blocked."""

    kind = "volume.drop_copy"
    steps = ("await_host",)

    def await_host(self) -> Done:
        host, volume = self.state.host or "", self.state.volume
        try:
            if self.context.store.read(lambda: HostRow.one("host", host)):
                self.agent(host, timeout_s=0).drop_copy(volume, self.uuid)
        except HostSilent:
            return Done(commit=lambda: deferred_calls.enqueue_drop_copy(host, volume, self.uuid))
        except MeshError as error:
            log.warning("a temporary copy remains on %s until its volume is deleted: %s", host, error.message)
        return Done()
