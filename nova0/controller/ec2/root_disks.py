"""Presents local root disks as volumes, and their copies as snapshots. The Block Storage service knows neither.

A root disk's row is its server, whose UUID gives the volume ID. A root snapshot is a hidden image with a record.
"""

from __future__ import annotations

import math
from typing import Any

from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.db.image_tables import ImageRow
from nova0.controller.ec2 import kinds
from nova0.controller.ec2.account import Account, Kind, rows_in, unsupported
from nova0.controller.ec2.kinds import SNAPSHOT, VOLUME
from nova0.controller.errors import AwsError
from nova0.controller.image import boot_image
from nova0.controller.volume.tables import VolumeRow, VolumeSnapshotRow


def id_of(server: InstanceRow) -> str | None:
    """Return the volume ID of a server's local root disk, or None if the server has no such disk."""
    return None if server.deleted_at or server.shown_spec.root_volume else VOLUME.id_of(server.uuid)


def size_gb(server: InstanceRow) -> int:
    """Return the size of a local root disk. With a flavor that sets none, the disk is as large as its image."""
    return server.shown_spec.flavor.root_gb or max(1, math.ceil(boot_image.disk_bytes(server.image_id or "") / 2**30))


def refusal(feature: str) -> AwsError:
    return unsupported(f"{feature} for a local root disk. A root mapping in RunInstances makes that disk a volume")


def kind_of(account: Account, id: str) -> Kind[Any] | None:
    """Return the kind of any resource ID. Root disks and their snapshots share the prefixes of other kinds."""
    prefix = id.partition("-")[0]
    return next((one for one in KINDS if one.prefix == prefix and account.find(one, id)), kinds.BY_PREFIX.get(prefix))


def _disks(account: Account, condition: str = "TRUE", *values: str) -> dict[str, InstanceRow]:
    rows = InstanceRow.where(f"project_id = ? AND deleted_at IS NULL AND {condition}", account.project_id, *values)
    return {id: row for row in rows if (id := id_of(row))}


def _disk(account: Account, id: str) -> InstanceRow | None:
    return _disks(account, "uuid >= ? AND uuid < ?", id[4:12], f"{id[4:12]}~").get(id)


def _snapshots(account: Account, *ids: str) -> dict[str, ImageRow]:
    """Load root snapshots. An image that was deleted before it got its data stands for a snapshot that failed."""
    uuids = filter(None, (account.record(id).data.get("image") for id in ids or account.records(SNAPSHOT.prefix)))
    rows = rows_in(ImageRow, "id", uuids, "owner = ? AND (deleted_at IS NULL OR sha512 IS NULL)", account.project_id)
    return {SNAPSHOT.id_of(row.id): row for row in rows}


def _like(kind: Kind[Any]) -> tuple[str, str, str]:
    return kind.prefix, kind.name, kind.not_found


def _either(first: Kind[Any], second: Kind[Any]) -> Kind[Any]:
    return Kind(
        *_like(first),
        lambda account: account.all(first) | account.all(second),
        lambda account, id: account.find(first, id) or account.find(second, id),
    )


ROOT_DISK = Kind(*_like(VOLUME), _disks, _disk)
ROOT_SNAPSHOT = Kind(*_like(SNAPSHOT), _snapshots, lambda account, id: _snapshots(account, id).get(id))
KINDS: tuple[Kind[Any], ...] = (ROOT_DISK, ROOT_SNAPSHOT)
ANY_VOLUME: Kind[VolumeRow | InstanceRow] = _either(VOLUME, ROOT_DISK)
ANY_SNAPSHOT: Kind[VolumeSnapshotRow | ImageRow] = _either(SNAPSHOT, ROOT_SNAPSHOT)
