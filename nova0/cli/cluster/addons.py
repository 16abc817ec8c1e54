"""Installs an add-on on this machine, and enables or disables it in this machine's cloud."""

from __future__ import annotations

import argparse
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

from nova0.cli.classes.members import administrator
from nova0.cli.cloud.cloud import Cloud
from nova0.cli.failure import Failure
from nova0.cli.machine import role, settings
from nova0.cli.output import Result, counted, reserved_for_json, say
from nova0.controller.heat import installation

POLL_INTERVAL_S = 0.5


def listed(admin: Cloud) -> list[dict[str, Any]]:
    return list(admin.get("nova0", "/addons")["addons"])


def refuse_options(args: argparse.Namespace, *names: str) -> None:
    """Raise Failure if an option of another add-on is given."""
    for name in names:
        if getattr(args, name):
            raise Failure(f"--{name.replace('_', '-')} does not apply to {args.name}", code=2)


def run(action: Callable[[argparse.Namespace], dict[str, Any]], args: argparse.Namespace) -> Result:
    """Run an action. It prints its own messages, which go to standard error with --json."""
    with reserved_for_json(args):
        return Result(action(args))


def install(args: argparse.Namespace) -> dict[str, Any]:
    _download(args)
    say(f"{args.name} is installed")
    return {"name": args.name, "version": installation.VERSION}


def _download(args: argparse.Namespace) -> None:
    state_path = _state_path(args)
    try:
        if installation.needs_download(state_path):
            say(f"installing Heat {installation.VERSION} in {installation.directory(state_path)}")
        installation.install(state_path)
    except OSError as error:
        raise Failure(str(error)) from None


def enable(args: argparse.Namespace) -> dict[str, Any]:
    admin = administrator(args, "add-ons")
    listed(admin)  # An unreachable or older cloud is reported before the download.
    _download(args)
    admin.ask("PUT", "nova0", "/addons/heat")
    while (heat := listed(admin)[0])["status"] == "starting":  # The controller limits this time.
        time.sleep(POLL_INTERVAL_S)
    if heat["status"] != "running":
        raise Failure(f"Heat did not start: {heat['error'] or 'it was disabled meanwhile'}")
    say(f"Heat {heat['version']} is running; `openstack stack` needs the package python-heatclient")
    say("if the cloud has a standby or other controllers, run `nova0 addon install heat` on each")
    return heat


def disable(args: argparse.Namespace) -> dict[str, Any]:
    state_path, query = _state_path(args), {"abandon_stacks": "true"} if args.abandon_stacks else {}
    count = (
        administrator(args, "add-ons").ask("DELETE", "nova0", "/addons/heat", params=query).json()["abandoned_stacks"]
    )
    if count:
        say(f"abandoned {counted(count, 'stack')}; the servers and other resources remain")
    try:
        installation.remove(state_path)
    except OSError as error:
        raise Failure(f"Heat is disabled, but its files were not removed: {error}") from None
    say("Heat is disabled, and removed from this machine")
    return {"name": args.name, "status": "disabled", "abandoned_stacks": count}


def _state_path(args: argparse.Namespace) -> Path:
    if role.load(path := settings.state_path(args)) is None:
        raise Failure(f"{path} has no cloud: run this command on the controller, as the user who runs nova0")
    return path
