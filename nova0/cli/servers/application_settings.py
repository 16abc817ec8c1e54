"""Reads the options that configure an OCI container, and describes its current settings."""

from __future__ import annotations

import argparse
import os
import shlex
from collections.abc import Iterator
from contextlib import suppress
from typing import Any

from nova0.cli import terminal
from nova0.cli.cloud.cloud import Cloud, NotFound
from nova0.cli.failure import Failure
from nova0.cli.servers import servers
from nova0.deprecation import warn_user
from nova0.objects import oci
from nova0.system import env_file, redaction
from nova0.system.user_text import TextError


def read_env_files(args: argparse.Namespace) -> None:
    """Put the variables of each --env-file before those of --env, so that the later ones win."""
    variables: dict[str, str] = {}
    for path in args.env_file or ():
        try:
            with open(path, "rb") as file:
                found = env_file.parse(file.read(env_file.MAX_FILE_BYTES + 1), variables, os.environ)
        except (OSError, TextError) as error:
            raise Failure(f"--env-file {path}: {getattr(error, 'strerror', error)}", code=2) from None
        for warning in found.warnings:
            warn_user(terminal.cell(f"{path}: {warning}"))
        if names := ", ".join(found.without_value):
            warn_user(terminal.cell(f"{path}: skipped {names}: neither the file nor your environment has a value"))
        elif not found.values:
            warn_user(terminal.cell(f"{path} has no variables"))
        variables = found.values
    args.env = [*map("=".join, variables.items()), *(args.env or ())]


def env_of(args: argparse.Namespace) -> dict[str, str]:
    if wrong := [one for one in args.env or () if "=" not in one]:
        raise Failure(f"--env {wrong[0]}: use the form NAME=VALUE", code=2)
    return dict(one.split("=", 1) for one in args.env or ())


def command_of(args: argparse.Namespace) -> list[str]:
    try:
        return shlex.split(args.container_command or "")
    except ValueError as error:
        raise Failure(f"--command: {error}", code=2) from None


def restart_of(args: argparse.Namespace) -> Any:
    """Return the restart policy. A stopped server always stays stopped, so Docker's unless-stopped means always."""
    return "always" if args.restart == "unless-stopped" else args.restart or "no"


def of_server(cloud: Cloud, server_id: str, *, with_secrets: bool = False) -> dict[str, Any] | None:
    """Return the settings of an OCI container, or None for any other server."""
    headers, path = {"OpenStack-API-Version": "compute 2.98"}, f"/servers/{server_id}"
    image = cloud.ask("GET", "compute", path, headers=headers).json()["server"].get("image") or {}
    if oci.is_oci(image.get("properties", {})):
        with suppress(NotFound):  # The controller runs an earlier release.
            return dict(cloud.get("nova0", f"{path}/application{'/secrets' * with_secrets}")["application"])
    return None


def lines(application: dict[str, Any]) -> Iterator[tuple[str, str | None]]:
    """Yield the labels and values that `nova0 show` prints."""
    yield "digest", application["digest"]
    yield "command", " ".join(one if redaction.MASK in one else shlex.quote(one) for one in application["command"])
    yield "restart", application["restart"]
    for name, value in application["env"].items():
        yield "variable", f"{name}={redaction.MASK if value is None else value}"
    if application["is_command_hidden"] or None in application["env"].values():
        yield "hidden values", "members of the project can show them with --secrets"
    for path in application["unmounted_volumes"]:
        yield "no volume", f"{path} (an update erases its data)"


def warn_of_unmounted_volumes(cloud: Cloud, server_id: str, name: str) -> None:
    """Name the paths where the image expects persistent data, but the server has neither a volume nor a share."""
    if (application := of_server(cloud, server_id)) and (paths := application["unmounted_volumes"]):
        remedy = f"nova0 volume attach VOLUME {servers.typed(name)} --path {shlex.quote(paths[0])}"
        problem = f"{name} has no volume or share for {', '.join(paths)}, so an update or a rebuild erases that data"
        warn_user(terminal.cell(f"{problem}. Before you store data there, run `{remedy}`"))
