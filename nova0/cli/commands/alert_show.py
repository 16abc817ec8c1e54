"""Show an alert destination and the state of its deliveries.

Example:
    $ nova0 alert show email
"""

import argparse

from nova0.cli.output import Fields, Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("name", metavar="NAME", help="name or ID of the destination")


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cloud import alerts

    found = alerts.selected(alerts.administrator(args), args.name)[0]
    fields = [
        *((key, found[key]) for key in ("name", "id", "url")),
        ("sends", alerts.kind(found)),
        ("daily reminder", "on" if found.get("reminders") else "off"),
        ("status", alerts.status(found)),
        ("error", found["error"]),
        ("queued messages", found["queued"]),
        ("last message", found["sent_at"]),
        ("created", found["created_at"]),
    ]
    return Result(found, Fields(fields))
