"""Provides --json for the commands that start, stop or remove nova0 on this machine."""

from __future__ import annotations

import argparse
from collections.abc import Callable
from functools import wraps

from nova0.cli.failure import Failure
from nova0.cli.output import Result, reserved_for_json


def as_json(run: Callable[[argparse.Namespace], int]) -> Callable[[argparse.Namespace], Result | int]:
    """With --json, send a command's messages to standard error, and return the machine's state as its result."""

    @wraps(run)
    def reporting(args: argparse.Namespace) -> Result | int:
        if not args.json:
            return run(args)
        if not getattr(args, "daemon", True):
            raise Failure("--json requires --daemon", code=2)

        with reserved_for_json(args):
            status = run(args)
        from nova0.cli.machine import processes, role, settings  # `run` may have to patch the sockets first.

        path = settings.state_path(args)
        stored, facts = role.load(path), processes.facts(path, "controller") or {}
        state = {
            "running": processes.holder(path, "up") is not None,
            "roles": stored.runs if stored else [],
            "api_url": facts.get("api_url"),
            "state_path": path,
        }
        return Result(state, code=status)

    return reporting
