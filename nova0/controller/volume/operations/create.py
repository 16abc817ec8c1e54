"""Create: choose a pool, and have its host make the volume. One that failed keeps its pool, so that its delete removes
whatever the host has of it."""

from __future__ import annotations

from typing import Any

from msgspec import field

from nova0.controller.conductor.base import Done, Failed, RetryAfter
from nova0.controller.hosts import zones
from nova0.controller.image import catalogue
from nova0.controller.servers import driver_support
from nova0.controller.volume import attachments, types, work
from nova0.controller.volume.encryption import keys, wrapping
from nova0.controller.volume.operations.base import VolumeOperation, VolumeState
from nova0.controller.volume.scheduler import pool_selection, server_host
from nova0.controller.volume.tables import VolumeRow, VolumeSnapshotRow
from nova0.disk_image.layout import ROOT_TAR
from nova0.objects.capabilities import Operation
from nova0.objects.image import ImageRef
from nova0.objects.volume import Source
from nova0.rpcapi.volume import VolumeAPI

SERVER_POLL_INTERVAL_S = 0.1


class CreateState(VolumeState, kw_only=True):
    from_image: str | None
    hints: dict[str, Any] = field(default_factory=dict)


class Create(VolumeOperation[CreateState]):
    kind = "volume.create"
    action = "create volume"
    steps = ("schedule", "act")
    during = ("creating", "downloading")

    def schedule(self) -> Done | RetryAfter:
        """Choose the pool in the transaction, so that no two volumes are promised the same space."""
        if self.context.store.read(lambda: server_host.is_undecided(self.stored())):
            return RetryAfter(seconds=SERVER_POLL_INTERVAL_S)
        store, is_new = self.context.store, self.wrapped_key() == ""
        luks2 = is_new and store.read(lambda: types.luks_version(types.of(self.stored().type_id))) == 2
        wrapped = wrapping.new(self.context.state_dir, store.read(keys.some_wrapped), luks2) if is_new else ""

        def commit() -> None:
            row = self.stored()
            if row.key_id and wrapped:
                keys.fill(row.key_id, wrapped)
            is_alive, preferred = self.context.liveness.is_alive, server_host.preferred(row)
            also = _conditions_of(self.state.from_image)
            host, backend = pool_selection.choose(row, is_alive, self.state.hints, also, preferred)
            status = "downloading" if self.state.from_image and row.status == "creating" else row.status
            work.change(row, host=host, backend=backend, zone=row.zone or zones.zone_of(host), status=status)

        return Done(commit=commit)

    def act(self) -> Done | RetryAfter:
        source, image = self.context.store.read(lambda: (_source(self.stored()), image_of(self.state.from_image)))
        key = None if source else self.key()
        return self.call_step(
            lambda: self.finish(attachments.resting_status(self.uuid)), VolumeAPI.create, source, image, key
        )


def _conditions_of(image_id: str | None) -> list[pool_selection.Condition]:
    """Return the conditions for a pool that is to get an image. Only some hosts can convert a container image."""
    if not image_id or (image := catalogue.ref(image_id)) is None or image.disk_format != ROOT_TAR:
        return []
    able = driver_support.hosts_with(Operation.CONTAINER_ROOT_VOLUMES)
    why = "none is on a host with the lxc driver of a current release, which a container image needs"
    return [(lambda view: view.host in able, why)]


def _source(row: VolumeRow) -> Source | None:
    if row.snapshot_id is None:
        return None if row.source_volume_id is None else Source(volume_id=_in_pool(row.source_volume_id))
    snapshot = VolumeSnapshotRow.one("id", row.snapshot_id)
    if snapshot is None:
        raise Failed(f"snapshot {row.snapshot_id} was deleted while the volume was being created")
    return Source(volume_id=_in_pool(snapshot.volume_id), snapshot_id=snapshot.id)


def _in_pool(volume_id: str) -> str:
    row = VolumeRow.one("id", volume_id)
    return row.id_in_pool if row else volume_id


def image_of(image_id: str | None) -> ImageRef | None:
    """In a transaction."""
    image = catalogue.ref(image_id) if image_id else None
    if image_id and image is None:
        raise Failed(f"image {image_id} is not active any more")
    return image
