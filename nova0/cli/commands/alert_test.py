"""Send a test message to one destination or to all, including the muted ones.

A heartbeat URL is requested once. The exit code is 1 if a destination fails.

Example:
    $ nova0 alert test
    email: delivered
    webhook: failed: the request failed (Connection refused)
"""

import argparse

from nova0.cli.output import Result, say

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("name", nargs="?", metavar="NAME", help="name or ID of the destination (default: all)")


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cloud import alerts

    admin, results = alerts.administrator(args), []
    for one in alerts.selected(admin, args.name):
        result = admin.ask("POST", "nova0", f"{alerts.PATH}/{one['id']}/test", within_s=alerts.TIMEOUT_S).json()
        results.append({"id": one["id"], "name": one["name"]} | result)
        if not args.json:
            say(f"{one['name']}: " + ("delivered" if result["delivered"] else f"failed: {result['error']}"))
    return Result(results, code=0 if all(one["delivered"] for one in results) else 1)
