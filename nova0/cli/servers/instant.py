"""Tells the user whether an instant server was cloned, or why it boots normally."""

from __future__ import annotations

import sys
from typing import Any

from nova0.cli import terminal
from nova0.cli.cloud.cloud import Cloud
from nova0.cli.servers import servers
from nova0.objects import instant

MAX_REASON_LENGTH = 300  # The guest can write to the console log too.


def report(cloud: Cloud, server: dict[str, Any], image: dict[str, Any]) -> bool:
    """Return whether a started server is a clone. Print a warning if it should have been one and is not."""
    if not instant.requested_value(server.get("metadata") or {}, image):
        return False
    note = servers.console(cloud, server["id"]).partition("\n")[0].rstrip()
    if note == instant.CLONED_NOTE:
        return True
    reason = "its host's driver or nova0 version does not support instant servers"
    if note.startswith(instant.BOOTED_NOTE):
        reason = note.removeprefix(instant.BOOTED_NOTE)[:MAX_REASON_LENGTH]
    _warn(server["name"], reason)
    return False


def warn_of_image(name: str, has_flag: bool, image: dict[str, Any]) -> None:
    """Print a warning before a server starts, if it is requested as instant and its image cannot be cloned."""
    if (has_flag or instant.requested_value({}, image)) and image.get(instant.PROTOCOL_PROPERTY) != instant.PROTOCOL:
        _warn(name, f"its image lacks the property {instant.PROTOCOL_PROPERTY}={instant.PROTOCOL}")


def _warn(name: str, reason: str) -> None:
    print(terminal.cell(f"warning: {name} boots normally instead of instantly, because {reason}"), file=sys.stderr)
