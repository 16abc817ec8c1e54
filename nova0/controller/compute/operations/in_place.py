"""The base of operations that return a server to earlier data, and keep its ID, size, ports and attachments."""

from __future__ import annotations

from typing import Any, TypeVar

import msgspec
from msgspec import field
from msgspec.structs import replace

from nova0.controller.compute import cpu_layout, server_snapshots
from nova0.controller.compute.operations.create_snapshot import VOLUME_POLL_INTERVAL_S
from nova0.controller.compute.operations.replacement import Replacement, ReplacementState
from nova0.controller.compute.server_snapshots import Settings
from nova0.controller.conductor.kinds import on_a_host
from nova0.controller.conductor.operation import Done, Failed, RetryAfter
from nova0.controller.context import RequestContext
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.db.operation_tables import UNFINISHED, OperationRow
from nova0.controller.errors import Conflict
from nova0.controller.volume import work
from nova0.controller.volume.servers import exports
from nova0.controller.volume.tables import VolumeAttachmentRow, VolumeRow, VolumeSnapshotRow
from nova0.objects.devices import device_path
from nova0.objects.instance import Cdrom, GuestSpec
from nova0.objects.states import VmState

RESTORABLE = on_a_host(VmState.ACTIVE, VmState.STOPPED, VmState.PAUSED, VmState.ERROR)


class InPlaceState(ReplacementState):
    volumes: dict[str, str] = field(default_factory=dict)  # Each volume's ID has the ID of a volume snapshot.


InPlaceStateT = TypeVar("InPlaceStateT", bound=InPlaceState)


class InPlaceRestore(Replacement[InPlaceStateT]):
    survives_reboot = True

    @staticmethod
    def data_for(
        row: InstanceRow, earlier: GuestSpec | server_snapshots.Contents, settings: Settings | None, **more: Any
    ) -> dict[str, Any]:
        """Return the operation's data, with the settings that a rebuild may have changed in the meantime.

        The settings that the disk needs in order to run are restored. Those by which users and other servers find or
        access the server are kept: its names, description, metadata, access addresses and key pair."""
        spec = {"image": earlier.image, "root_volume": earlier.root_volume, "devices": earlier.devices, **more}
        restored = replace(row.spec, **spec)
        spec["root_device_name"] = device_path("vda", earlier.devices.disk_bus)
        if restored.origin != row.spec.origin:
            spec["cpu_layout"] = cpu_layout.requested(row.spec.flavor, restored.image_properties)
            if (medium := row.spec.medium) and row.spec.image and medium.id == row.spec.image.id:
                spec["cdrom"] = Cdrom()  # A rebuild has inserted this installer.
        if settings and settings.user_data != row.user_data:
            spec["user_data_changed"] = True
        return {
            "secret": {"columns": msgspec.to_builtins(settings) or {}},
            "spec": msgspec.to_builtins(spec),
            "images": [part.id for part in restored.made_of],
            "runs": row.vm_state != VmState.STOPPED,
        }

    def switched(self, old: InstanceRow) -> None:
        bus = InstanceRow.known("uuid", self.uuid).spec.devices.disk_bus
        VolumeAttachmentRow.change({"server_id": self.uuid, "is_cdrom": False}, bus=bus)

    def revert_volumes(self) -> None:
        """Start to return the volumes to their snapshots. Call it inside a transaction."""
        exports.withdraw_of_server(self.uuid)
        for volume, snapshot in revertible(self.uuid, self.state.volumes):
            work.change(volume, status="reverting")
            work.change(snapshot, status="restoring")
            work.begin("volume.revert", volume, self.requester, snapshot_id=snapshot.id)

    @property
    def requester(self) -> RequestContext:
        return RequestContext(request_id=self.row.request_id, user_id=self.row.user_id)

    def volume_states(self, kind: str) -> set[str]:
        """Return the states of the volume operations of this kind that the restore has started."""
        condition = "subject = ? AND request_id = ? AND kind = ?"
        ids, request_id = list(self.state.volumes), self.row.request_id
        return self.context.store.read(
            lambda: {row.state for id in ids for row in OperationRow.where(condition, id, request_id, kind)}
        )

    def wait_for_volumes(self, kind: str) -> Done | RetryAfter:
        """Wait for the volume operations of this kind. Raise Failed unless all of them have succeeded."""
        if (states := self.volume_states(kind)).intersection(UNFINISHED):
            return RetryAfter(seconds=VOLUME_POLL_INTERVAL_S, at_work=True)
        if states - {"done"}:
            raise Failed("a volume could not be restored: see `openstack volume message list`")
        return Done()


def revertible(uuid: str, volumes: dict[str, str]) -> list[tuple[VolumeRow, VolumeSnapshotRow]]:
    """Return the server's volumes with their snapshots. Raise ApiError if one of them cannot be reverted now."""
    found = []
    for volume_id, snapshot_id in volumes.items():
        volume = server_snapshots.exclusive_volume(uuid, volume_id)
        if (snapshot := VolumeSnapshotRow.one("id", snapshot_id)) is None:
            raise Conflict(f"The snapshot of volume {volume_id} was deleted. Leave the volumes out.")
        work.require(snapshot, "be restored", "available")
        found.append((volume, snapshot))
    return found
