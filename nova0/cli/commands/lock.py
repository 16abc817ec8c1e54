"""Lock a server, so that it cannot be deleted, stopped or changed by accident.

The server keeps running. The lock does not restrict administrators, and only they can remove another administrator's
lock. `nova0 unlock` removes it.

Example:
    $ nova0 lock db --reason "has the only copy of the orders"
    db is locked
"""

import argparse

from nova0.cli.output import Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("server", metavar="SERVER", help="server name or ID")
    parser.add_argument("--reason", metavar="TEXT", help="reason that `nova0 show SERVER` prints")


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.servers import labels

    return labels.set_lock(args, {"lock": {"locked_reason": args.reason} if args.reason else None})
