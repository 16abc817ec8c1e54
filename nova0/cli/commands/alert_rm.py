"""Remove an alert destination, and discard the messages that wait for it.

Example:
    $ nova0 alert rm webhook
    removed the destination webhook
"""

import argparse

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("name", metavar="NAME", help="name or ID of the destination")


def run(args: argparse.Namespace) -> int:
    from nova0.cli.cloud import alerts
    from nova0.cli.output import counted, say, show_json

    admin = alerts.administrator(args)
    found = alerts.selected(admin, args.name)[0]
    admin.delete("nova0", f"{alerts.PATH}/{found['id']}")
    if args.json:
        show_json(found)
    else:
        lost = f", and discarded {counted(found['queued'], 'undelivered message')}" if found["queued"] else ""
        say(f"removed the destination {found['name']}{lost}")
    return 0
