"""Extend, revert and reimage: one call each, which changes a volume where it lies."""

from __future__ import annotations

from functools import partial
from typing import Any

from nova0.controller.conductor.base import Commit, Done, HostSilent, RetryAfter
from nova0.controller.db.operation_tables import OperationRow
from nova0.controller.volume import attachments, work
from nova0.controller.volume.operations.base import VolumeOperation, VolumeState, VolumeStateT
from nova0.controller.volume.operations.create import image_of
from nova0.controller.volume.scheduler import pool_selection
from nova0.controller.volume.servers import exports, growth
from nova0.controller.volume.tables import VolumeExportRow, VolumeRow, VolumeSnapshotRow
from nova0.mesh.errors import StoreMismatch
from nova0.objects.errors import NoSpace
from nova0.rpcapi.volume import VolumeAPI


class Change(VolumeOperation[VolumeStateT]):
    """One that fails before `act` has touched nothing: the volume is as it was."""

    steps = ("order", "close", "act")

    def close(self) -> Done | RetryAfter:
        """The host may not have heard of the last detach yet."""
        if self.context.store.read(VolumeExportRow.select().where(VolumeExportRow.volume_id == self.uuid).exists):
            return Done()
        return self.call_step(lambda: None, VolumeAPI.set_exports, ())

    def is_untouched(self, error: Exception) -> bool:
        is_silent = self.step == "close" and isinstance(error, HostSilent)
        return self.step == "order" or is_silent or isinstance(error, StoreMismatch)

    def gave_up(self, error: Exception) -> Commit:
        record = super().gave_up(error)

        def commit() -> None:
            record()
            row = VolumeRow.one("id", self.uuid)
            if row and row.status in self.during and self.is_untouched(error):
                work.change(row, status=attachments.resting_status(row.id))

        return commit

    def rest(self, **columns: Any) -> None:
        self.finish(attachments.resting_status(self.uuid), **columns)


class ExtendState(VolumeState, kw_only=True):
    size_before: int  # In GiB.
    offline: bool = False


class Extend(Change[ExtendState]):
    kind = "volume.resize"
    action = "extend volume"
    during = ("extending",)
    failed = "error_extending"

    def order(self) -> Done | RetryAfter:
        if self.context.liveness.is_down(
            host := self.volume().host or ""
        ):  # A failure in `act` leaves the size in doubt.
            return self.later(HostSilent(f"{host} is unreachable"))

        def commit() -> None:
            pool_selection.choose(self.stored(), lambda _: True)
            self.raise_generation()
            if self.state.offline:
                exports.withdraw(VolumeExportRow.volume_id == self.uuid)

        return Done(commit=commit)

    def act(self) -> Done | RetryAfter:
        def commit() -> None:
            self.rest()
            growth.tell_guests(self.stored(), self.row)

        return self.call_step(commit, VolumeAPI.extend)

    def is_untouched(self, error: Exception) -> bool:
        return super().is_untouched(error) or isinstance(error, NoSpace)

    @classmethod
    def abandoned(cls, row: OperationRow) -> None:
        VolumeRow.change({"id": row.subject}, size_gb=cls.state_of(row).size_before)
        super().abandoned(row)


class RevertState(VolumeState, kw_only=True):
    snapshot_id: str


class Revert(Change[RevertState]):
    kind = "volume.revert"
    action = "revert volume"
    during = ("reverting",)
    overwrites = True

    def act(self) -> Done | RetryAfter:
        def commit() -> None:
            snapshot = _release(self.row)
            self.rest(**{name: getattr(snapshot, name) for name in ("bootable", "image_properties") if snapshot})

        return self.call_step(commit, VolumeAPI.revert, self.state.snapshot_id)

    @classmethod
    def abandoned(cls, row: OperationRow) -> None:
        _release(row)
        super().abandoned(row)


def _release(operation: OperationRow) -> VolumeSnapshotRow | None:
    snapshot = VolumeSnapshotRow.one("id", Revert.state_of(operation).snapshot_id)
    if snapshot and snapshot.status == "restoring":
        work.change(snapshot, status="available")
    return snapshot


class ReimageState(VolumeState, kw_only=True):
    from_image: str
    image: dict[str, Any]  # The volume's new image properties.


class Reimage(Change[ReimageState]):
    """One that fails leaves it in `error`, always: nobody is to take its old bytes for the image's."""

    kind = "volume.reimage"
    action = "reimage volume"
    during = ("downloading",)
    overwrites = True

    def act(self) -> Done | RetryAfter:
        image = self.context.store.read(lambda: image_of(self.state.from_image))
        assert image is not None
        commit = partial(self.rest, bootable=True, image_properties=self.state.image)
        return self.call_step(commit, VolumeAPI.reimage, image, self.key())

    def is_untouched(self, error: Exception) -> bool:
        return False
