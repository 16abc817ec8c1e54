"""Decides whether a clone may accept logins before cloud-init has run. The guest's side is debian_login.sh."""

from __future__ import annotations

import base64
import re

from nova0.host.metadata import vendor_data
from nova0.objects.instance import Instance

# In a normal boot too, the SSH server does not wait for the modules that apply these keys.
_LATE_KEY = re.compile(
    r"(apt|final_message|locale|ntp|package_reboot_if_required|package_update|package_upgrade|packages|phone_home"
    r"|power_state|runcmd|timezone):( |\Z)"
)


def is_allowed(instance: Instance) -> bool:
    """Return whether cloud-init would apply only its defaults and the key pair before it starts the SSH server."""
    options = instance.metadata_options
    if options.has_profile or instance.files or "dsmode" in instance.metadata or vendor_data.configured():
        return False
    try:
        user_data = base64.b64decode(instance.user_data or "").decode()
    except ValueError:
        return False
    return options.is_enabled and instance.keypair is not None and _applies_late(user_data)


def _applies_late(user_data: str) -> bool:
    """Return whether user data is empty, a script, or block-style cloud-config that has only late keys.

    The host runs no YAML parser on a tenant's data. Every form that this function does not recognize counts as early.
    """
    if "mime-version:" in user_data.lower():  # cloud-init then reads the data as a MIME message.
        return False
    if not user_data or user_data.startswith("#!"):
        return True
    header, *lines = user_data.splitlines()
    lines = [line for line in lines if line.strip() and not line.lstrip().startswith("#")]
    top_level = lines[:1] + [line for line in lines[1:] if not line.startswith((" ", "- "))]
    return header.rstrip() == "#cloud-config" and all(map(_LATE_KEY.match, top_level))
