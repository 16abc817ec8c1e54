"""Runs `nova0 restore --as` and `nova0 backup test`, and prints their results."""

from __future__ import annotations

import argparse

from nova0.cli.backups.commands import connected
from nova0.cli.output import Result
from nova0.objects.backup import ROOT_DEVICE, Item
from nova0.processes.backups.boot_test import TIMEOUT_S, boot_test
from nova0.processes.backups.restoring import DiskRestore, select


def restore_copy(args: argparse.Namespace) -> Result:
    """Restore a server, a volume or one disk of a server under a new name. The exit code is 1 if that failed."""
    is_server = args.volume is None and args.device is None
    with connected(args) as (client, repository, state_path, progress):
        restore = DiskRestore(client, repository, state_path, progress)
        if is_server:
            restore.copy(args.backup, args.server, args.new_name)
        elif args.volume is None:
            restore.disk_as_volume(args.backup, "server", args.server, args.device, args.new_name)
        else:
            restore.disk_as_volume(args.backup, "volume", args.volume, ROOT_DEVICE, args.new_name)
    [result] = restore.results
    source = f"{result['kind']} {result['name'] or result['id']}"
    if result["error"]:
        return Result({"restored": restore.results}, f"{source}: NOT RESTORED: {result['error']}", code=1)
    source = source if args.device is None else f"{args.device} of {source}"
    line = f"{'server' if is_server else 'volume'} {args.new_name} is a copy of {source} in backup {result['backup']}"
    return Result({"restored": restore.results}, line, *result["notes"])


def run_boot_tests(args: argparse.Namespace) -> Result:
    """Test one server, or all servers of a backup one after another. The exit code is 1 if any of them failed."""
    results = []
    with connected(args) as (client, repository, state_path, progress):
        if args.server is None:
            backup = repository.up_to(args.backup)[0]
            servers = [one for one in repository.manifest(backup).items() if one.kind == "server"]
        else:
            current = client.ask("recovery.items", list[Item])
            backup, _, server = select(repository, args.backup, "server", args.server, current)
            servers = [server]
        for one in servers:
            outcome = boot_test(client, repository, state_path, progress, backup, one.id, args.timeout or TIMEOUT_S)
            results.append({"id": one.id, "name": one.name, "result": outcome.result, "detail": outcome.detail})
    return Result(
        {"backup": backup, "tests": results},
        f"backup {backup}{'' if results else ' contains no servers'}",
        *(f"server {one['name']}: {one['result'].replace('failed', 'FAILED')}: {one['detail']}" for one in results),
        code=1 if any(one["result"] == "failed" for one in results) else 0,
    )
