"""Implements `nova0 store accept`."""

from __future__ import annotations

import argparse
import sys
from contextlib import suppress
from pathlib import Path
from typing import Any

import msgspec

from nova0.cli import asking
from nova0.cli.failure import Failure
from nova0.cli.output import Result, say, show_table
from nova0.cli.store import data_files
from nova0.mesh.errors import UnknownMethod
from nova0.objects.recovery import Difference
from nova0.processes.backups.client import Client

HINTS = {
    "new": "`nova0 store accept --adopt` adds resources that are newer than the database. Until then, they may have no "
    "network access.",
    "conflict": "All copies are kept. --choose ID@HOST selects one, and --discard ID@HOST deletes an unused one.",
    "missing": "Missing resources were lost or deleted after the backup. `nova0 restore DIR --disks` restores servers "
    "and volumes.",
    "unreachable": "Run this command again when all hosts are reachable.",
}


def accept(node: Any, args: argparse.Namespace, state_path: Path) -> Result:
    """Update the store before the hosts start to obey it, and return the result."""
    client, adopt, choose, discard = Client(node), args.adopt, args.choose or [], args.discard or []
    if args.dry_run and discard:
        raise Failure("--dry-run cannot be combined with --discard", code=2)
    lost = data_files.missing(state_path)
    missing_data = {"missing_data": [one.as_json() for one in lost]}
    asks = not (args.yes or args.json) and sys.stdin.isatty() and sys.stdout.isatty()
    if args.dry_run or asks:
        found = client.ask("recovery.compare", list[Difference], apply=False, choose=choose)
        if args.dry_run:
            return Result(
                {"differences": msgspec.to_builtins(found)} | missing_data,
                lambda: _show(found),
                lambda: _show_hints(found),
                lambda: data_files.show_missing(lost),
            )
        _show(found)
        if found:
            asking.confirm("Update the database to match the hosts, and accept it?", False)
        if not adopt and any(one.state == "new" for one in found):
            adopt = asking.agrees("Adopt the servers and volumes that are newer than the database?")
    if discard:
        asking.confirm(f"Delete {', '.join(discard)} with all data?", args.yes)
    found = client.ask("recovery.compare", list[Difference], apply=True, adopt=adopt, choose=choose)
    answer = node.ask("adopt", 60.0)
    resumed = 0
    with suppress(UnknownMethod):  # The controller of an earlier release has no such plans.
        resumed = node.ask("backups.resume", 60.0)
    for copy in discard:
        client.ask("recovery.discard", copy=copy)

    def print_text() -> None:
        if found or not asks:
            _show(found)
        for copy in discard:
            say(f"deleted {copy}")
        takes = f"accepted database {answer['store_id'][:8]}, epoch {answer['epoch']}"
        rows = [[name, takes] for name in answer["taken"]]
        rows += [[name, f"unreachable, will be notified later: {why}"] for name, why in answer["missing"].items()]
        show_table(
            ["NODE", "RESULT"], rows, empty=f"no other node is known; database {answer['store_id'][:8]} is accepted"
        )
        if resumed:
            say("the backup plans of the cloud are no longer paused")
        _show_hints([one for one in found if set(discard).isdisjoint(one.copies)])
        data_files.show_missing(lost)

    return Result(answer | {"differences": msgspec.to_builtins(found), "discarded": discard} | missing_data, print_text)


def _show(found: list[Difference]) -> None:
    if not found:
        say("The database and the hosts agree on all servers and volumes.")
    for one in found:
        verb = "adopted" if one.state == "new" else "updated"
        outcome = f" ({verb})" if one.applied else f". NOT {verb.upper()}: {one.error}" if one.error else ""
        say(f"{one.kind} {one.name or one.id}: {one.detail}{outcome}")
        if one.lost and not one.error:
            say(f"{one.kind} {one.name or one.id} loses these, which its owner must set again: {', '.join(one.lost)}")
        for copy in one.copies if one.state == "conflict" else ():
            print(f"    {copy}")


def _show_hints(found: list[Difference]) -> None:
    states = {one.state for one in found if one.state == "conflict" or not (one.applied or one.error)}
    for state, hint in HINTS.items():
        if state in states:
            say(hint)
