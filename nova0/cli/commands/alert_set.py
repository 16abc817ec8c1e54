"""Turn the daily reminder of an alert destination on or off.

Example:
    $ nova0 alert set email --reminders on
    email gets a daily reminder of the open issues
"""

import argparse

from nova0.cli.output import Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("name", metavar="NAME", help="name or ID of the destination")
    parser.add_argument("--reminders", choices=("on", "off"), required=True, help="repeat the open issues once a day")


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cloud import alerts

    admin = alerts.administrator(args)
    path = f"{alerts.PATH}/{alerts.selected(admin, args.name)[0]['id']}"
    body = {"alert_destination": {"reminders": args.reminders == "on"}}
    changed = admin.ask("PATCH", "nova0", path, json=body).json()["alert_destination"]
    amount = "a" if changed["reminders"] else "no"
    return Result(changed, f"{changed['name']} gets {amount} daily reminder of the open issues")
