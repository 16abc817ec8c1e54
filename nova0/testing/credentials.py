"""Reads the credentials that the environment chooses for a test cloud."""

from __future__ import annotations

import os
import re

PASSWORDS = {"demo": "NOVA0_EPHEMERAL_DEMO_PASSWORD", "admin": "NOVA0_EPHEMERAL_ADMIN_PASSWORD"}
ACCESS_KEY, SECRET_KEY = "NOVA0_EPHEMERAL_ACCESS_KEY", "NOVA0_EPHEMERAL_SECRET_KEY"
VARIABLES = (*PASSWORDS.values(), ACCESS_KEY, SECRET_KEY)


def chosen() -> dict[str, str]:
    """Return the variables that are set. Raise ValueError, which quotes no value, if one of them is unusable."""
    found = {name: os.environ[name] for name in VARIABLES if name in os.environ}
    for name, value in found.items():
        if not re.fullmatch(r"[!-~]{1,128}", value):
            raise ValueError(f"{name} must have 1 to 128 printable ASCII characters, without spaces")
    if (ACCESS_KEY in found) != (SECRET_KEY in found):
        raise ValueError(f"set both {ACCESS_KEY} and {SECRET_KEY}, or neither")
    if not re.fullmatch(r"[A-Za-z0-9_.-]*", found.get(ACCESS_KEY, "")):  # Other characters split a signature.
        raise ValueError(f"{ACCESS_KEY} may contain only letters, digits, dots, hyphens and underscores")
    return found
