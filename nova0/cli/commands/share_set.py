"""Choose whether the backups of the whole cloud save a shared directory. This needs the admin role.

Example:
    $ nova0 share set data --backup
    the backups of the whole cloud now include share data
"""

import argparse

from nova0.cli import nouns
from nova0.cli.output import Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("name", metavar="SHARE", help="share name or ID")
    parser.add_argument(
        "--backup", action=argparse.BooleanOptionalAction, required=True, help="save its files in each backup"
    )


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cloud import workflows

    cloud = workflows.connect(args)
    id = nouns.chosen(cloud.get("nova0", "/shares")["shares"], args.name, "share")["id"]
    share = cloud.ask("PATCH", "nova0", f"/shares/{id}", json={"share": {"backup": args.backup}}).json()["share"]
    effect = "now include" if args.backup else "no longer include"
    return Result(share, f"the backups of the whole cloud {effect} share {share['name']}")
