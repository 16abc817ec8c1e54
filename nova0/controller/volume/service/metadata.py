"""Changes the metadata of volumes and snapshots."""

from __future__ import annotations

from collections.abc import Callable

from nova0.controller.caller import Caller, service_call, transactional
from nova0.controller.errors import ApiError
from nova0.controller.image import fields
from nova0.controller.volume import snapshots, volumes, work
from nova0.controller.volume.tables import MAX_PROPERTIES

Metadata = dict[str, str]
Edit = Callable[[Metadata], Metadata]  # It receives the current items and returns the new ones.


@service_call("volume PUT /volumes/{id}/metadata", needs="member", resource="volume")
@transactional
def update_volume(caller: Caller, volume_id: str, edit: Edit) -> Metadata:
    row = volumes.get(volume_id, caller.context)
    work.change(row, properties=_bounded(row.properties, edit(row.properties)))
    return dict(row.properties)


@service_call("volume PUT /snapshots/{id}/metadata", needs="member", resource="snapshot")
@transactional
def update_snapshot(caller: Caller, snapshot_id: str, edit: Edit) -> Metadata:
    row = snapshots.get(snapshot_id, caller.context)
    work.change(row, properties=_bounded(row.properties, edit(row.properties)))
    return dict(row.properties)


@service_call("volume POST /volumes/{id}/action os-set_image_metadata", needs="member", resource="volume")
@transactional
def update_image_properties(caller: Caller, volume_id: str, edit: Edit) -> Metadata:
    row = volumes.get(volume_id, caller.context)
    after = _bounded(row.image_properties, edit(row.image_properties))
    fields.check_protected(caller.context, row.image_properties, after)
    work.change(row, image_properties=after)
    return after


def _bounded(before: Metadata, after: Metadata) -> Metadata:
    if len(after) > max(len(before), MAX_PROPERTIES):
        raise ApiError(413, f"metadata: at most {MAX_PROPERTIES} items are allowed.")
    return after
