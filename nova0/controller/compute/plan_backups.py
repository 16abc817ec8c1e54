"""Finds the backups that plans have made of a server. Call these functions inside a transaction."""

from __future__ import annotations

import re
from collections import defaultdict
from typing import NamedTuple

from nova0.controller.compute import backup_coverage
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.db.image_tables import ImageRow
from nova0.controller.errors import NotFound
from nova0.controller.volume import attachments
from nova0.controller.volume.backups import sets
from nova0.controller.volume.tables import VolumeBackupRow

AVAILABLE, CREATING = "available", "creating"
INCOMPLETE = "incomplete"  # The backup lacks the server's root volume.
_PLAN_TYPE = re.compile("(daily|weekly)-[0-9a-f]{8}")
_UNUSABLE = ("error", "deleting", "error_deleting")


class PlanBackup(NamedTuple):
    """The image of a local root disk, if there is one, and the copies of volumes from the same run."""

    id: str
    name: str
    status: str
    created_at: float
    image: ImageRow | None
    copies: list[sets.Copy]

    @property
    def stored_in(self) -> str:
        stores = [one.store for one in self.copies if isinstance(one, VolumeBackupRow)]
        image_stores = self.image.stored_in() if self.image else ()
        return backup_coverage.describe(image_stores, stores, snapshots=len(stores) < len(self.copies))


def of_server(server: InstanceRow) -> list[PlanBackup]:
    """Return the server's backups, newest first."""
    by_set: dict[str, list[sets.Copy]] = defaultdict(list)
    for one in sets.of_server(server.uuid, server.project_id):
        if one.status not in _UNUSABLE:
            by_set[str(one.set_id)].append(one)
    found = [_with_image(image, by_set[image.id]) for image in _images(server)]
    roots = {one.volume_id for one in attachments.of_server(server.uuid) if one.boot_index == 0 and not one.read_only}
    for id, copies in by_set.items() if server.shown_spec.root_volume else ():
        if kept := [one for one in copies if not one.is_managed]:
            status = INCOMPLETE if roots - {one.volume_id for one in kept} else _status(kept)
            name = server.name + "".join(re.findall(r"-(?:daily|weekly)-[0-9-]{10}\Z", kept[0].name or ""))
            found.append(PlanBackup(id, name, status, kept[0].created_at, None, kept))
    return sorted(found, key=lambda one: -one.created_at)


def get(server: InstanceRow, backup_id: str) -> PlanBackup:
    """Return one of the server's backups, or raise NotFound."""
    for one in of_server(server):
        if one.id == backup_id:
            return one
    raise NotFound.of("Backup", backup_id)


def _images(server: InstanceRow) -> list[ImageRow]:
    marks = ImageRow.properties.has_items({"instance_uuid": server.uuid, "image_type": "backup"})
    images = ImageRow.select().where(ImageRow.owner == server.project_id, ImageRow.status == "active", marks)
    return [one for one in images if _PLAN_TYPE.fullmatch(one.properties.get("backup_type") or "")]


def _with_image(image: ImageRow, copies: list[sets.Copy]) -> PlanBackup:
    return PlanBackup(image.id, image.name or "", _status(copies), image.created_at, image, copies)


def _status(copies: list[sets.Copy]) -> str:
    return CREATING if any(one.status == "creating" for one in copies) else AVAILABLE
