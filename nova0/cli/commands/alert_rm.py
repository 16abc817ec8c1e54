"""Remove an alert destination, and discard the messages that wait for it.

Example:
    $ nova0 alert rm webhook
    removed the destination webhook
"""

import argparse

from nova0.cli.output import Result, counted

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("name", metavar="NAME", help="name or ID of the destination")


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cloud import alerts

    admin = alerts.administrator(args)
    found = alerts.selected(admin, args.name)[0]
    admin.delete("nova0", f"{alerts.PATH}/{found['id']}")
    lost = f", and discarded {counted(found['queued'], 'undelivered message')}" if found["queued"] else ""
    return Result(found, f"removed the destination {found['name']}{lost}")
