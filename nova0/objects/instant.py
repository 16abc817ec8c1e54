"""Defines the names that users, images and hosts use for instant servers, which are clones of a booted template."""

from __future__ import annotations

from collections.abc import Mapping

SERVER_PROPERTY = "nova0:instant"  # It overrides IMAGE_PROPERTY.
SPARE = "spare"  # With this value of SERVER_PROPERTY, a new server waits in the warm pool instead of starting.
IMAGE_PROPERTY = "nova0_instant"
PROTOCOL_PROPERTY, PROTOCOL = "nova0_instant_protocol", "1"  # An image with this property can become a template.
CHANNEL = "org.nova0.instant"  # This is the name of the virtio serial port on which a clone receives its identity.
TEMPLATE_SKU = "nova0-template"  # A guest that finds this SKU in its SMBIOS data is booting as a template.
# The host begins the console log with one of these lines. The second continues with the reason.
CLONED_NOTE = "nova0: this server was cloned from a template"
BOOTED_NOTE = "nova0: this server boots normally instead of instantly, because "
SSH_READY_NOTE = "nova0: SSH is ready, and cloud-init continues"  # A Debian clone prints this before its login prompt.


def requested_value(metadata: Mapping[str, str], image_properties: Mapping[str, object]) -> str:
    """Return the value with which a server or its image requests an instant start, or "" if neither does."""
    value = str(metadata.get(SERVER_PROPERTY, image_properties.get(IMAGE_PROPERTY, ""))).strip().lower()
    return "" if value in ("no", "false", "0", "off") else value


def is_spare(metadata: Mapping[str, str]) -> bool:
    """Return whether a server's metadata asks for the warm pool. It has no effect on a server that has started."""
    return metadata.get(SERVER_PROPERTY) == SPARE
