"""Configures the encryption of volume types."""

from __future__ import annotations

from typing import Any, TypedDict, Unpack

from nova0.controller.caller import Caller, service_call, transactional
from nova0.controller.db.base_table import new_id, now
from nova0.controller.errors import BadRequest, NotFound
from nova0.controller.servers import preconditions
from nova0.controller.volume import types
from nova0.controller.volume.type_tables import VolumeTypeRow

LUKS2_SERVICE_VERSION = 5


class Settings(TypedDict, total=False):
    provider: str
    cipher: str | None
    key_size: int | None
    control_location: str


@service_call("volume POST /types/{id}/encryption", needs="admin", resource="volume_type")
@transactional
def create(caller: Caller, type_id: str, **settings: Unpack[Settings]) -> VolumeTypeRow:
    row = types.find(type_id, caller.context)
    if types.is_encrypted(row):
        raise BadRequest(f"Volume type encryption for type {row.id} already exists.")
    return _save(row, {"encryption_id": new_id(), "created_at": now(), **settings})


@service_call("volume PUT /types/{id}/encryption/{id}", needs="admin", resource="volume_type")
@transactional
def update(caller: Caller, type_id: str, **settings: Unpack[Settings]) -> VolumeTypeRow:
    row = types.find(type_id, caller.context)
    return _save(row, {**settings_of(row), **settings, "updated_at": now()})


@service_call("volume DELETE /types/{id}/encryption/{id}", needs="admin", resource="volume_type")
@transactional
def delete(caller: Caller, type_id: str) -> None:
    row = types.find(type_id, caller.context)
    settings_of(row)
    _save(row, None)


def settings_of(row: VolumeTypeRow) -> dict[str, Any]:
    if row.encryption is None:
        raise NotFound(f"Volume type encryption for type {row.id} does not exist.")
    return dict(row.encryption)


def _save(row: VolumeTypeRow, encryption: dict[str, Any] | None) -> VolumeTypeRow:
    row.encryption = encryption
    if types.is_in_use(row):
        raise BadRequest(
            f"Cannot change the encryption of volume type {row.name}, because it is in use. Create a new type."
        )
    if types.luks_version(row) == 2:
        preconditions.all_hosts_have(LUKS2_SERVICE_VERSION, "Encryption with luks2")
    return types.save(row)
