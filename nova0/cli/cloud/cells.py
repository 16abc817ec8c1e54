"""Reads and changes the cells of a cloud for the commands."""

from __future__ import annotations

import argparse
import os
import sys
from pathlib import Path
from typing import Any
from urllib.parse import quote

from nova0.cli import near
from nova0.cli.cloud.cloud import Cloud, NotFound
from nova0.cli.failure import Failure

MAX_TOKEN_BYTES = 65_536


def sites(cloud: Cloud) -> dict[str, dict[str, Any]]:
    """Return the cells at every level by their path. A controller of an earlier release has none."""
    try:
        cells = cloud.get("nova0", "/cells")["cells"]
    except NotFound:
        return {}
    return {site["name"]: site for cell in cells for site in (cell, *cell["sites"])}


def require(cloud: Cloud, path: str) -> str:
    """Return the path of a cell, or raise Failure if there is no such cell."""
    if path not in (known := sites(cloud)):
        raise Failure(f"no cell {path!r}: {near.instead(path, list(known), '`nova0 cell list`')}")
    return path


def administrator(args: argparse.Namespace) -> Cloud:
    return Cloud.of(args, os.environ.get("OS_CLOUD") or "nova0-admin")


def path_of(name: str) -> str:
    """Return the API path of a cell directly below this cloud."""
    if "/" in name:
        raise Failure(f"{name} belongs to cell {name.rpartition('/')[0]}: run this command on that cell")
    return f"/cells/{quote(name, safe='')}"


def update(args: argparse.Namespace, **changes: object) -> None:
    administrator(args).ask("PATCH", "nova0", path_of(args.name), json={"cell": changes})


def write_regions(cloud: Cloud) -> None:
    """List the cells as regions in this machine's clouds.yaml, because OpenStack clients refuse any other region."""
    from nova0.cli.cloud import clouds
    from nova0.cli.machine.person import caller

    if cloud.state_path is None:
        return
    person, names = caller(), list(sites(cloud))
    path = clouds.path_of(person, cloud.state_path)
    entries = {
        name: entry | {"regions": [entry.get("region_name", "nova0"), *names]}
        for name, entry in clouds.entries_of(path).items()
        if name in clouds.NAMES and entry["auth"].get("auth_url") == cloud.entry["auth"]["auth_url"]
    }
    if entries:
        clouds.merge(path, entries, person)


def read_token(file: str | None) -> str:
    """Return a cell token from a file, from standard input or from a prompt. Raise Failure if there is none."""
    from getpass import getpass

    from nova0.system import user_text

    if file is None and sys.stdin.isatty():
        token = getpass("token (from `nova0 cell token` on the cell): ")
    else:
        try:
            text = user_text.read(Path(file), max_bytes=MAX_TOKEN_BYTES) if file else None
            token = (text or user_text.decode(sys.stdin.buffer.read(MAX_TOKEN_BYTES))).content
        except (OSError, user_text.TextError) as error:
            raise Failure(f"{file or 'standard input'}: {getattr(error, 'strerror', None) or error}") from error
    if not token.strip():
        raise Failure("no token was given: create one with `nova0 cell token` on the cell", code=2)
    return token
