"""Warns on standard error when a server needs a second host for a volume or an exposed port."""

from __future__ import annotations

from collections.abc import Collection
from typing import Any

from nova0.cli import terminal
from nova0.cli.cloud.cloud import Cloud, NotFound
from nova0.cli.failure import Failure
from nova0.cli.servers import host_view, servers
from nova0.deprecation import warn_user

Dependency = dict[str, Any]


def listed(cloud: Cloud, server_id: str | None) -> list[Dependency]:
    """Return a server's parts that are bound to a host, or the remote parts of all servers. Raise Failure."""
    path = f"/servers/{server_id}/host-dependencies" if server_id else "/host-dependencies"
    found: list[Dependency] = cloud.get("nova0", path)["host_dependencies"]
    return listed(viewer, server_id) if found and (viewer := host_view.with_host_names(cloud)) is not cloud else found


def warn(cloud: Cloud, server_id: str | None = None, *, about: Collection[str] = (), is_moving: bool = False) -> None:
    """Print a line for each dependency of a server on another host. A failed check only prints a warning.

    Without `server_id`, `about` has the host names, server IDs and volume IDs to report on, which needs the admin role.
    `is_moving` says that the server's next host is not known yet.
    """
    try:
        found = listed(cloud, server_id)
    except NotFound:  # The server was deleted, or the controller has an earlier release.
        return
    except Failure as failure:
        warn_user(f"the dependencies on other hosts could not be checked: {failure.message}")
        return
    for one in found:
        name = one["server_name"]
        if is_moving:
            check = f"check `nova0 show {servers.typed(name)}` afterwards"
            warn_user(terminal.cell(f"{name} may depend on {described(one)}, which does not move with it: {check}"))
        elif one["is_remote"] and (server_id or any(one[key] in about for key in ("id", "host", "server_id"))):
            warn_user(terminal.cell(f"{name} depends on {described(one)}{_consequence(one)}"))


def described(one: Dependency) -> str:
    """Return the words that follow "depends on"."""
    return f"{one['host'] or 'another host'} for {one['kind']} {one['name']}"


def _consequence(one: Dependency) -> str:
    if one["kind"] != "volume":
        return ", which is unreachable while that host is off"
    command = f"nova0 volume migrate {one['id']} {one['server_host'] or 'HOST'}"
    when = " while the server is stopped" if one.get("must_stop") else ""
    return f", and pauses while that host is off: an administrator can move the volume with `{command}`{when}"
