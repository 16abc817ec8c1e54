"""Reads the restarts, the last exit status and the failure of servers."""

from __future__ import annotations

import time
from contextlib import suppress
from typing import Any

from nova0.cli import terminal
from nova0.cli.cloud.cloud import Cloud
from nova0.cli.failure import Failure
from nova0.cli.servers import servers
from nova0.deprecation import warn_user

EXIT_WAIT_S, POLL_INTERVAL_S = 10.0, 0.1
LAUNCH_WATCH_S = 1.5  # A program with a wrong configuration usually exits within this time.


def listed(cloud: Cloud) -> dict[str, dict[str, Any]]:
    """Return the exits of the servers that have any, by ID."""
    with suppress(Failure):  # The controller has an earlier release.
        return {one["server_id"]: one for one in cloud.get("nova0", "/server-exits")["server_exits"]}
    return {}


def of_server(cloud: Cloud, server_id: str, *, watch_s: float | None = None) -> dict[str, Any]:
    """Return a server's exits, or nothing.

    With `watch_s`, wait that long for a first exit, and longer for the status of a program that is just exiting.
    """
    began = time.monotonic()
    with suppress(Failure):  # The server's cell is unreachable, or the controller has an earlier release.
        while True:
            found: dict[str, Any] = cloud.get("nova0", f"/servers/{server_id}/exits")["exits"]
            limit_s = EXIT_WAIT_S if found["is_exiting"] else watch_s
            if watch_s is None or found["last_status"] is not None or time.monotonic() - began >= (limit_s or 0):
                return found
            time.sleep(POLL_INTERVAL_S)
    return {}


def fields(exits: dict[str, Any]) -> dict[str, Any]:
    """Return the keys that `nova0 ps --json` and `nova0 show --json` have for a server's exits."""
    return {
        "restarts": exits.get("restarts", 0),
        "last_exit_status": exits.get("last_status"),
        "failure": None if exits.get("is_recovering") else exits.get("failure") or None,
        "health": exits.get("health") or None,
    }


def warn_of_early_exit(cloud: Cloud, server: dict[str, Any]) -> None:
    """Watch the program of a container that was just started, and say so if it fails."""
    if failure := fields(of_server(cloud, server["id"], watch_s=LAUNCH_WATCH_S))["failure"]:
        warn_user(
            terminal.cell(f"{server['name']} has failed: {failure}: see `nova0 log {servers.typed_for(cloud, server)}`")
        )


def warn_of_kill(cloud: Cloud, server: dict[str, Any]) -> None:
    """Say so if the program of a container that was just stopped had to be killed."""
    if seconds := of_server(cloud, server["id"]).get("killed_after_s"):
        remedy = f"nova0 set {servers.typed_for(cloud, server)} --stop-timeout SECONDS"
        problem = f"the program of {server['name']} was killed, because it had not stopped within {seconds} s"
        warn_user(terminal.cell(f"{problem}. `{remedy}` gives it more time"))


def dismiss_failure(cloud: Cloud, server_id: str) -> bool:
    """Begin to end the health issue of a stopped server, and return whether it has one that the caller can end."""
    if of_server(cloud, server_id).get("failure"):
        with suppress(Failure):  # The server is locked, or the caller is only a reader.
            cloud.delete("nova0", f"/servers/{server_id}/failure")
            return True
    return False
