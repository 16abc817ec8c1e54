"""Restart servers and wait until they are running.

If the controller is unreachable, the command still works when run on the server's host.

Example:
    $ nova0 restart web1
    web1 has restarted
    $ nova0 restart --hard web2     # power-cycle a hung server
"""

import argparse

from nova0.cli.output import Result
from nova0.cli.servers import server_names

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    server_names.configure(parser)
    parser.add_argument(
        "--hard", action="store_true", help="power-cycle the servers; also works if they hang or are in ERROR"
    )


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cluster import own_guests
    from nova0.cli.servers import acting

    return own_guests.unless_asked(
        args, lambda cloud, names, wait: acting.restart(cloud, names, args.hard, wait), own_guests.restart, "restarting"
    )
