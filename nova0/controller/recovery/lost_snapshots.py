"""Compares the volume snapshots of a restored database with those that the hosts have."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection
from functools import partial

from nova0.controller.conductor.operation import OperationContext
from nova0.controller.db.image_tables import ImageRow
from nova0.controller.db.sql.connection import Connection
from nova0.controller.errors import Conflict
from nova0.controller.recovery.differences import Finding
from nova0.controller.recovery.inventory import Inventory
from nova0.controller.servers import block_devices
from nova0.controller.volume import work
from nova0.controller.volume.tables import VolumeRow, VolumeSnapshotRow
from nova0.mesh.errors import MeshError, UnknownMethod
from nova0.objects.recovery import Difference
from nova0.rpcapi.volume import VolumeAPI

_INHERITED = ("project_id", "user_id", "size_gb", "bootable", "image_properties")


def mark(replaced: Connection) -> list[str]:
    """Give the lost snapshots the status `error`, and return a line for each of them and for each image that needs one.

    Call this in a transaction on the backup. `replaced` must be a later state of the same database."""
    with replaced.bound():
        kept = {row.id for row in VolumeSnapshotRow.where("status NOT IN ('deleting', 'error')")}
    lost = [row.id for row in VolumeSnapshotRow.where("status = 'available' ORDER BY id") if row.id not in kept]
    for id in lost:
        VolumeSnapshotRow.change({"id": id}, status="error")
    images = _images_by_snapshot()
    return [f"the data of volume snapshot {id} is missing, because it was deleted after the backup" for id in lost] + [
        f"image {image} needs the missing volume snapshot {id}" for id in lost for image in images[id]
    ]


def find(context: OperationContext, inventory: Inventory, missing_volumes: Collection[str]) -> list[Finding]:
    """Return a finding for each snapshot that no host has, and for each one that only a host has.

    The snapshots of a missing volume keep their status, because a fenced host may return with that volume."""
    by_volume: dict[str, list[VolumeSnapshotRow]] = defaultdict(list, {id: [] for id in inventory.volumes})
    stored = context.store.read(lambda: VolumeSnapshotRow.where("TRUE ORDER BY id"))
    for row in (row for row in stored if row.status in ("available", "error")):
        by_volume[row.volume_id].append(row)
    images, found, known = context.store.read(_images_by_snapshot), [], {row.id for row in stored}
    for volume_id, rows in by_volume.items():
        copies = inventory.volumes.get(volume_id, [])
        if not copies and volume_id not in missing_volumes:
            continue  # The comparison already names the host that has not answered.
        present, failure = set(), ""
        for host, copy in copies:
            try:
                present |= set(context.bus.stub(VolumeAPI, host).snapshots(copy.volume))
            except UnknownMethod:
                failure = f"{host} runs an older release of nova0, so upgrade it"
            except MeshError as error:
                failure = error.message
        if context.store.read(partial(inventory.is_busy, volume_id)):
            continue
        for id in sorted(present - known):
            detail, lost = f"of volume {volume_id} is newer than the database", ["name", "time", "metadata"]
            new = Difference(kind="snapshot", id=id, name=f"adopted-{id}", state="new", detail=detail, lost=lost)
            found.append(Finding(new, partial(_adopt, inventory, volume_id, id), is_optional=True))
        for row in (row for row in rows if row.id not in present):
            shown = partial(Difference, kind="snapshot", id=row.id, name=row.name or "")
            if failure:
                found.append(Finding(shown(state="unreachable", detail=f"was not compared: {failure}")))
                continue
            detail = "; ".join(
                [f"has no data in volume {volume_id}", *(f"image {id} needs it" for id in images[row.id])]
            )
            update = partial(_set_error, inventory, row.id) if copies and row.status == "available" else None
            found.append(Finding(shown(state="missing", detail=detail), update))
    return found


def _adopt(inventory: Inventory, volume_id: str, id: str) -> list[str]:
    """Add a snapshot with the current size and image properties of its volume."""
    volume = VolumeRow.one("id", volume_id)
    if volume is None or inventory.is_busy(volume_id) or VolumeSnapshotRow.one("id", id):
        raise Conflict("Its volume is busy or was not adopted. Run the command again.")
    inherited = {name: getattr(volume, name) for name in _INHERITED}
    VolumeSnapshotRow.create(
        id=id, volume_id=volume_id, name=f"adopted-{id}", status="available", progress="100%", **inherited
    )
    return []


def _set_error(inventory: Inventory, id: str) -> list[str]:
    row = VolumeSnapshotRow.one("id", id)
    if row is None or inventory.is_busy(row.volume_id):
        raise Conflict("An operation has started in the meantime. Run the command again.")
    work.change(row, status="error")
    return ["its status is now error"]


def _images_by_snapshot() -> dict[str, list[str]]:
    found = defaultdict(list)
    for image in ImageRow.where("deleted_at IS NULL ORDER BY id"):
        for one in block_devices.listed_in(image):
            found[one["snapshot_id"]].append(image.id)
    return found
