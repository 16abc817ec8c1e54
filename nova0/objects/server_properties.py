"""Reads the server properties that control the start order and the mount points of a container's volumes."""

from __future__ import annotations

from nova0.objects.share import is_mount_point

START_ORDER, START_DELAY = "nova0:start_order", "nova0:start_delay"
MOUNT = "nova0:mount:"  # The tag of a volume's attachment follows, which a copy or a swap of the volume keeps.
NO_COPY = "nova0:nocopy:"  # The tag follows here too. With "true", a blank volume does not get the image's files.
MOUNT_PATH = "nova0:mount_path"  # The Compute API shows the stored path of an attachment under this key.
MAX_START_ORDER, MAX_START_DELAY_S = 9999, 300
_LIMITS = {START_ORDER: MAX_START_ORDER, START_DELAY: MAX_START_DELAY_S}


def number(metadata: dict[str, str], key: str) -> int | None:
    """Return the start order or the start delay, or None if it is missing or invalid."""
    text = metadata.get(key, "")
    return int(text) if text.isascii() and text.isdecimal() and len(text) < 9 and int(text) <= _LIMITS[key] else None


def for_mount(tag: str, text: str) -> dict[str, str]:
    """Return the properties for the mount point PATH[:nocopy] of the attachment that has a tag."""
    path = text.removesuffix(":nocopy")
    return {MOUNT + tag: path} | ({NO_COPY + tag: "true"} if path != text else {})


def check(metadata: dict[str, str]) -> None:
    """Raise ValueError if one of these properties has an invalid value."""
    for key, value in metadata.items():
        if key in _LIMITS and number(metadata, key) is None:
            raise ValueError(f"{key} must be a number from 0 to {_LIMITS[key]}")
        if key.startswith(MOUNT) and not is_mount_point(value):
            raise ValueError(f"{key} must be an absolute path such as /srv/data")
        if key.startswith(NO_COPY) and value not in ("true", "false"):
            raise ValueError(f"{key} must be true or false")
