"""Find where what hosts count as used is not what servers and allocations hold; or mend that.

audit changes nothing, and ends with 3 where it finds something. heal needs the controller stopped; it frees claims of
servers that are gone and adds the sums up again, as each start of the controller does.

Example:
    $ sudo nova0 manage placement audit
"""

import argparse

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("action", choices=("audit", "heal"), help="what is done")


def run(args: argparse.Namespace) -> int:
    from contextlib import suppress

    from nova0.cli.output import say, show_json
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
    if args.json:
        show_json(found)
    else:
        for line in found or ["all is in order"]:
            say(f"heal would say: {line}" if found and args.action == "audit" else line)
    return 3 if found and args.action == "audit" else 0
