"""Calls the API of alert destinations for the `alert` commands."""

from __future__ import annotations

import argparse
from typing import Any

from nova0.cli.classes import members
from nova0.cli.cloud.cloud import Cloud
from nova0.cli.failure import Failure

PATH = "/alert-destinations"
TIMEOUT_S = 90  # The controller waits for Apprise for up to a minute.
NONE_YET = "no alert destinations: add one with `nova0 alert add URL`"


def administrator(args: argparse.Namespace) -> Cloud:
    return members.administrator(args, "alerts")


def listed(admin: Cloud) -> list[dict[str, Any]]:
    return list(admin.get("nova0", PATH)["alert_destinations"])


def selected(admin: Cloud, name: str | None) -> list[dict[str, Any]]:
    """Return the destination with this name or ID, or all if there is no name. Raise Failure if there is none.

    The name is neither sent nor repeated, because a user may have typed the secret URL instead.
    """
    if not (known := listed(admin)):
        raise Failure(NONE_YET)
    if found := [one for one in known if name in (None, one["id"], one["name"])]:
        return found
    raise Failure(f"no alert destination has that name or ID: choose from {', '.join(one['name'] for one in known)}")


def kind(destination: dict[str, Any]) -> str:
    return f"heartbeat every {destination['heartbeat_s']} s" if destination["heartbeat_s"] else "alerts"


def status(destination: dict[str, Any]) -> str:
    if destination["muted_until"]:
        return f"muted until {destination['muted_until']}"
    return f"failing since {destination['failing_since']}" if destination["failing_since"] else "active"
