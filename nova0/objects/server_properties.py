"""Reads the server properties that control the start order, the boot test and the mount points of volumes."""

from __future__ import annotations

from nova0.objects import mount_path
from nova0.objects.instance import REPLICATED_PROPERTY
from nova0.objects.share import is_mount_point

START_ORDER, START_DELAY = "nova0:start_order", "nova0:start_delay"
MOUNT = "nova0:mount:"  # The tag of a volume's attachment follows, which a copy or a swap of the volume keeps.
NO_COPY = "nova0:nocopy:"  # The tag follows here too. With "true", a blank volume does not get the image's files.
READ_ONLY = "nova0:read_only:"  # The tag follows. With "true", the container cannot write to the volume.
MOUNT_PATH = "nova0:mount_path"  # The Compute API shows the stored path of an attachment under this key.
BOOT_TEST = "nova0:boot_test"  # With "optional", a server that never passes the test of its backups is no health issue.
MAX_START_ORDER, MAX_START_DELAY_S = 9999, 300
_LIMITS = {START_ORDER: MAX_START_ORDER, START_DELAY: MAX_START_DELAY_S}


def number(metadata: dict[str, str], key: str) -> int | None:
    """Return the start order or the start delay, or None if it is missing or invalid."""
    text = metadata.get(key, "")
    return int(text) if text.isascii() and text.isdecimal() and len(text) < 9 and int(text) <= _LIMITS[key] else None


def for_mount(tag: str, text: str) -> dict[str, str]:
    """Return the properties for the mount point PATH[:OPTIONS] of the attachment that has a tag. Raise ValueError."""
    wanted = mount_path.parse(text)
    flags = {NO_COPY + tag: wanted.no_copy, READ_ONLY + tag: wanted.read_only}
    return {MOUNT + tag: mount_path.literal(wanted.path)} | {key: "true" for key, is_set in flags.items() if is_set}


def check(metadata: dict[str, str]) -> None:
    """Raise ValueError if one of these properties has an invalid value."""
    for key, value in metadata.items():
        if key in _LIMITS and number(metadata, key) is None:
            raise ValueError(f"{key} must be a number from 0 to {_LIMITS[key]}")
        if key.startswith(MOUNT) and mount_path.intended(value) is not None:
            advice = f": set {READ_ONLY}{key.removeprefix(MOUNT)}=true" if mount_path.parse(value).read_only else ""
            raise ValueError(f"{key} takes no mount options{advice}")
        if key.startswith(MOUNT) and not is_mount_point(mount_path.without_final_slash(value)):
            raise ValueError(f"{key} must be an absolute path such as /srv/data")
        if (key.startswith((NO_COPY, READ_ONLY)) or key == REPLICATED_PROPERTY) and value not in ("true", "false"):
            raise ValueError(f"{key} must be true or false")
        if key == BOOT_TEST and value not in ("required", "optional"):
            raise ValueError(f"{key} must be required or optional")
