"""Delete: end whatever else is under way, and have the host remove the volume with its snapshots.

With its host silent the volume is gone for its user at once. The operation stays, as that host's debt, until the host
answers or leaves the cluster. Nothing else has a host delete a volume: one that the store does not know is kept.
"""

from __future__ import annotations

import logging

import msgspec

from nova0.controller.conductor.base import Done, Failed, HostSilent, RetryAfter
from nova0.controller.db.compute_tables import HostRow
from nova0.controller.db.operation_tables import OperationRow
from nova0.controller.notifications import volumes as notifications
from nova0.controller.volume import snapshots, usage, work
from nova0.controller.volume.encryption import keys
from nova0.controller.volume.operations.base import VolumeOperation
from nova0.controller.volume.orders import newer, on_the_wire
from nova0.controller.volume.scheduler import takeover
from nova0.controller.volume.servers import exports
from nova0.controller.volume.tables import VolumeExportRow, VolumeRow
from nova0.mesh.errors import MeshError
from nova0.objects.errors import Stale
from nova0.objects.volume import Volume

log = logging.getLogger(__name__)
LOOK_S = 3.0  # how often a silent host is looked for


class Delete(VolumeOperation):
    kind = "volume.delete"
    action = "delete volume"
    during = ("deleting",)
    failed = "error_deleting"

    def act(self) -> Done | RetryAfter:
        row, context = self.volume(), self.context
        owed = [one for one in context.store.read(exports.owed) if one == self.data.get("old_place_of")]
        if exports.pay(context.store, context.bus, context.liveness.is_down, owed):
            return RetryAfter(seconds=LOOK_S)  # the new place has yet to hear that it is the volume
        try:
            if row.host:
                self.tell("delete")
        except HostSilent:
            self.data |= {"host": row.host, "volume": msgspec.to_builtins(on_the_wire(self.volume()))}
            return RetryAfter(seconds=LOOK_S, commit=self._forget, next="await_host")
        return Done(commit=self._forget)

    def await_host(self) -> Done | RetryAfter:
        host = self.data["host"]
        if self.context.store.read(lambda: HostRow.one("host", host)) is None:
            return Done()
        try:
            self.ask(host, "delete", msgspec.convert(self.data["volume"], Volume), timeout_s=0)
        except HostSilent:
            self._find_successor()
            return RetryAfter(seconds=LOOK_S)
        except MeshError as error:
            log.warning("%s could not remove the deleted volume %s; retrying: %s", host, self.uuid, error.message)
            self.next_round()
            if known := newer(error, self.data["volume"]["generation"]):
                if self.data.get("of_migration"):
                    return Done()
                self.data["volume"]["generation"] = known + 1
            return RetryAfter(seconds=LOOK_S * 20)
        return Done()

    def _find_successor(self) -> None:
        """Of a volume in a pool that another host names too."""
        liveness, volume = self.context.liveness, self.data["volume"]
        places = self.context.store.read(lambda: takeover.successors(liveness.is_alive, liveness.is_down))
        if place := places.get((self.data["host"], volume["backend"])):
            self.data["host"], volume["backend"] = place
            volume["generation"] += 1

    def _catch_up(self, error: Stale, generation: int) -> None:
        if self.data.get("of_migration"):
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
