"""Unshelve: the server runs again, where it is or on a host that gets its disk from the image. The image goes."""

from __future__ import annotations

from typing import Any

import msgspec
from msgspec import UNSET, UnsetType

from nova0.controller.compute.operations.move import Move, MoveState
from nova0.controller.compute.operations.staged import new_disk_id
from nova0.controller.conductor.kinds import Rule, ServerAction, Task
from nova0.controller.conductor.operation import Done, Failed
from nova0.controller.context import RequestContext
from nova0.controller.db.compute_tables import InstanceRow, ShelvedFirmwareRow
from nova0.controller.db.image_tables import ImageRow
from nova0.controller.errors import BadRequest, Conflict, Forbidden
from nova0.controller.hosts import zones
from nova0.controller.image import cache, catalogue, storage
from nova0.controller.image.stores.base import ImageStoreFailed
from nova0.mesh.streams.files import FileOffer, Files
from nova0.objects.states import TaskState, VmState

UNSHELVE = Task(
    name="unshelve",
    allowed=Rule(vm_states=frozenset({VmState.SHELVED, VmState.SHELVED_OFFLOADED})),
    state=TaskState.UNSHELVING,
    data={"runs": True, "columns": {"shelved_image_id": None}},
)


class UnshelveOptions(msgspec.Struct, frozen=True, kw_only=True):
    host: str | None = None
    zone: str | UnsetType | None = UNSET


class UnshelveState(MoveState):
    image_id: str = ""  # The image that contains the root disk, unless that is a volume.


class Unshelve(Move[UnshelveState]):
    kind = "unshelve"
    steps = ("begin", "schedule", "transfer", "define", "switch", "start", "finish")
    ejects = True
    actions = (ServerAction(name="unshelve", task=UNSHELVE),)

    @classmethod
    def accept(cls, row: InstanceRow, context: RequestContext, body: UnshelveOptions) -> dict[str, Any]:
        host, zone = body.host, row.spec.zone if body.zone is UNSET else body.zone
        if host and not context.is_admin:
            raise Forbidden("Policy doesn't allow os_compute_api:os-shelve:unshelve_to_host to be performed.")
        if row.host:
            if body != UnshelveOptions():
                raise Conflict(
                    f"Instance {row.uuid} is still on its host: offload it before you specify a zone or a host."
                )
            return {"target": row.host, "image_id": row.shelved_image_id or "", "spec": {"shelved": False}}
        cls.check_host(host)
        if zone is not None and not zones.exists(zone):
            raise BadRequest(f"The requested availability zone is not available: {zone}")
        if host and zone not in (None, zones.zones_of_hosts().get(host, zones.default_zone())):
            raise Conflict(f'Host "{host}" is not in the availability zone "{zone}".')
        image = catalogue.ref(row.shelved_image_id or "")
        if image is None and not row.spec.root_volume:
            raise Conflict(
                f"Image {row.shelved_image_id}, which contains the disk of instance {row.uuid}, is not active."
            )
        disk = new_disk_id()
        return {
            "host": host,
            "disk": disk,
            **(
                {"image_id": image.id, "format": image.disk_format}
                if image
                else {"image_id": "", "skipped": ["transfer"]}
            ),
            "images": cls.images_of(row),
            "spec": {"disk": disk, "zone": zone, "shelved": False} | cls.cdrom_of(row),
        }

    def following(self, step: str) -> str | None:
        return "define" if step == "begin" and self.source else super().following(step)

    def offered(self, peer: str) -> FileOffer:
        image = self.context.store.read(lambda: ImageRow.one("id", self.state.image_id))
        try:
            file = cache.file_of(self.context.state_dir, image, self.raise_if_interrupted)
            return Files(self.context.bus).offer(file, peer=peer)
        except (ImageStoreFailed, storage.StorageFull) as error:
            raise Failed(f"image {self.state.image_id}: {error}") from error
        except OSError as error:
            where = f"image {self.state.image_id} on {self.context.bus.host}"
            raise Failed(f"{where}: {error.strerror}: restore the image file from a backup") from error

    def define(self) -> Done:
        done = super().define()
        kept = self.context.store.read(lambda: ShelvedFirmwareRow.one("instance_uuid", self.uuid))
        if kept and not self.source:
            self.write_firmware_state(kept.state)
        return done

    def switched(self, old: InstanceRow) -> None:
        ShelvedFirmwareRow.drop(self.uuid)
        if not self.source:
            super().switched(old)
        ImageRow.change({"id": self.state.image_id}, protected=False)

    def finished(self) -> None:
        """Only now: where the guest did not start, the image stays as a snapshot."""
        super().finished()
        catalogue.delete(self.state.image_id)

    def give_back(self, row: InstanceRow) -> None:
        if self.state.disk:
            super().give_back(row)
