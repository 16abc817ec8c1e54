"""Verifies that an iSCSI LUN can be opened, and charges its size to the project."""

from __future__ import annotations

from nova0.controller.conductor.base import Done, Failed, HostSilent, RetryAfter
from nova0.controller.db.operation_tables import OperationRow
from nova0.controller.errors import ApiError
from nova0.controller.hosts import deferred_calls
from nova0.controller.volume import quotas, types
from nova0.controller.volume.operations.base import VolumeOperation, VolumeState
from nova0.controller.volume.tables import VolumeRow
from nova0.objects.errors import VolumeError
from nova0.rpcapi.volume import VolumeAPI


class Manage(VolumeOperation[VolumeState]):
    kind = "volume.manage_existing"
    action = "manage volume"
    steps = ("act",)
    during = ("creating",)

    def act(self) -> Done | RetryAfter:
        try:
            size_gb = -(-self.tell(VolumeAPI.lun_size) // 2**30)
        except HostSilent as error:
            return self.later(error)
        except VolumeError as error:
            raise Failed(error.message) from error
        if not size_gb:
            raise Failed("The LUN is not a disk. On some targets, the first disk has the number 1.")

        def commit() -> None:
            row = self.stored()
            try:
                types.check_size(types.of(row.type_id), size_gb)
                quotas.check(row.project_id, types.of(row.type_id), gigabytes=size_gb, size_gb=size_gb)
            except ApiError as error:
                raise Failed(error.message) from error
            self.finish("available", size_gb=size_gb)
            deferred_calls.enqueue_exports(row.id)  # This call makes the pool's host record the volume.

        return Done(commit=commit)

    @classmethod
    def abandoned(cls, row: OperationRow) -> None:
        """Release the LUN, so that the volume can be deleted like any other that has failed."""
        VolumeRow.change({"id": row.subject}, host=None, backend=None, lun=None)
        super().abandoned(row)
