"""Runs the forms of `nova0 backup` and `nova0 restore` that work on a repository, and prints their results."""

from __future__ import annotations

import argparse
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path
from typing import Any, TextIO

from nova0.cli import asking, terminal
from nova0.cli.backups.destinations import Opener
from nova0.cli.cluster import controllers
from nova0.cli.failure import Failure
from nova0.cli.machine import mesh_door, settings
from nova0.cli.output import Progress, Result, Rows, counted, say
from nova0.controller.db import access
from nova0.deprecation import warn_user
from nova0.mesh.errors import MeshError
from nova0.objects.backup import Item
from nova0.processes.backups import restore_points, restoring, saving
from nova0.processes.backups.client import Client
from nova0.processes.backups.restoring import DiskRestore
from nova0.repository import destination, maintenance
from nova0.repository.repository import Repository


def backup(args: argparse.Namespace) -> Result:
    """Save, verify, prune and list, as far as requested and in this order. Missing or damaged data is a failure."""
    opener, progress = Opener(args, args.file), Progress(args.json)
    result: dict[str, Any] = {"directory": (path := str(opener.destination))}
    lines: list[str] = []
    try:
        if args.all:
            repository = _save(args, opener, progress, result)
            lines += [saving.describe(result), *result["notes"], *(f"warning: {line}" for line in result["warnings"])]
            lines += [f"NOT SAVED: {line}" for line in result["failed"]]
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
            lines += [f"warning: {destination.VERSIONED}"] * (not args.all and repository.storage.keeps_deleted_files())
        if args.all or args.prune:
            report_changes(args, repository)
    finally:
        progress.end()
        for line in () if args.json else lines:
            say(line)
    code = 1 if result.get("failed") or result.get("damaged") else 0
    if not args.list:
        return Result(result, code=code)
    with repository.reading():
        protected, names = repository.protected(), reversed(repository.names())
        result["backups"] = [maintenance.summary(repository, one) | {"protected": one in protected} for one in names]
    columns = ("servers", "volumes", "failed")
    rows = [[one["name"], one["made"], *(str(len(one[key])) for key in columns)] for one in result["backups"]]
    titles = ["BACKUP", "CREATED", "SERVERS", "VOLUMES", "NOT SAVED"]
    if protected:
        titles, rows = [*titles, "PROTECTED"], [[*row, "yes" if row[0] in protected else "no"] for row in rows]
    table = Rows(titles, rows, empty=f"{path} has no backups")
    return Result(result, table, code=code)


def _save(args: argparse.Namespace, opener: Opener, progress: Progress, result: dict[str, Any]) -> Repository:
    with controller(args) as client:
        state_path = settings.state_path(args)
        repository = opener.create(cluster_of(state_path), args.encrypt or None)
        if opener.new_key:
            result["recovery_key"] = opener.new_key
            show_recovery_key(opener.new_key, sys.stderr if args.json else sys.stdout)
        result |= saving.save(client, repository, state_path, progress, images=not args.no_images)
        result["warnings"] += destination.warnings(repository)
    return repository


@contextmanager
def controller(args: argparse.Namespace) -> Iterator[Client]:
    """Connect to this machine's controller. Raise Failure unless it is the leader and the user is root or its owner."""
    access.own(state_path := settings.state_path(args))
    controllers.require_leader(args, state_path)
    with mesh_door.local_node(args, ("controller",)) as node:
        yield Client(node, state_path)


def report_changes(args: argparse.Namespace, repository: Repository) -> None:
    """Update the restore points of the plan that uses a repository, if its controller runs on this machine."""
    with suppress(Failure, MeshError, OSError), mesh_door.local_node(args, ("controller",)) as node:
        restore_points.refresh(Client(node), repository)


@contextmanager
def connected(args: argparse.Namespace) -> Iterator[tuple[Client, Repository, Path, Progress]]:
    """Open the repository in `args.file`, and connect to the controller of its cloud on this machine."""
    repository, progress = Opener(args, args.file).open(), Progress(args.json)
    with controller(args) as client, repository.reading():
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
    """Restore one server, volume or share, or all that are lost. The exit code is 1 if any of them failed."""
    confirm = partial(asking.confirm, yes=args.yes) if args.replace else None
    with connected(args) as (client, repository, state_path, progress):
        restore = DiskRestore(client, repository, state_path, progress)
        if args.disks:
            restore_points.refresh(client, repository)
            restore.everything(args.backup)
        elif args.share is not None:
            restore.share(args.backup, args.share, confirm)
        else:
            kind = "server" if args.volume is None else "volume"
            restore.one(args.backup, kind, args.server or args.volume or "", confirm)
    for warning in restore.warnings:
        warn_user(terminal.cell(warning))
    lines = [] if restore.results else ["nothing was restored, because the hosts have all servers and volumes"]
    for one in restore.results:
        lines.append("; ".join([f"{one['kind']} {one['name'] or one['id']}: {restoring.describe(one)}", *one["notes"]]))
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
