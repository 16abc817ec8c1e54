"""Reads the options that configure an OCI container, and describes its current settings."""

from __future__ import annotations

import argparse
import os
import shlex
from collections.abc import Iterable, Iterator
from contextlib import suppress
from typing import Any

import msgspec

from nova0.cli import terminal
from nova0.cli.cloud.cloud import Cloud, NotFound
from nova0.cli.failure import Failure
from nova0.cli.servers import application_options, servers
from nova0.deprecation import warn_user
from nova0.docker_run import values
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
    return _words("--command", args.container_command)


def _words(option: str, line: str | None) -> list[str]:
    try:
        return shlex.split(line or "")
    except ValueError as error:
        raise Failure(f"{option}: {error}", code=2) from None


def options_of(args: argparse.Namespace, old_check: dict[str, Any] | None = None) -> dict[str, Any]:
    """Return the fields of `oci.Settings` that the given `application_options` change. An empty text resets one."""
    given = {name: getattr(args, name, None) for name in ("user", *application_options.NAMES)}
    found = {name: given[name] for name in ("user", "workdir", "host_timezone") if given[name] is not None}
    if given["entrypoint"] is not None:
        found["entrypoint"] = _words("--entrypoint", args.entrypoint)
    if given["stop_timeout"] is not None:
        found["stop_timeout_s"] = None if args.stop_timeout == "" else args.stop_timeout
    if given["tmpfs"]:
        found["tmpfs"] = dict(map(values.tmpfs, args.tmpfs))
    check = {name: given[name] for name in application_options.CHECK if given[name] is not None}
    if given["healthcheck"] is False:
        if check:
            raise Failure(f"--no-healthcheck cannot be combined with --{min(check).replace('_', '-')}", code=2)
        found["health_check"] = {"Test": oci.NO_CHECK}
    elif check or given["healthcheck"]:
        is_reset = given["healthcheck"] or (old_check or {}).get("Test") == oci.NO_CHECK
        found["health_check"] = values.health_check(check, {} if is_reset else old_check or {})
    return found


def restart_of(args: argparse.Namespace) -> Any:
    """Return the restart policy. A stopped server always stays stopped, so Docker's unless-stopped means always."""
    return "always" if args.restart == "unless-stopped" else args.restart or "no"


def user_data(args: argparse.Namespace) -> str:
    """Return the options of `launch` as the user data of an OCI container, in base64."""
    wanted = {"env": env_of(args), "command": command_of(args), "restart": restart_of(args)} | options_of(args)
    if wanted.get("health_check") == {}:  # A new container uses the image's check anyway.
        del wanted["health_check"]
    try:
        oci.check_settings(settings := msgspec.convert(wanted, oci.Settings))
    except (ValueError, msgspec.ValidationError) as error:
        raise Failure(f"invalid settings: {error}", code=2) from None
    return oci.user_data_of(settings)


def of_server(cloud: Cloud, server_id: str, *, with_secrets: bool = False) -> dict[str, Any] | None:
    """Return the settings of an OCI container, or None for any other server."""
    path = f"/servers/{server_id}"
    if oci.is_oci(servers.image_properties(cloud, server_id)):
        with suppress(NotFound):  # The controller runs an earlier release.
            return dict(cloud.get("nova0", f"{path}/application{'/secrets' * with_secrets}")["application"])
    return None


def lines(application: dict[str, Any]) -> Iterator[tuple[str, str | None]]:
    """Yield the labels and values that `nova0 show` prints."""
    yield "digest", application["digest"]
    yield "entry point", _joined(application.get("entrypoint", ()))  # A controller of release 0.4.0 has no options.
    yield "command", _joined(application["command"])
    yield from (("user", application.get("user")), ("workdir", application.get("workdir")))
    yield "stop timeout", None if (seconds := application.get("stop_timeout_s")) is None else f"{seconds} s"
    for path, options in application.get("tmpfs", {}).items():
        yield "tmpfs", f"{path} ({options})" if options else path
    yield "time zone", "that of the host" if application.get("host_timezone") else None
    if check := application.get("health_check"):
        line = " ".join(check["Test"][1:]) if check["Test"][0] == "CMD-SHELL" else _joined(check["Test"][1:])
        yield "health check", f"{line} (every {check['Interval'] / oci.SECOND:g} s)"
    yield "restart", application["restart"]
    for name, value in application["env"].items():
        yield "variable", f"{name}={redaction.MASK if value is None else value}"
    if application["is_command_hidden"] or None in application["env"].values():
        yield "hidden values", "members of the project can show them with --secrets"
    for path in application["unmounted_volumes"]:
        yield "no volume", f"{path} (an update erases its data)"


def _joined(words: Iterable[str]) -> str:
    return " ".join(one if redaction.MASK in one else shlex.quote(one) for one in words)


def warn_of_unmounted_volumes(cloud: Cloud, server_id: str, name: str) -> None:
    """Name the paths where the image expects persistent data, but the server has neither a volume nor a share."""
    if (application := of_server(cloud, server_id)) and (paths := application["unmounted_volumes"]):
        remedy = f"nova0 volume attach VOLUME {servers.typed(name)} --path {shlex.quote(paths[0])}"
        problem = f"{name} has no volume or share for {', '.join(paths)}, so an update or a rebuild erases that data"
        warn_user(terminal.cell(f"{problem}. Before you store data there, run `{remedy}`"))


def warn_of_covered_workdir(application: dict[str, Any] | None, name: str) -> None:
    """Say so if a container of an earlier release keeps the files of its working directory on the root disk."""
    if path := application and application.get("covered_workdir"):
        typed, quoted = servers.typed(name), shlex.quote(path)
        problem = f"the program of {name} writes relative paths to the root disk, and not to the mount on {path}"
        remedy = f"`nova0 exec {typed} -- cp -au /proc/1/cwd/. {quoted}` and `nova0 set {typed} --workdir {quoted}`"
        warn_user(terminal.cell(f"{problem}, so an update erases those files. To keep them, run {remedy}"))
