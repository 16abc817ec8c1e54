"""Describes the shares of a server."""

from __future__ import annotations

from typing import Any

from nova0.cli.cloud.cloud import Cloud, NotFound


def of_server(cloud: Cloud, server: dict[str, Any]) -> list[dict[str, Any]]:
    try:
        shares = cloud.get("nova0", "/shares")["shares"]
    except NotFound:  # The controller runs an earlier release.
        return []
    return [
        {
            "id": share["id"],
            "name": share["name"],
            "kind": share["kind"],
            "path": one["path"],
            "read_only": one["read_only"],
        }
        for share in shares
        for one in share["attachments"]
        if one["server_id"] == server["id"]
    ]


def describe(share: dict[str, Any]) -> str:
    """Return the name of an attached share, and how the guest reaches it."""
    name, access = share["name"], " (read-only)" if share["read_only"] else ""
    if share["path"]:
        return f"{name} on {share['path']}{access}"
    if share["kind"] == "nesting":
        return f"{name} (for Docker and Podman)"
    return f"{name} (USB)" if share["kind"] == "usb" else f"{name}{access}: mount -t virtiofs {name} /mnt"
