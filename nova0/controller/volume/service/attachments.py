"""Manages the attachments that clients record. They reserve a volume but give no access to its data."""

from __future__ import annotations

import json
from typing import Any

from nova0.controller.caller import Caller, service_call, transactional
from nova0.controller.errors import BadRequest, NotFound
from nova0.controller.volume import attachments, volumes, work
from nova0.controller.volume.tables import VolumeAttachmentRow, VolumeRow

Row = VolumeAttachmentRow


@service_call("volume POST /attachments", needs="member", resource="volume_attachment")
@transactional
def create(
    caller: Caller,
    volume_id: str,
    server_id: str | None,
    *,
    read_only: bool = False,
    connector: dict[str, Any] | None = None,
    completed: bool = False,
) -> Row:
    row = attachments.reserve(volumes.get(volume_id, caller.context), server_id, read_only=read_only)
    if connector:
        _connect(row, connector, completed)
    return find(caller, row.id)


@service_call("volume PUT /attachments/{id}", needs="member", resource="volume_attachment")
@transactional
def update(caller: Caller, attachment_id: str, connector: dict[str, Any], *, completed: bool = False) -> Row:
    _connect(_changeable(caller, attachment_id), connector, completed)
    return find(caller, attachment_id)


@service_call("volume POST /attachments/{id}/action os-complete", needs="member", resource="volume_attachment")
@transactional
def complete(caller: Caller, attachment_id: str) -> None:
    attachments.complete(_changeable(caller, attachment_id).id)


@service_call("volume DELETE /attachments/{id}", needs="member", resource="volume_attachment")
@transactional
def delete(caller: Caller, attachment_id: str) -> list[Row]:
    """Delete the attachment and return the remaining attachments of its volume."""
    row = _changeable(caller, attachment_id)
    attachments.remove(row.id)
    return attachments.of_volume(row.volume_id)


@service_call("volume POST /volumes/{id}/action os-reserve", needs="member", resource="volume_attachment")
@transactional
def reserve(caller: Caller, volume_id: str) -> None:
    attachments.reserve(volumes.get(volume_id, caller.context), None, status="attaching")


@service_call("volume POST /volumes/{id}/action os-unreserve", needs="member", resource="volume_attachment")
@transactional
def unreserve(caller: Caller, volume_id: str) -> None:
    volume = volumes.get(volume_id, caller.context)
    for row in _reservations(volume)[-1:]:
        attachments.remove(row.id)


@service_call("volume POST /volumes/{id}/action os-attach", needs="member", resource="volume_attachment")
@transactional
def attach(
    caller: Caller,
    volume_id: str,
    mountpoint: str,
    *,
    server_id: str | None = None,
    host: str | None = None,
    mode: str | None = None,
) -> None:
    if not (server_id or host):
        raise BadRequest("Invalid request to attach volume to an invalid target: specify instance_uuid or host_name.")
    volume = volumes.get(volume_id, caller.context)
    if volume.read_only and mode == "rw":
        raise BadRequest(f"Invalid attaching mode 'rw' for volume {volume.id}: it is read-only.")
    row = next(iter(_reservations(volume)), None) or attachments.reserve(volume, None)
    noted = json.dumps({"host": host, "mountpoint": mountpoint})
    read_only = volume.read_only or mode == "ro"
    Row.change({"id": row.id}, server_id=server_id, connector=noted, read_only=read_only)
    attachments.complete(row.id)


@service_call("volume POST /volumes/{id}/action os-begin_detaching", needs="member", resource="volume_attachment")
@transactional
def begin_detaching(caller: Caller, volume_id: str) -> None:
    volume = volumes.get(volume_id, caller.context)
    work.require(volume, "detach", "in-use")
    for row in _selected(volume, None):
        attachments.set_status(row.id, "detaching")


@service_call("volume POST /volumes/{id}/action os-roll_detaching", needs="member", resource="volume_attachment")
@transactional
def roll_detaching(caller: Caller, volume_id: str) -> None:
    volume = volumes.get(volume_id, caller.context)
    for row in attachments.of_volume(volume.id):
        if row.status == "detaching" and not attachments.is_a_guests(row):
            attachments.set_status(row.id, "attached")


@service_call("volume POST /volumes/{id}/action os-detach", needs="member", resource="volume_attachment")
@transactional
def detach(caller: Caller, volume_id: str, attachment_id: str | None = None) -> None:
    volume = volumes.get(volume_id, caller.context)
    for row in _selected(volume, attachment_id):
        attachments.remove(row.id)


@service_call("volume POST /volumes/{id}/action os-force_detach", needs="admin", resource="volume_attachment")
@transactional
def force_detach(caller: Caller, volume_id: str, attachment_id: str | None = None) -> None:
    volume = volumes.get(volume_id, caller.context)
    for row in _selected(volume, attachment_id):
        attachments.remove(row.id)
        if volume.status == "error" and volume.host:
            work.change(volume, status=attachments.resting_status(volume.id))


@service_call("volume POST /volumes/{id}/action os-terminate_connection", needs="member", resource="volume_attachment")
@transactional
def terminate_connection(caller: Caller, volume_id: str) -> None:
    volume = volumes.get(volume_id, caller.context)
    for row in attachments.of_volume(volume.id):
        attachments.refuse_if_a_guests(row)


def find(caller: Caller, attachment_id: str) -> Row:
    row = Row.one("id", attachment_id)
    volume = row and VolumeRow.one("id", row.volume_id)
    if not row or not volume or not caller.context.can_see(volume.project_id):
        raise NotFound.of("Volume attachment", attachment_id)
    return row


def _reservations(volume: VolumeRow) -> list[Row]:
    """Return the attachments that `reserve` created."""
    found = attachments.of_volume(volume.id)
    return [row for row in found if row.status == "attaching" and not (row.server_id or row.connector)]


def _selected(volume: VolumeRow, wanted: str | None) -> list[Row]:
    """Return the wanted attachment, or the volume's only one, as a list. Raise Conflict if a guest uses it."""
    found = [row for row in attachments.of_volume(volume.id) if wanted in (None, row.id)]
    if wanted and not found:
        raise NotFound.of("Volume attachment", wanted)
    if len(found) > 1:
        raise BadRequest(f"Volume {volume.id} is attached to more than one instance: specify an attachment_id.")
    for row in found:
        attachments.refuse_if_a_guests(row)
    return found


def _changeable(caller: Caller, attachment_id: str) -> Row:
    row = find(caller, attachment_id)
    attachments.refuse_if_a_guests(row)
    return row


def _connect(row: Row, connector: dict[str, Any], completed: bool) -> None:
    noted = json.dumps({name: connector.get(name) for name in ("host", "mountpoint")})
    attachments.set_status(row.id, "attaching", connector=noted)
    if completed:
        attachments.complete(row.id)
