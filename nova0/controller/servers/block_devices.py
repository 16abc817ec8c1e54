"""What a boot says of its disks, checked and brought into one form. Plain data: no store.

Local disks are a server's root, made of its image, and blank ones. All others are volumes.
"""

from __future__ import annotations

import json
import re
from contextlib import suppress
from typing import Any

from nova0.controller.db.image_tables import ImageRow
from nova0.controller.errors import BadRequest
from nova0.objects.devices import CHOICES

PROPERTY = "block_device_mapping"  # of an image that stands for snapshots of volumes
MOST = 26
SERVICE_VERSION = 11  # These hosts have volumes as CDs, and blank disks with XFS.
_INVALID = "Block Device Mapping is Invalid"
_BAD_ORDER = f"{_INVALID}: Boot sequence for the instance and image/block device mapping combination is not valid."
# What a mapping may say and hosts do not follow -> the only word that is true
_OF_LOCAL: dict[str, Any] = {"device_type": "disk", "device_name": "vda", "tag": None, "volume_type": None}
_BLANK_FORMATS = ("swap", "ext2", "ext3", "ext4", "xfs")
_TEXTS = ("uuid", "guest_format", "source_type", "destination_type", "device_name", "tag", "volume_type", "disk_bus")

Device = dict[str, Any]


def normalised(image_id: str, v1: list[Device], v2: list[Device]) -> tuple[str, list[Device]]:
    """(image id, devices), the root first. The image may be named only in the mapping, and is "" where the root is a
    volume. Raises BadRequest."""
    if v1 and v2:
        raise BadRequest("Using different block_device_mapping syntaxes is not allowed in the same request.")
    devices = [_one(_of_v1(one), f"block_device_mapping.{at}") for at, one in enumerate(v1)]
    devices += [_one(one, f"block_device_mapping_v2.{at}") for at, one in enumerate(v2)]
    if not any(device["boot_index"] == 0 for device in devices):
        if not image_id:
            raise BadRequest(_BAD_ORDER if devices else "Missing imageRef attribute")
        devices.append(_one({"source_type": "image", "uuid": image_id, "boot_index": 0}, "imageRef"))
    root, *others = _ordered(devices)
    if root["destination_type"] == "volume":
        return "", [root, *others]
    if image_id and root["uuid"] != image_id:
        raise BadRequest(f"{_INVALID}: the root image does not match imageRef.")
    return root["uuid"], [root, *others]


def with_those_of_image(devices: list[Device], text: str) -> list[Device]:
    """With the mappings in that PROPERTY of the image, unless the request names the same device. Raises BadRequest."""
    named = {device.get("device_name") for device in devices[1:]} - {None}
    added = [device for _, device in of_image(text) if device.get("device_name") not in named]
    has_root = any(device["boot_index"] == 0 for device in added)
    return _ordered([*devices[has_root:], *added])


def of_image(text: str) -> list[tuple[Device, Device]]:
    """Return each mapping of a snapshot or a volume in an image's PROPERTY, as written and normalised."""
    field = f"{PROPERTY} of the image"
    try:
        listed = json.loads(text)
    except (ValueError, RecursionError):
        listed = None
    if not isinstance(listed, list) or len(listed) > MOST or not all(isinstance(one, dict) for one in listed):
        raise BadRequest(f"{field} must be a JSON list of mappings.")
    kept = [one for one in listed if one.get("snapshot_id") or one.get("volume_id")]
    return [(one, _one(_of_v1(one) | {"boot_index": one.get("boot_index")}, field)) for one in kept]


def is_cdrom(device: Device) -> bool:
    return device.get("device_type") == "cdrom"


def _ordered(devices: list[Device]) -> list[Device]:
    devices = sorted(devices, key=lambda device: (device["boot_index"] < 0, device["boot_index"]))
    indexes = [device["boot_index"] for device in devices if device["boot_index"] >= 0]
    if indexes != list(range(len(indexes))):
        raise BadRequest(_BAD_ORDER)
    return devices


def _of_v1(device: Device) -> Device:
    source = "snapshot" if device.get("snapshot_id") else "volume" if device.get("volume_id") else "blank"
    is_root = _name(device) == "vda"
    virtual = str(device.get("virtual_name")) if source == "blank" else ""
    if source == "blank" and not (_truth(device.get("no_device")) or re.fullmatch("swap|ephemeral[0-9]+", virtual)):
        raise BadRequest(f"{_INVALID}: specify a volume, a snapshot, or a virtual_name of swap or ephemeralN.")
    return device | {
        **({"guest_format": "swap"} if virtual == "swap" else {}),
        "source_type": source,
        "destination_type": "local" if source == "blank" else "volume",
        "uuid": device.get(f"{source}_id"),
        "boot_index": 0 if is_root else -1,
    }


def _one(given: Device, field: str) -> Device:
    if _truth(given.get("no_device")):
        return {"destination_type": "none", "boot_index": -1, "device_name": _name(given)}
    if any(not isinstance(given.get(name), str | None) or len(given.get(name) or "") > 255 for name in _TEXTS):
        raise BadRequest(f"{field}: {', '.join(_TEXTS)} must be short strings.")
    source = given.get("source_type") or "blank"
    destination = given.get("destination_type") or ("volume" if source in ("volume", "snapshot") else "local")
    device = {
        "source_type": source,
        "destination_type": destination,
        "uuid": given.get("uuid") or given.get(f"{source}_id"),
        "boot_index": max(-1, _number(given, "boot_index", field, -1)),
        "volume_size": _number(given, "volume_size", field, 0),
        "delete_on_termination": destination == "local" or _truth(given.get("delete_on_termination")),
        "device_name": _name(given),
        "disk_bus": given.get("disk_bus"),
        "tag": given.get("tag"),
        "volume_type": given.get("volume_type"),
    }
    if source != "blank" and not (device["uuid"] and isinstance(device["uuid"], str)):
        raise BadRequest(f"{field}: source_type {source} needs the {source}'s uuid.")
    if device["disk_bus"] and device["disk_bus"] not in CHOICES["hw_disk_bus"]:
        raise BadRequest(f"{field}.disk_bus: nova0 supports only {', '.join(CHOICES['hw_disk_bus'])}.")
    options = _OF_LOCAL if destination == "local" else {"device_type": "disk"}
    if destination == "volume" and is_cdrom(given):
        device["device_type"], options = "cdrom", {}
    elif (source, destination) == ("blank", "local"):  # As in Nova, no other disk is formatted.
        device["guest_format"] = given.get("guest_format") or "ext4"
        options = {name: options[name] for name in ("device_type", "volume_type")}
    elif destination == "local":
        device["volume_size"] = 0  # The flavor sets the size of a local root disk, as in Nova.
    for name, only in options.items():
        if (given | device).get(name) not in (None, "", only):
            raise BadRequest(f"{field}.{name}: nova0 does not support this value yet. Omit the field.")
    (_check_local if destination == "local" else _check_volume)(device, field)
    return {name: value for name, value in device.items() if value or name in ("boot_index", "delete_on_termination")}


def _check_local(device: Device, field: str) -> None:
    if device["source_type"] == "blank":
        if device["guest_format"] not in _BLANK_FORMATS:
            raise BadRequest(f"{field}.guest_format must be one of {', '.join(_BLANK_FORMATS)} for a blank local disk.")
        if device["boot_index"] >= 0 or device["volume_size"] < 0:
            raise BadRequest(f"{field}: {_INVALID}: a blank local disk cannot have a boot_index or a negative size.")
    elif device["source_type"] != "image":
        raise BadRequest(
            f"{field}: a {device['source_type']} cannot be used as a local disk: use destination_type volume."
        )
    elif device["boot_index"] != 0:
        raise BadRequest(f"{field}: a local disk from an image must be the root: boot_index 0.")


def _check_volume(device: Device, field: str) -> None:
    source = device["source_type"]
    if device["volume_size"] < 0 or (source in ("image", "blank") and not device["volume_size"]):
        raise BadRequest(f"{field}: {_INVALID}: a new volume needs a volume_size above 0.")
    if source == "volume" and device["volume_type"]:
        raise BadRequest(f"{field}: Specifying volume type to existing volume is not supported.")


def _name(device: Device) -> str:
    """Return the device's name as on the virtio bus, because nova0 names disks that way on every bus."""
    return re.sub("^[sh]d", "vd", str(device.get("device_name") or "").removeprefix("/dev/"))


def _truth(value: Any) -> bool:
    return str(value).lower() in ("true", "1", "yes", "on", "t", "y")


def _number(device: Device, name: str, field: str, usual: int) -> int:
    value = device.get(name)
    if value in (None, "", "None"):
        return usual
    try:
        number = int(str(value))
    except ValueError:
        number = 2**31
    if abs(number) >= 2**31:
        raise BadRequest(f"{field}.{name}: {value!r:.40} is not an integer in the allowed range.")
    return number


def listed_in(row: ImageRow, key: str = "snapshot_id") -> list[dict[str, Any]]:
    """Return the image's mappings that have an ID under `key`, in Nova's form."""
    with suppress(ValueError, TypeError, AttributeError, RecursionError):
        listed = json.loads(row.properties.get(PROPERTY, "[]"))
        return [one for one in listed if isinstance(one.get(key), str)]
    return []
