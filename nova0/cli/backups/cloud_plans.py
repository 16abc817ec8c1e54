"""Adds, changes and removes the plans for the whole cloud, through the controller's local socket."""

from __future__ import annotations

import argparse
import sys
from pathlib import Path
from typing import Any

import msgspec
from msgspec.structs import replace

from nova0.cli.backups import commands, plan_options, plans, proximity
from nova0.cli.backups.destinations import Opener
from nova0.cli.backups.plans import Plan
from nova0.cli.failure import Failure
from nova0.cli.machine import settings
from nova0.cli.output import Result, counted, say
from nova0.objects.backup_plan import Access, Settings, is_bucket
from nova0.processes.backups import restore_points
from nova0.processes.backups.client import Client
from nova0.repository.destination import prove, warnings
from nova0.repository.repository import Repository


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
    plan.setdefault("disks", [{"id": plan.get("repository_id")}])  # The controller may be of an earlier release.
    given = plan_options.cloud_settings(args) | ({"period": args.period} if args.period else {})
    wanted = _checked({name: plan[name] for name in Settings.__struct_fields__ if name in plan} | given)
    if args.to is None and (args.encrypt is not None or args.key_file):
        raise Failure("--encrypt, --no-encrypt and --key-file need --to DESTINATION", code=2)
    if args.add_disk and (args.to or is_bucket(plan["destination"])):
        raise Failure("--add-disk applies to the plan's present directory, and not to --to or a bucket", code=2)
    with commands.controller(args) as client:
        destination: dict[str, Any] = {"access": None, "warning": ""}
        key = ""
        if args.to:
            destination, key, repository = _prepare(args, client, plan)
            if repository.marker.id not in (one["id"] for one in plan["disks"]):
                wanted = replace(wanted, existing_backups=tuple(repository.names()))
        elif args.add_disk:
            destination, wanted = _add_disk(args, plan, wanted)
        if args.forget_disk:
            client.ask("backups.forget_disk", id=plan["id"], repository_id=args.forget_disk)
        if args.prune_existing:
            wanted = replace(wanted, existing_backups=())
        client.ask("backups.change", id=plan["id"], settings=wanted, **destination)
        if args.add_disk:
            restore_points.refresh(client, Opener(args, plan["destination"]).open())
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
    access = opener.access(repository)
    if plan and len(disks := [one["id"] for one in plan["disks"]]) > 1 and repository.marker.id in disks:
        access = replace(access, repository_id=disks[0], other_repositories=tuple(disks[1:]))
    return _described(opener, repository, access, state_path), opener.new_key, repository


def _add_disk(args: argparse.Namespace, plan: Plan, wanted: Settings) -> tuple[dict[str, Any], Settings]:
    """Create or open a repository with the plan's key on the disk that is mounted now."""
    opener, state_path = Opener(args, plan["destination"]), settings.state_path(args)
    if (access := opener.plan_access(plan["repository_id"])) is None:
        raise Failure("the plan's secrets cannot be decrypted: set its destination again with --to")
    if proximity.shares_disk(opener.destination, state_path) and not any(
        "same disk" in one for one in plan["warnings"]
    ):
        raise Failure(f"{opener.destination} is on the same disk as {state_path}: mount the new disk there first")
    repository = opener.create(commands.cluster_of(state_path), bool(access.recovery_key), access.recovery_key)
    if repository.marker.id in access.repository_ids():
        raise Failure(f"the mounted disk {repository.marker.id} already belongs to the plan: mount the new one instead")
    if wanted.existing_backups is not None or repository.names():
        known = plan.get("existing_backups")
        if known is None:
            raise Failure(
                "the disk has backups that this plan could prune: use an empty disk, or run with --prune-existing first"
            )
        wanted = replace(wanted, existing_backups=(*known, *repository.names()))
    access = replace(access, other_repositories=(*access.other_repositories, repository.marker.id))
    return _described(opener, repository, access, state_path), wanted


def _described(opener: Opener, repository: Repository, access: Access, state_path: Path) -> dict[str, Any]:
    """Prove that the repository works, and return the arguments that describe it to the controller."""
    if not opener.is_new:
        prove(repository)
    warning = proximity.warning(opener.destination, state_path)
    return {"access": access, "warning": warning, "more_warnings": warnings(repository)}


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
        lines += [f"its tests download {text}" for text in filter(None, [plans.downloads(plan)])]
        if len(disks := plan.get("disks", ())) > 1:
            lines.append(f"it uses whichever of the disks {', '.join(one['id'] for one in disks)} is mounted")
        if existing := plan.get("existing_backups"):
            lines.append(
                f"the repository already had {counted(len(existing), 'backup')}: the plan prunes such backups only "
                f"after `nova0 backup-plan set {id[:8]} --prune-existing`"
            )
    Result((plan or {"id": id}) | {"recovery_key": key or None}, *lines).show(args.json)
    for warning in plan["warnings"] if plan else ():
        print(f"nova0: warning: {warning}", file=sys.stderr)
