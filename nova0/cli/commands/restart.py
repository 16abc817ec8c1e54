"""Restart servers, and wait until they run again.

While the controller does not answer, a machine of the cluster restarts its own guests.

Example:
    $ nova0 restart web1
    web1 runs again
    $ nova0 restart --hard web2     # it hangs: a power cycle
"""

import argparse

from nova0.cli.servers import server_names

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    server_names.configure(parser)
    parser.add_argument("--hard", action="store_true", help="by a power cycle, also what is in ERROR or hangs")


def run(args: argparse.Namespace) -> int:
    from nova0.cli.cluster import own_guests
    from nova0.cli.servers import acting

    return own_guests.unless_asked(
        args, lambda cloud, names, wait: acting.restart(cloud, names, args.hard, wait), own_guests.restart, "restarting"
    )
