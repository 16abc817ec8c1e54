"""Show an alert destination and the state of its deliveries.

Example:
    $ nova0 alert show email
"""

import argparse

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("name", metavar="NAME", help="name or ID of the destination")


def run(args: argparse.Namespace) -> int:
    from nova0.cli.cloud import alerts
    from nova0.cli.output import show_fields, show_json

    found = alerts.selected(alerts.administrator(args), args.name)[0]
    if args.json:
        show_json(found)
        return 0
    show_fields(
        [
            *((key, found[key]) for key in ("name", "id", "url")),
            ("sends", alerts.kind(found)),
            ("status", alerts.status(found)),
            ("error", found["error"]),
            ("queued messages", found["queued"]),
            ("last message", found["sent_at"]),
            ("created", found["created_at"]),
        ]
    )
    return 0
