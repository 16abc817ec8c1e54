"""Remove the lock of a server.

Example:
    $ nova0 unlock db
    db is unlocked
"""

import argparse

from nova0.cli.output import Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("server", metavar="SERVER", help="server name or ID")


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.servers import labels

    return labels.set_lock(args, {"unlock": None})
