"""Returns the servers that a drain has moved to their host."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial
from typing import Any

from nova0.cli.cloud import workflows
from nova0.cli.cloud.cloud import Cloud
from nova0.cli.failure import Failure
from nova0.cli.operations import moving
from nova0.cli.servers.acting import Outcome


def outcomes(cloud: Cloud, host: str) -> Iterator[Outcome]:
    """Migrate each server with its volumes, and yield the result."""
    for moved in _drained(cloud, host).values():
        yield moving.attempt(moved, partial(_move_back, cloud, host, moved))


def _drained(cloud: Cloud, host: str) -> dict[str, dict[str, Any]]:
    """Return the servers of the last drain that moved any, and of the incomplete drains just before it."""
    found: dict[str, dict[str, Any]] = {}
    for operation in cloud.get("nova0", "/operations")["operations"]:
        if (operation["kind"], operation["subject"]) == ("drain", host):
            if found and operation["status"] == "done":
                break
            found = {
                one["id"]: one for one in operation["results"] if one["kind"] == "server" and one["location"]
            } | found
    return found


def _move_back(cloud: Cloud, host: str, moved: dict[str, Any]) -> str:
    current = moving.shown(cloud, moved["id"])[moving.HOST]
    if current == host:
        return f"is already on {host}"
    if current != moved["location"]:
        return f"stays on {current or 'no host'}, because it has moved since the drain"
    body = {"server_id": moved["id"], "host": host, "cold": moved["outcome"] == "restarted"}
    operation = workflows.start(cloud, "migrate-server", body)
    if errors := [one["error"] for one in workflows.results(cloud, operation, quiet=True) if one["error"]]:
        raise Failure(cloud.qualify_hints(errors[0]))
    workflows.check(cloud, operation)
    return f"is on {host}"
