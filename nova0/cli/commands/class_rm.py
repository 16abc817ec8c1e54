"""Permanently delete a class with its users, its projects and all of their resources, also in cells.

Locked and protected resources are deleted too. The command shows what it will delete and asks for confirmation.
It deletes nothing if another project uses one of the resources, or if a cell of the class is unreachable.

Example:
    $ nova0 class rm os101
    Permanently delete class os101: 30 users, 30 projects, 41 servers, 9 volumes, 30 networks, ...? [y/N] y
    class os101 is deleted
"""

import argparse

from nova0.cli.output import Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("name", metavar="CLASS", help="class name")
    parser.add_argument("--yes", action="store_true", help="do not ask for confirmation")


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.asking import confirm
    from nova0.cli.classes import members
    from nova0.cli.cloud import workflows
    from nova0.cli.failure import Failure
    from nova0.objects.fields import one_line

    admin = members.administrator(args)
    found = members.Members.everybody(admin).of(args.name)
    counts = {"users": len(found.users), "projects": len(found.projects)}
    inventory = admin.get("nova0", "/inventory", **{"class": args.name})
    if inventory["obstacles"]:
        raise Failure(f"class {args.name} cannot be deleted: {'; '.join(inventory['obstacles'])}. Nothing was deleted")
    counts |= inventory["resources"]
    listed = ", ".join(f"{number} {one_line(kind)}" for kind, number in counts.items() if number)
    confirm(f"Permanently delete class {args.name}: {listed}?", args.yes)
    workflows.wait(admin, workflows.start(admin, "purge", {"class": args.name}), quiet=args.json)
    return Result(
        {"removed": {kind.lower().replace(" ", "_"): number for kind, number in counts.items()}},
        f"class {args.name} is deleted",
    )
