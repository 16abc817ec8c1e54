"""Runs `nova0 restore --as` and `nova0 backup test`, and prints their results."""

from __future__ import annotations

import argparse

from nova0.cli.backups.boot_test import TIMEOUT_S, boot_test
from nova0.cli.backups.commands import connected
from nova0.cli.backups.restoring import DiskRestore, select
from nova0.cli.output import say, show_json
from nova0.objects.backup import ROOT_DEVICE, Item


def restore_copy(args: argparse.Namespace) -> int:
    """Restore a server, a volume or one disk of a server under a new name. Return 1 if that failed."""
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
    if args.json:
        show_json({"restored": restore.results})
    elif result["error"]:
        say(f"{source}: NOT RESTORED: {result['error']}")
    else:
        source = source if args.device is None else f"{args.device} of {source}"
        say(f"{'server' if is_server else 'volume'} {args.new_name} is a copy of {source} in backup {result['backup']}")
        for note in result["notes"]:
            say(note)
    return 1 if result["error"] else 0


def run_boot_tests(args: argparse.Namespace) -> int:
    """Test one server, or all servers of a backup one after another. Return 1 if any of them failed."""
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
    if args.json:
        show_json({"backup": backup, "tests": results})
    else:
        say(f"backup {backup}{'' if results else ' contains no servers'}")
        for result in results:
            say(f"server {result['name']}: {result['result'].replace('failed', 'FAILED')}: {result['detail']}")
    return 1 if any(result["result"] == "failed" for result in results) else 0
