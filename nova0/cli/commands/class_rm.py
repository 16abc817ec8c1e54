"""Permanently delete a class with its users, projects, servers, volumes, images and networks.

Locked and protected resources are deleted too. The command shows what it will delete and asks for confirmation.

Example:
    $ nova0 class rm os101
    Permanently delete class os101: 30 users, 30 projects, 41 servers, 9 volumes, 2 images, 30 networks? [y/N] y
    class os101 is deleted
"""

import argparse

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("name", metavar="CLASS", help="class name")
    parser.add_argument("--yes", action="store_true", help="do not ask for confirmation")


def run(args: argparse.Namespace) -> int:
    from nova0.cli.asking import confirm
    from nova0.cli.classes import inventory, members
    from nova0.cli.cloud import workflows
    from nova0.cli.output import say, show_json

    admin = members.administrator(args)
    found = members.Members.everybody(admin).of(args.name)
    counts = {"users": len(found.users), "projects": len(found.projects)}
    counts |= {kind: len(inventory.owned(admin, found, kind)) for kind in inventory.KINDS}
    listed = ", ".join(f"{number} {kind}" for kind, number in counts.items())
    confirm(f"Permanently delete class {args.name}: {listed}?", args.yes)
    workflows.wait(admin, workflows.start(admin, "purge", {"class": args.name}), quiet=args.json)
    if args.json:
        show_json({"removed": counts})
    else:
        say(f"class {args.name} is deleted")
    return 0
