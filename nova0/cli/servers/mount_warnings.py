"""Warns on standard error about the volumes and shares of a container that do not work as its user would expect."""

from __future__ import annotations

from contextlib import suppress

from nova0.cli import terminal
from nova0.cli.cloud.cloud import Cloud
from nova0.cli.failure import Failure
from nova0.deprecation import warn_user


def warn(cloud: Cloud, server_id: str, name: str) -> None:
    with suppress(Failure):  # The server is in a cell or was deleted, or the controller has an earlier release.
        for warning in cloud.get("nova0", f"/servers/{server_id}/mount-warnings")["mount_warnings"]:
            warn_user(terminal.cell(f"{name}: {warning}"))
