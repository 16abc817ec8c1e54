"""Find or repair mismatches between the recorded usage of hosts and their servers and allocations.

`audit` changes nothing, and exits with code 3 if it finds a mismatch. `heal` requires a stopped controller. It releases
the claims of servers that no longer exist and recalculates usage, as the controller does at every startup.

Example:
    $ sudo nova0 manage placement audit
"""

import argparse

from nova0.cli.output import Result, say

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("action", choices=("audit", "heal"), help="action to perform")


def run(args: argparse.Namespace) -> Result:
    from contextlib import suppress

    from nova0.cli.store import offline
    from nova0.controller.scheduler.hosts import claims

    class Undone(Exception):
        """Ends the transaction."""

    found: list[str] = []

    def closure() -> None:
        found[:] = claims.audit()
        if args.action == "audit":
            raise Undone

    with offline.store(args, stopped=args.action == "heal") as store, suppress(Undone):
        store.write(closure)

    def print_text() -> None:
        for line in found or ["no problems found"]:
            say(f"heal would report: {line}" if found and args.action == "audit" else line)

    return Result(found, print_text, code=3 if found and args.action == "audit" else 0)
