"""Runs the forms of `nova0 backup` and `nova0 restore` that work on a repository, and prints their results."""

from __future__ import annotations

import argparse
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Any

from nova0.cli import asking
from nova0.cli.backups import maintenance
from nova0.cli.backups.client import Client
from nova0.cli.backups.repository import Repository
from nova0.cli.backups.restoring import DiskRestore
from nova0.cli.backups.saving import Backup
from nova0.cli.cluster import controllers
from nova0.cli.failure import Failure
from nova0.cli.machine import mesh_door, settings
from nova0.cli.output import Progress, counted, say, show_json, show_table
from nova0.cli.store import access
from nova0.mesh.errors import MeshError
from nova0.objects.backup import Item


def backup(args: argparse.Namespace) -> int:
    """Save, verify, prune and list, as far as requested and in this order. Return 1 if data is missing or damaged."""
    path, progress = Path(args.file).absolute(), Progress(args.json)
    result: dict[str, Any] = {"directory": path}
    lines: list[str] = []
    try:
        if args.all:
            result |= _save(args, path, progress)
            contents = f"{counted(len(result['servers']), 'server')}, {counted(len(result['volumes']), 'volume')}"
            sizes = f"{result['read_bytes'] / 1e6:.1f} MB read from disks, {result['written_bytes'] / 1e6:.1f} MB added"
            lines += [f"backup {result['name']}: the controller, {contents}; {sizes}", *result["notes"]]
            lines += [f"NOT SAVED: {line}" for line in result["failed"]]
        repository = Repository(path)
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
    if args.list:
        result["backups"] = [maintenance.summary(repository, name) for name in reversed(repository.names())]
    if args.json:
        show_json(result)
    elif args.list:
        columns = ("servers", "volumes", "failed")
        rows = [[one["name"], one["made"], *(str(len(one[key])) for key in columns)] for one in result["backups"]]
        show_table(["BACKUP", "CREATED", "SERVERS", "VOLUMES", "NOT SAVED"], rows, empty=f"{path} has no backups")
    return 1 if result.get("failed") or result.get("damaged") else 0


def _save(args: argparse.Namespace, path: Path, progress: Progress) -> dict[str, Any]:
    state_path = settings.state_path(args)
    access.own(state_path)
    controllers.require_leader(args, state_path)
    with mesh_door.local_node(args, ("controller",)) as node:
        repository = Repository.create(path, _cluster(state_path))
        with repository.locked():
            saving = Backup(Client(node), repository, progress)
            saving.save_disks()
            notes = saving.notes + saving.save_controller(state_path, images=not args.no_images)
            summary = maintenance.summary(repository, repository.add(saving.manifest))
    return summary | {"notes": notes, "read_bytes": saving.read_bytes, "written_bytes": repository.written_bytes}


def restore_disks(args: argparse.Namespace) -> int:
    """Restore one server, one volume, or all that are lost. Return 1 if any of them failed."""
    state_path, repository, progress = settings.state_path(args), Repository(Path(args.file)), Progress(args.json)
    access.own(state_path)
    repository.require_cluster(_cluster(state_path))
    controllers.require_leader(args, state_path)
    with mesh_door.local_node(args, ("controller",)) as node:
        restore = DiskRestore(Client(node), repository, state_path, progress)
        try:
            if args.disks:
                restore.everything(args.backup)
            else:
                restore.one(
                    args.backup,
                    "server" if args.volume is None else "volume",
                    args.server or args.volume or "",
                    partial(asking.confirm, yes=args.yes) if args.replace else None,
                )
        finally:
            progress.end()
    if args.json:
        show_json({"restored": restore.results})
    elif not restore.results:
        say("nothing was restored, because the hosts have all servers and volumes")
    for one in () if args.json else restore.results:
        outcome = f"NOT RESTORED: {one['error']}" if one["error"] else f"restored from backup {one['backup']}"
        say("; ".join([f"{one['kind']} {one['name'] or one['id']}: {outcome}", *one["notes"]]))
    return 1 if any(one["error"] for one in restore.results) else 0


def current_items(args: argparse.Namespace, repository: Repository) -> list[Item]:
    """Return the servers and volumes of the repository's cloud, or nothing unless its controller runs here."""
    with suppress(Failure, MeshError, OSError):
        repository.require_cluster(_cluster(settings.state_path(args)))
        with mesh_door.local_node(args, ("controller",)) as node:
            return list(Client(node).ask("recovery.items", list[Item]))
    return []


def _cluster(state_path: Path) -> str:
    return (state_path / "mesh/root.pub").read_bytes().hex()
