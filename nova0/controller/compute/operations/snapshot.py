"""Snapshot: the root disk, as it is at one moment, becomes an image. The server stays as it is.

If the root disk is a volume, each volume gets a snapshot, and the image is empty and names them. An image from EC2
also names snapshots of the data volumes if the root disk is local, and can have the guest shut down meanwhile."""

from __future__ import annotations

from pathlib import Path
from typing import Any, ClassVar

from msgspec import field

from nova0.controller.compute.operations.create_snapshot import await_volume_snapshots
from nova0.controller.compute.operations.reboot import SOFT
from nova0.controller.compute.operations.staged import StagedOperation, StagedState, new_disk_id
from nova0.controller.conductor.kinds import Payload, ServerAction, Task, on_a_host
from nova0.controller.conductor.operation import Done, Failed, HostSilent, RetryAfter, raise_generation, set_instance
from nova0.controller.context import RequestContext
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.db.image_tables import ImageRow
from nova0.controller.db.operation_tables import OperationRow
from nova0.controller.errors import BadRequest, Forbidden
from nova0.controller.hosts import deferred_calls
from nova0.controller.image import catalogue, fields, storage
from nova0.controller.image.operations.image_upload import ImageUpload
from nova0.controller.quota import check as quota
from nova0.controller.quota import images as image_quota
from nova0.controller.servers import block_devices, preconditions, server_actions
from nova0.controller.volume.servers import snapshot_images
from nova0.mesh.errors import FileIncomplete
from nova0.objects.states import PowerState, TaskState, VmState
from nova0.system import atomic_file
from nova0.system.threads import offload

HAS_A_DISK = on_a_host(VmState.ACTIVE, VmState.STOPPED, VmState.PAUSED, VmState.SUSPENDED, lock_blocks=False)
_NOT_INHERITED = (
    "backup_type",
    "img_signature",
    "owner_specified.",
    "os_hash_",
    "cache_in_nova",
    "bittorrent",
    "img_unpack",
)
_NEXT_WITH_REBOOT = {"begin": "power_off", "power_off": "take", "export": "start", "start": "upload"}


class SnapshotState(StagedState):
    image_id: str = ""
    snapshots: list[str] = field(default_factory=list)  # The IDs of the volume snapshots.
    has_local_root: bool = False  # The image gets a copy of the root disk in addition to the snapshots.
    snapshots_taken: bool = False
    reboots: bool = False  # The guest is off while its disks are saved.
    quiesces: bool = False
    frozen: bool | None = None  # Whether the guest could be frozen. None: it was not tried yet.
    backup_type: str = ""  # Only for a backup.
    rotated_types: tuple[str, ...] = ()  # These types count too, because a plan's type changes with its period.
    rotation: int | float | str | None = None  # The number of backups to keep. Earlier versions stored it unparsed.


class Snapshot(StagedOperation[SnapshotState], ImageUpload[SnapshotState]):
    kind = "snapshot"
    shown_as = "createImage"
    steps: ClassVar[tuple[str, ...]] = ("begin", "export", "upload", "finish")
    starts_guest = True
    uploading: ClassVar[TaskState] = TaskState.IMAGE_UPLOADING
    actions = (
        ServerAction(
            name="createImage", task=Task(name="createImage", allowed=HAS_A_DISK, state=TaskState.IMAGE_SNAPSHOT)
        ),
    )

    @classmethod
    def accept(cls, row: InstanceRow, context: RequestContext, body: Any) -> dict[str, Any]:
        if reboots := bool(body.get("reboot")) and row.vm_state == VmState.ACTIVE:
            preconditions.check(SOFT.name, SOFT.allowed, row, context)
        data: dict[str, Any] = {"reboots": True} if reboots else {}
        if not (row.spec.root_volume or body.get("mappings")):
            return cls.queued(row, context, body, {}) | data
        ids, marks = snapshot_images.take(row, context, body["name"].strip(), body.get("mappings"), reboots=reboots)
        data |= {"snapshots": ids, "quiesces": bool(ids) and not reboots and snapshot_images.is_quiesced(row)}
        data |= {"format": "raw"} if row.spec.root_volume else {"has_local_root": True}
        return cls.queued(row, context, body, marks) | data

    @staticmethod
    def queued(
        row: InstanceRow, context: RequestContext, body: Any, marks: dict[str, str], **columns: Any
    ) -> dict[str, Any]:
        """Write the image's row, with the properties of the server's own image; the operation's data."""
        owner, spec, given = context.project_id or row.project_id, row.spec, body.get("metadata", {})
        quota.metadata_items(owner, len(given))
        for name in given:
            if name in fields.READ_ONLY or name in fields.CHECKS or name.startswith(("os_glance", "locations")):
                raise BadRequest(f"metadata: {name} is a reserved image attribute and cannot be used as a property.")
        properties = {name: text for name, text in spec.image_properties.items() if not name.startswith(_NOT_INHERITED)}
        if spec.root_volume:  # its image metadata has also what was an attribute of the image
            own = (*fields.READ_ONLY, *fields.CHECKS, "image_id", "image_name", "locations")
            properties = {
                name: text for name, text in properties.items() if name not in own and not name.startswith("os_glance")
            }
        properties.pop(block_devices.PROPERTY, None)
        fields.check_protected(context, properties, properties | given)
        properties |= {"image_type": "snapshot"} | given
        properties |= {"instance_uuid": row.uuid, "user_id": row.user_id, "base_image_ref": row.image_id or ""}
        try:
            image_quota.one_more(owner)
            image_quota.bytes_more(owner, 1)
            image_quota.properties(owner, {}, properties | marks)
        except image_quota.OverLimit as error:
            raise Forbidden(str(error)) from None
        image = ImageRow.create(
            name=body["name"].strip(),
            owner=owner,
            visibility="private",
            container_format="bare",
            min_disk=0 if spec.root_volume else spec.flavor.root_gb,
            min_ram=spec.image.min_ram_mb if spec.image else 0,
            properties=properties | marks,
            **columns,
        )
        return {"image_id": image.id, "disk": new_disk_id()}

    @classmethod
    def abandoned(cls, row: OperationRow) -> None:
        """An image that is whole stays."""
        state = cls.state_of(row)
        if not catalogue.ref(state.image_id):
            catalogue.delete(state.image_id)
            if ids := state.snapshots:
                snapshot_images.drop(ids, server_actions.system_context(InstanceRow.known("uuid", row.subject)))

    @classmethod
    def payload(cls, row: InstanceRow, data: dict[str, Any]) -> Payload:
        return "InstanceActionSnapshotPayload", "1.9", {"snapshot_image_id": data.get("image_id")}

    def following(self, step: str) -> str | None:
        return _NEXT_WITH_REBOOT[step] if self.state.reboots and step in _NEXT_WITH_REBOOT else super().following(step)

    def take(self) -> Done:
        """Begin the volume snapshots, which have waited for the guest to be off or frozen."""
        context = RequestContext(request_id=self.row.request_id, user_id=self.row.user_id)
        return Done(commit=lambda: snapshot_images.begin(self.state.snapshots, context), next="export")

    def start(self) -> Done:
        row, host = self.placed()
        self.starting(host).start(self.uuid, row.generation)
        return Done(commit=lambda: set_instance(self.uuid, power_state=PowerState.RUNNING))

    def export(self) -> Done | RetryAfter:
        if not self.state.snapshots or self.state.snapshots_taken:
            return super().export()
        if self.state.quiesces and self.state.frozen is None:
            return self._freeze()
        if pending := await_volume_snapshots(self, self.state.snapshots):
            return pending
        if self.state.quiesces:
            self._see_quiesced(self.compute(self.source).thaw(self.uuid))
        if self.state.has_local_root:
            self.state.snapshots_taken = True
            return Done(next="export")
        return Done(commit=self.exported)

    def _freeze(self) -> Done:
        """All snapshots are of the one moment at which the guest stands still."""
        row, host = self.placed()
        self.state.frozen = self.compute(host).freeze(self.uuid, row.generation)
        self._see_quiesced(self.state.frozen)
        return self.take()

    def _see_quiesced(self, is_frozen: bool) -> None:
        if not is_frozen and self.instance().spec.image_says("os_require_quiesce"):
            raise Failed(
                "the image sets os_require_quiesce, but the guest could not be quiesced: stop the server first"
            )

    def give_back(self, row: InstanceRow) -> None:
        super().give_back(row)
        if self.state.quiesces and self.row.state == "undoing" and row.host:
            deferred_calls.enqueue(row.host).thaw(self.uuid)

    def _fetch(self, path: Path) -> None:
        if self.state.snapshots and not self.state.has_local_root:
            offload(atomic_file.write, path, b"")
        else:
            super()._fetch(path)

    def exported(self) -> None:
        if self.state.format not in ("qcow2", "raw", "root-tar", "vmdk"):
            raise Failed(f"{self.source} made a copy in the unknown format {self.state.format}")
        set_instance(self.uuid, task_state=self.uploading, progress=0)

    def upload(self) -> Done | RetryAfter:
        try:
            self.make_image()
        except (HostSilent, FileIncomplete) as error:
            return self.again(error)

        def commit() -> None:
            raise_generation(self.uuid)  # an export that comes late would make the copy again
            self.give_back(InstanceRow.known("uuid", self.uuid))
            self.uploaded()

        return Done(commit=commit, no_return=True)

    def uploaded(self) -> None:
        """In the transaction that ends `upload`."""

    def roll_back(self) -> Done:
        if self.state.image_id:
            offload(storage.remove_fetched, self.context.state_dir, self.state.image_id)
        return super().roll_back()
