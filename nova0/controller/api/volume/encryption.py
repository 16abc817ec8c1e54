"""Which volume types are encrypted, and how."""

from __future__ import annotations

from typing import Any

from nova0.controller.api.request import Request
from nova0.controller.api.volume import views
from nova0.controller.api.volume.service import route
from nova0.controller.errors import NotFound
from nova0.controller.formats import validation as v
from nova0.controller.volume import types, volumes
from nova0.controller.volume.service import encryption as service
from nova0.controller.volume.type_tables import VolumeTypeRow

CIPHER, KEY_BITS = "aes-xts-plain64", 512  # what every volume gets: a type's `key_size` is the least that it asks for
_LUKS = ("luks", "LuksEncryptor", "os_brick.encryptors.luks.LuksEncryptor", "nova.volume.encryptors.luks.LuksEncryptor")
_LUKS2 = ("luks2", "Luks2Encryptor", "os_brick.encryptors.luks.Luks2Encryptor")
_SIZES = (128, 256, KEY_BITS)
_FIELDS: dict[str, dict[str, Any]] = {
    "provider": {"enum": [*_LUKS, *_LUKS2], "missing": "encryption providers other than luks and luks2"},
    "cipher": v.missing(f"ciphers other than {CIPHER}", CIPHER, ""),
    "key_size": v.missing(
        f"key sizes other than {KEY_BITS} bits (also used when 128 or 256 is requested)", *_SIZES, *map(str, _SIZES), 0
    ),
    "control_location": {"enum": ["front-end"], "missing": "back-end encryption"},
}
_CREATE = v.wrapped("encryption", _FIELDS, ["provider", "control_location"], extra=True)
_UPDATE = v.wrapped(
    "encryption", _FIELDS | {"provider": _FIELDS["provider"] | {"enum": [*_LUKS, *_LUKS2, ""]}}, extra=True
)


@route("GET", "/types/<type_id>/encryption", needs="admin")
def show(request: Request, type_id: str) -> dict[str, Any]:
    """Empty for one that is not encrypted."""
    row = request.store.read(lambda: types.find(type_id, request.context))
    if row.encryption is None:
        return {}
    times = {name: views.time_of(row.encryption.get(name)) for name in ("created_at", "updated_at", "deleted_at")}
    return _view(row) | times | {"deleted": False}


@route("GET", "/types/<type_id>/encryption/<key>", needs="admin")
def show_item(request: Request, type_id: str, key: str) -> dict[str, Any]:
    shown = show(request, type_id)
    if key not in shown:
        raise NotFound(f"Volume type encryption for type {type_id} has no {key}.")
    return {key: shown[key]}


@route(
    "POST",
    "/types/<type_id>/encryption",
    needs="admin",
    body=_CREATE,
    returns={"encryption": {"volume_type_id": object}},
)
def create(request: Request, type_id: str) -> dict[str, Any]:
    return {"encryption": _view(service.create(request, type_id, **_wanted(request)))}


@route("PUT", "/types/<type_id>/encryption/<key>", needs="admin", body=_UPDATE)
def update(request: Request, type_id: str, key: str) -> dict[str, Any]:
    """A type has one, whatever `key` names: clients write `provider` there."""
    service.update(request, type_id, **_wanted(request))
    return {"encryption": v.known(request.body["encryption"], _FIELDS)}


@route("DELETE", "/types/<type_id>/encryption/<key>", needs="admin", success=202)
def delete(request: Request, type_id: str, key: str) -> None:
    service.delete(request, type_id)


@route("GET", "/volumes/<volume_id>/encryption", returns={"encryption_key_id": object})
def of_volume(request: Request, volume_id: str) -> dict[str, Any]:
    """No API gives the key that its id names."""
    row = request.store.read(lambda: volumes.get(volume_id, request.context))
    provider = "luks2" if request.store.read(lambda: types.luks_version(types.of(row.type_id))) == 2 else "luks"
    how = {"provider": provider, "cipher": CIPHER, "key_size": KEY_BITS, "control_location": "front-end"}
    return {"encryption_key_id": row.key_id} | (how if row.key_id else {})


@route("GET", "/volumes/<volume_id>/encryption/<key>")
def item_of_volume(request: Request, volume_id: str, key: str) -> dict[str, Any]:
    shown = of_volume(request, volume_id)
    if key not in shown:
        raise NotFound(f"The encryption of volume {volume_id} has no {key}.")
    return {key: shown[key]}


def _wanted(request: Request) -> dict[str, Any]:
    """Return the requested settings, with defaults for the zero values that Go clients send for unset fields."""
    defaults: dict[tuple[str, object], object] = {("cipher", ""): CIPHER, ("key_size", 0): KEY_BITS}
    defaults |= {("key_size", str(size)): size for size in _SIZES}
    sent = [item for item in v.known(request.body["encryption"], _FIELDS).items() if item != ("provider", "")]
    return {name: defaults.get((name, value), value) for name, value in sent}


def _view(row: VolumeTypeRow) -> dict[str, Any]:
    return {"volume_type_id": row.id} | {
        name: service.settings_of(row).get(name) for name in ("encryption_id", *_FIELDS)
    }
