"""Runs the forms of `nova0 backup` and `nova0 restore` that work on a repository, and prints their results."""

from __future__ import annotations

import argparse
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path
from typing import Any, TextIO

from nova0.cli import asking
from nova0.cli.backups import maintenance, saving
from nova0.cli.backups.client import Client
from nova0.cli.backups.destinations import Opener
from nova0.cli.backups.repository import Repository
from nova0.cli.backups.restoring import DiskRestore
from nova0.cli.cluster import controllers
from nova0.cli.failure import Failure
from nova0.cli.machine import mesh_door, settings
from nova0.cli.output import Progress, Result, Rows, counted, say
from nova0.cli.store import access
from nova0.mesh.errors import MeshError
from nova0.objects.backup import Item


def backup(args: argparse.Namespace) -> Result:
    """Save, verify, prune and list, as far as requested and in this order. Missing or damaged data is a failure."""
    opener, progress = Opener(args, args.file), Progress(args.json)
    result: dict[str, Any] = {"directory": (path := str(opener.destination))}
    lines: list[str] = []
    try:
        if args.all:
            repository = _save(args, opener, progress, result)
            lines += [saving.describe(result), *result["notes"], *(f"NOT SAVED: {line}" for line in result["failed"])]
        else:
            repository = opener.open(only_to_list=not (args.verify or args.prune))
        if args.verify:
            result["damaged"] = maintenance.verify(repository, progress)
            lines += result["damaged"] or [f"verified {counted(len(repository.names()), 'backup')}: no damage"]
        if args.prune and result.get("damaged"):
            lines.append("nothing was pruned, because backups are damaged")
        elif args.prune:
            result["pruned"], result["freed_bytes"] = maintenance.prune(repository, args.prune)
            lines.append(f"pruned {counted(len(result['pruned']), 'backup')}, {result['freed_bytes'] / 1e6:.1f} MB")
    finally:
        progress.end()
        for line in () if args.json else lines:
            say(line)
    code = 1 if result.get("failed") or result.get("damaged") else 0
    if not args.list:
        return Result(result, code=code)
    result["backups"] = [maintenance.summary(repository, name) for name in reversed(repository.names())]
    columns = ("servers", "volumes", "failed")
    rows = [[one["name"], one["made"], *(str(len(one[key])) for key in columns)] for one in result["backups"]]
    table = Rows(["BACKUP", "CREATED", "SERVERS", "VOLUMES", "NOT SAVED"], rows, empty=f"{path} has no backups")
    return Result(result, table, code=code)


def _save(args: argparse.Namespace, opener: Opener, progress: Progress, result: dict[str, Any]) -> Repository:
    with controller(args) as client:
        state_path = settings.state_path(args)
        repository = opener.create(cluster_of(state_path), args.encrypt or None)
        if opener.new_key:
            result["recovery_key"] = opener.new_key
            show_recovery_key(opener.new_key, sys.stderr if args.json else sys.stdout)
        result |= saving.save(client, repository, state_path, progress, images=not args.no_images)
    return repository


@contextmanager
def controller(args: argparse.Namespace) -> Iterator[Client]:
    """Connect to this machine's controller. Raise Failure unless it is the leader and the user is root or its owner."""
    access.own(state_path := settings.state_path(args))
    controllers.require_leader(args, state_path)
    with mesh_door.local_node(args, ("controller",)) as node:
        yield Client(node)


@contextmanager
def connected(args: argparse.Namespace) -> Iterator[tuple[Client, Repository, Path, Progress]]:
    """Open the repository in `args.file`, and connect to the controller of its cloud on this machine."""
    repository, progress = Opener(args, args.file).open(), Progress(args.json)
    with controller(args) as client:
        repository.require_cluster(cluster_of(state_path := settings.state_path(args)))
        try:
            yield client, repository, state_path, progress
        finally:
            progress.end()


def show_recovery_key(key: str, stream: TextIO) -> None:
    print(
        f"\nRecovery key: {key}\n\nStore this key now, away from this cloud. It is not shown again.\n"
        "Without it, these backups are useless: nobody can restore them if the controller is lost.\n",
        file=stream,
        flush=True,
    )


def restore_disks(args: argparse.Namespace) -> Result:
    """Restore one server, one volume, or all that are lost. The exit code is 1 if any of them failed."""
    with connected(args) as opened:
        restore = DiskRestore(*opened)
        if args.disks:
            restore.everything(args.backup)
        else:
            restore.one(
                args.backup,
                "server" if args.volume is None else "volume",
                args.server or args.volume or "",
                partial(asking.confirm, yes=args.yes) if args.replace else None,
            )
    lines = [] if restore.results else ["nothing was restored, because the hosts have all servers and volumes"]
    for one in restore.results:
        outcome = f"NOT RESTORED: {one['error']}" if one["error"] else f"restored from backup {one['backup']}"
        lines.append("; ".join([f"{one['kind']} {one['name'] or one['id']}: {outcome}", *one["notes"]]))
    return Result({"restored": restore.results}, *lines, code=1 if any(one["error"] for one in restore.results) else 0)


def current_items(args: argparse.Namespace, repository: Repository) -> list[Item]:
    """Return the servers and volumes of the repository's cloud, or nothing unless its controller runs here."""
    with suppress(Failure, MeshError, OSError):
        repository.require_cluster(cluster_of(settings.state_path(args)))
        with mesh_door.local_node(args, ("controller",)) as node:
            return list(Client(node).ask("recovery.items", list[Item]))
    return []


def cluster_of(state_path: Path) -> str:
    return (state_path / "mesh/root.pub").read_bytes().hex()
