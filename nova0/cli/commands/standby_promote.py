"""Make this standby the controller after the controller was lost.

The command shows how much may be lost, and asks for confirmation. It then starts the controller from the copy and
reconciles the database with the hosts, as `nova0 store accept --adopt` does. Guests keep running. If the old controller
returns, it becomes a plain host. See docs/how-to/standby.md.

Example:
    $ sudo nova0 standby promote
    The copy is 4 min old. Up to 3 s of changes before lab1 became unreachable will be lost. ...
"""

import argparse

from nova0.cli import machine_status, number

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--public", metavar="ADDR", help="serve the API on this address, with TLS")
    parser.add_argument("--port", type=number.whole(1, 65535), metavar="N", help="API port (default: the controller's)")
    parser.add_argument("--yes", action="store_true", help="do not ask for confirmation")


@machine_status.as_json
def run(args: argparse.Namespace) -> int:
    from nova0.cli.cluster import promotion

    promotion.promote(args)
    return 0
