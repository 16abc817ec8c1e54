"""Messages: why something failed after its request was accepted. Members read them, so they name no host."""

from __future__ import annotations

from nova0.controller.db.base_table import now
from nova0.controller.hosts import privacy
from nova0.controller.volume.tables import Stored, VolumeBackupRow, VolumeRow, VolumeSnapshotRow
from nova0.controller.volume.type_tables import VolumeMessageRow

KEPT_S = 30 * 86_400.0
MOST = 200  # of one project: the newest
LONGEST = 1000
_TYPES = {VolumeRow: "VOLUME", VolumeSnapshotRow: "VOLUME_SNAPSHOT", VolumeBackupRow: "VOLUME_BACKUP"}


def record(about: Stored, action: str, text: str, request_id: str | None = None, controller: str = "") -> str:
    """`action`: in a few words, such as "create volume". The names of hosts, and of the `controller`, are taken out
    of `text`, which is returned."""
    row = VolumeMessageRow
    text = privacy.redact(text[:LONGEST], privacy.machine_names() | {controller})
    row.create(
        project_id=about.project_id,
        resource_type=_TYPES[type(about)],
        resource_id=about.id,
        action=action,
        text=text,
        request_id=request_id or None,
    )
    newest = row.select(row.id).where(row.project_id == about.project_id).order_by(row.created_at.desc()).limit(MOST)
    row.delete().where(row.project_id == about.project_id, row.id.not_in(newest)).execute()
    row.delete().where(row.created_at < now() - KEPT_S).execute()
    return text
