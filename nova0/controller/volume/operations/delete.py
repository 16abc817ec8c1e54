"""Delete: end whatever else is under way, and have the host remove the volume with its snapshots.

With its host silent the volume is gone for its user at once. The operation stays, as that host's debt, until the host
answers or leaves the cluster. Nothing else has a host delete a volume: one that the store does not know is kept.
"""

from __future__ import annotations

import logging

from msgspec.structs import replace

from nova0.controller.conductor.base import Done, Failed, HostSilent, RetryAfter
from nova0.controller.db.compute_tables import HostRow
from nova0.controller.db.operation_tables import OperationRow
from nova0.controller.hosts import retry
from nova0.controller.volume import notifications, snapshots, usage, work
from nova0.controller.volume.encryption import keys
from nova0.controller.volume.operations.base import VolumeOperation, VolumeState
from nova0.controller.volume.orders import newer, on_the_wire
from nova0.controller.volume.scheduler import takeover
from nova0.controller.volume.servers import exports
from nova0.controller.volume.tables import VolumeExportRow, VolumeRow
from nova0.mesh.errors import MeshError
from nova0.objects.errors import NoSpace, Stale, VolumeError
from nova0.objects.volume import Volume
from nova0.rpcapi.volume import VolumeAPI

log = logging.getLogger(__name__)


class DeleteVolumeState(VolumeState):
    of_migration: bool = False  # Whether it deletes the copy that a migration left behind.
    old_place_of: str | None = None  # The ID of the volume, if that migration succeeded.
    host: str = ""  # This and `volume` are set when the row is deleted before the host is reachable.
    volume: Volume | None = None


class Delete(VolumeOperation[DeleteVolumeState]):
    kind = "volume.delete"
    action = "delete volume"
    during = ("deleting",)
    failed = "error_deleting"

    def act(self) -> Done | RetryAfter:
        row, context = self.volume(), self.context
        owed = [one for one in context.store.read(exports.pending) if one == self.state.old_place_of]
        if exports.deliver(context.store, context.bus, context.liveness.is_down, owed):
            if self._is_last_copy(row):
                return Done(commit=self._forget)
            return RetryAfter(seconds=retry.DELETION.pause_s)  # the new place has yet to hear that it is the volume
        try:
            if self.volume().host:  # Meanwhile, `nova0 store accept` may have made this copy the volume.
                self.tell(VolumeAPI.delete)
        except (HostSilent, NoSpace, VolumeError) as error:
            if not (isinstance(error, HostSilent) or self.state.of_migration):  # Such a copy has no user who retries.
                raise
            self.state.host, self.state.volume = str(row.host), on_the_wire(self.volume())
            return RetryAfter(seconds=retry.DELETION.pause_s, commit=self._forget, next="await_host")
        return Done(commit=self._forget)

    def _is_last_copy(self, row: VolumeRow) -> bool:
        """Return whether a migration's new host was evicted, and then log how to use the old copy, which is kept."""
        volume = self.context.store.read(lambda: VolumeRow.one("id", self.state.old_place_of))
        if volume is None or volume.host not in self.context.liveness.evicted():
            return False
        log.warning(
            "%s was evicted after volume %s had migrated there, so the old copy is kept: to use it, run "
            "`nova0 store accept --choose %s@%s`",
            *(volume.host, volume.id, row.id_in_pool, row.host),
        )
        return True

    def await_host(self) -> Done | RetryAfter:
        host, volume = self.state.host, self.state.volume
        assert volume is not None
        if self.context.store.read(lambda: HostRow.one("host", host)) is None:
            return Done()
        try:
            self.agent(host, timeout_s=0).delete(volume)
        except HostSilent:
            self._find_successor(volume)
            return RetryAfter(seconds=retry.DELETION.pause_s)
        except MeshError as error:
            log.warning("%s could not remove the deleted volume %s; retrying: %s", host, self.uuid, error.message)
            self.next_round()
            if known := newer(error, volume.generation):
                if self.state.of_migration:
                    return Done()
                self.state.volume = replace(volume, generation=known + 1)
            return RetryAfter(seconds=retry.DELETION.pause_s * 20)
        return Done()

    def _find_successor(self, volume: Volume) -> None:
        """Of a volume in a pool that another host names too."""
        liveness = self.context.liveness
        places = self.context.store.read(lambda: takeover.successors(liveness.is_alive, liveness.is_down))
        if place := places.get((self.state.host, volume.backend)):
            self.state.host, backend = place
            self.state.volume = replace(volume, backend=backend, generation=volume.generation + 1)

    def _catch_up(self, error: Stale, generation: int) -> None:
        if self.state.of_migration:
            raise Failed(
                "The database was restored to a point before this copy became the active volume, so its data was kept."
            )
        super()._catch_up(error, generation)

    def following(self, step: str) -> str | None:
        return None if step == "await_host" else super().following(step)

    def _forget(self) -> None:
        for snapshot in snapshots.of_volume(self.uuid):
            snapshot.status = "deleted"
            notifications.add("snapshot.delete.end", snapshot)
            usage.close(snapshot)
            snapshot.delete_instance()
        self.finish("deleted")
        if row := VolumeRow.one("id", self.uuid):
            usage.close(row)
            keys.release(row.key_id)
        VolumeExportRow.delete().where(VolumeExportRow.volume_id == self.uuid).execute()
        VolumeRow.delete().where(VolumeRow.id == self.uuid).execute()

    @classmethod
    def abandoned(cls, row: OperationRow) -> None:
        super().abandoned(row)
        for snapshot in snapshots.of_volume(row.subject):
            work.change(snapshot, status=cls.failed)
