"""Adds, changes and removes the plans for the whole cloud, through the controller's local socket."""

from __future__ import annotations

import argparse
import sys
from typing import Any

import msgspec
from msgspec.structs import replace

from nova0.cli.backups import commands, plan_options, plans, proximity
from nova0.cli.backups.client import Client
from nova0.cli.backups.destinations import Opener
from nova0.cli.backups.plans import Plan
from nova0.cli.backups.repository import Repository
from nova0.cli.failure import Failure
from nova0.cli.machine import settings
from nova0.cli.output import Result, counted, say
from nova0.objects.backup_plan import Settings


def add(args: argparse.Namespace) -> int:
    if args.to is None or args.backups:
        raise Failure("--all needs --to DESTINATION, and cannot be combined with --backups", code=2)
    defaults = {"period": "weekly" if args.weekly else "daily", "time_zone": plan_options.local_zone()}
    wanted = _checked(defaults | plan_options.cloud_settings(args))
    with commands.controller(args) as client:
        destination, key, repository = _prepare(args, client, None)
        wanted = replace(wanted, existing_backups=() if args.prune_existing else tuple(repository.names()))
        id = client.ask("backups.add", settings=wanted, **destination)
    _report(args, id, key)
    if not args.json:
        say(f"`nova0 backup-plan run {id[:8]}` runs it now")
    return 0


def change(args: argparse.Namespace, plan: Plan) -> int:
    given = plan_options.cloud_settings(args) | ({"period": args.period} if args.period else {})
    wanted = _checked({name: plan[name] for name in Settings.__struct_fields__ if name in plan} | given)
    if args.to is None and (args.encrypt is not None or args.key_file):
        raise Failure("--encrypt, --no-encrypt and --key-file need --to DESTINATION", code=2)
    with commands.controller(args) as client:
        destination: dict[str, Any] = {"access": None, "warning": ""}
        key = ""
        if args.to:
            destination, key, repository = _prepare(args, client, plan)
            if repository.marker.id != plan.get("repository_id"):
                wanted = replace(wanted, existing_backups=tuple(repository.names()))
        if args.prune_existing:
            wanted = replace(wanted, existing_backups=())
        client.ask("backups.change", id=plan["id"], settings=wanted, **destination)
    _report(args, plan["id"], key)
    return 0


def remove(args: argparse.Namespace, plan: Plan) -> Result:
    with commands.controller(args) as client:
        client.ask("backups.remove", id=plan["id"])
    needs = ", which now need their recovery key," if plan["encrypted"] else ""
    return Result(
        {"removed": [plan["id"]]},
        f"plan {plan['id'][:8]} is deleted; its backups{needs} are kept: see `nova0 backup list {plan['destination']}`",
    )


def _checked(values: dict[str, Any]) -> Settings:
    try:
        return msgspec.convert(values, Settings)
    except msgspec.ValidationError as error:
        raise Failure(f"the plan is invalid: {error}", code=2) from None


def _prepare(args: argparse.Namespace, client: Client, plan: Plan | None) -> tuple[dict[str, Any], str, Repository]:
    """Create or open the repository. Also return the arguments that describe it to the controller, and a new key."""
    opener, state_path = Opener(args, args.to), settings.state_path(args)
    access_key = opener.login.access_key if opener.login else ""
    client.ask("backups.check", id=plan and plan["id"], destination=str(opener.destination), access_key=access_key)
    stays_encrypted = True if plan and plan["encrypted"] and args.encrypt is None else args.encrypt
    repository = opener.create(commands.cluster_of(state_path), stays_encrypted)
    if opener.new_key:
        commands.show_recovery_key(opener.new_key, sys.stderr if args.json else sys.stdout)
    warning = proximity.warning(opener.destination, state_path)
    return {"access": opener.access(repository), "warning": warning}, opener.new_key, repository


def _report(args: argparse.Namespace, id: str, key: str) -> None:
    plan = next((one for one in plans.of_cloud(args)[1] if one["id"] == id), None)
    if plan is None:
        lines = [f"plan {id[:8]} is saved; set OS_CLOUD=nova0-admin to see it"]
    else:
        how = "encrypted" if plan["encrypted"] else "NOT encrypted, although it contains every key of the cloud"
        lines = [
            f"plan {id[:8]}: the whole cloud goes to {plan['destination']} {plans.when(plan)}, {how}",
            f"it keeps {plans.kept(plan)}, and omits {'; '.join(plan['omits'])}",
            f"it also keeps {plans.also_kept(plan)}",
        ]
        if existing := plan.get("existing_backups"):
            lines.append(
                f"the repository already had {counted(len(existing), 'backup')}: the plan prunes such backups only "
                f"after `nova0 backup-plan set {id[:8]} --prune-existing`"
            )
    Result((plan or {"id": id}) | {"recovery_key": key or None}, *lines).show(args.json)
    for warning in plan["warnings"] if plan else ():
        print(f"nova0: warning: {warning}", file=sys.stderr)
