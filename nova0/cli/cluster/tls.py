"""Sends the `nova0 tls` commands to the controller, and prints the resulting status."""

from __future__ import annotations

import argparse
from typing import Any

from nova0.cli.failure import Failure
from nova0.cli.machine import mesh_door, settings
from nova0.cli.output import Fields, Result
from nova0.mesh.errors import MeshError

TIMEOUT_S = 86_400.0  # The controller enforces the shorter limit of each step.


def acme_urls(args: argparse.Namespace, url: str) -> list[str]:
    """Return the ACME URLs of the cloud at `url`, if this machine leads that cloud and this user may ask."""
    try:
        with mesh_door.local_node(args, ("controller",)) as node:
            status = node.ask("tls.status")
    except (Failure, MeshError, OSError):
        return []
    return list(status["urls"]) if status["public_url"] == url.rstrip("/") else []


def call(args: argparse.Namespace, method: str, **arguments: Any) -> Result:
    """Return the TLS status. The exit code is 1 if the certificate has a health issue."""
    from nova0.cli.cluster import controllers

    controllers.require_leader(args, settings.state_path(args))
    with mesh_door.local_node(args, ("controller",)) as node:
        status = node.ask(f"tls.{method}", TIMEOUT_S, **arguments)
    fields = [
        ("public URL", status["public_url"]),
        ("ACME names", " ".join(status["names"]) or "none"),
        ("ACME URLs", " ".join(status["urls"])),
        ("directory", status["directory"]),
        ("challenge", status["challenge"]),
        ("expires", status["expires_at"]),
        ("renews", status["renews_at"]),
        *(("warning", one) for one in status["issues"]),
    ]
    return Result(status, Fields(fields), code=1 if status["issues"] else 0)
