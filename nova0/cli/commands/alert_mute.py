"""Hold back the alerts of one destination or of all for a while.

Afterwards, one message reports what has changed in the meantime. Heartbeats continue.

Example:
    $ nova0 alert mute --for 2h
    email is muted until 2027-01-02T16:30:00Z
    $ nova0 alert mute --off
"""

import argparse

from nova0.cli import number
from nova0.cli.output import Result, say

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("name", nargs="?", metavar="NAME", help="name or ID of the destination (default: all)")
    period = parser.add_mutually_exclusive_group()
    period.add_argument(
        "--for", dest="seconds", type=number.duration, metavar="DURATION", help="up to 366d (default: 1h)"
    )
    period.add_argument("--off", action="store_true", help="end the muting now")


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cloud import alerts

    admin, changed = alerts.administrator(args), []
    body = {"alert_destination": {"mute_s": 0 if args.off else args.seconds or 3600}}
    for one in alerts.selected(admin, args.name):
        if args.name or not one["heartbeat_s"]:
            changed.append(
                admin.ask("PATCH", "nova0", f"{alerts.PATH}/{one['id']}", json=body).json()["alert_destination"]
            )
            line = f"{one['name']} is {alerts.status(changed[-1])}"
        else:
            line = f"{one['name']} is a heartbeat, and continues"
        if not args.json:
            say(line)
    return Result(changed)
